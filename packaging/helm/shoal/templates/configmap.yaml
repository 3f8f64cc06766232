apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
data:
  shoal.conf: |
    cluster-shards {{ .Values.shards }}
    cluster-replicas {{ .Values.replicas }}
    {{- include "shoal.config" . | nindent 4 }}
