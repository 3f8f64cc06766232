{{- if dig "serviceAccount" "create" false .Values.AsMap }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "shoal.serviceAccount" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
  annotations: {{ .Values.serviceAccount.annotations | default dict | toJson }}
{{- end }}
