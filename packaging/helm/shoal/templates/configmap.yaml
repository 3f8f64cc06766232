# What is installed. The hooks compare the next values with it. Pods take the numbers of shards and replicas from it, and pods of
# chart 0.1.0 all of shoal.conf.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
data:
  pod-checksum: {{ include "shoal.pod" . | sha256sum | quote }}
  shoal.conf: |
    {{- include "shoal.shape" . | nindent 4 }}
    {{- include "shoal.config" . | nindent 4 }}
{{- if .Values.persistence.enabled }}
---
# It outlives the release, as the claims do, and tells the next installation what they hold.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "shoal.name" . }}-volumes
  {{- include "shoal.metadata" . | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  claim: {{ include "shoal.claim" . | quote }}
  shape: |
    {{- include "shoal.shape" . | nindent 4 }}
{{- end }}
