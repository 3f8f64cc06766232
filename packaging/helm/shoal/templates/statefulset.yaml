apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
spec:
  serviceName: {{ include "shoal.name" . }}-nodes
  replicas: {{ include "shoal.pods" . }}
  # No pod is ready alone, so all start together. Updates still take one at a time.
  podManagementPolicy: Parallel
  {{- if .Values.tls.enabled }}
  # Clients are redirected to names. A new pod must not become a primary while DNS caches hold its former address, usually for 30 s.
  minReadySeconds: 35
  {{- end }}
  updateStrategy:
    type: RollingUpdate
    {{- if semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version }}
    # With this the controller waits for every pod that is missing, also for one with a lower number.
    rollingUpdate: {maxUnavailable: 1}
    {{- end }}
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  template:
    {{- include "shoal.pod" . | nindent 4 }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
  {{- end }}
