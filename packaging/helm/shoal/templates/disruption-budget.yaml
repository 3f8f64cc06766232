apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
spec:
  # Any two pods may be the copies of one shard.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
