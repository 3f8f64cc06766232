{{- with include "shoal.passwords" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shoal.name" $ }}
  {{- include "shoal.metadata" $ | nindent 2 }}
  {{- if $.Values.persistence.enabled }}
  # The volumes outlive the release, and hold the password.
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
data:
  {{- . | nindent 2 }}
{{- end }}
{{- with include "shoal.secretConfig" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shoal.name" $ }}-config
  {{- include "shoal.metadata" $ | nindent 2 }}
data:
  directives: {{ b64enc . | quote }}
{{- end }}
