{{- if .Values.podMonitor.enabled }}
# A PodMonitor takes even the name of its user from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shoal.name" . }}-metrics
  {{- include "shoal.metadata" . | nindent 2 }}
data:
  username: {{ b64enc "metrics" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alerts and the dashboard ask for the job "shoal".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      scheme: {{ ternary "https" "http" .Values.tls.enabled }}
      interval: {{ .Values.podMonitor.interval }}
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # The alerts and the dashboard tell clusters apart by this label. Pods of two namespaces may have the same name.
        - {action: replace, replacement: "{{ .Release.Namespace }}/{{ .Release.Name }}", targetLabel: shoal_cluster}
      basicAuth:
        username: {name: {{ include "shoal.name" . }}-metrics, key: username}
        password: {name: {{ include "shoal.secret" . }}, key: metrics-password}
      {{- if .Values.tls.enabled }}
      tlsConfig:
        serverName: {{ include "shoal.host" . }}
        ca:
          secret: {name: {{ include "shoal.tlsSecret" . }}, key: ca.crt}
        {{- if .Values.tls.authClients }}
        cert:
          secret: {name: {{ include "shoal.tlsSecret" . }}, key: tls.crt}
        keySecret: {name: {{ include "shoal.tlsSecret" . }}, key: tls.key}
        {{- end }}
      {{- end }}
{{- end }}
