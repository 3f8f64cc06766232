{{- if not .Values.auth.existingSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
data:
  password: {{ required "Set auth.existingSecret, or auth.password." .Values.auth.password | b64enc | quote }}
  cluster-secret: {{ required "Set auth.existingSecret, or auth.clusterSecret." .Values.auth.clusterSecret | b64enc | quote }}
  {{- with .Values.auth.clusterSecretAlso }}
  cluster-secret-also: {{ b64enc . | quote }}
  {{- end }}
  {{- with .Values.auth.metricsPassword }}
  metrics-password: {{ b64enc . | quote }}
  {{- end }}
{{- end }}
