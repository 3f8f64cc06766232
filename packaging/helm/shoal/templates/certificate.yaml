{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "shoal.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA}
  # Nodes are each other's clients.
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - {{ include "shoal.name" . }}
    - {{ include "shoal.name" . }}.{{ .Release.Namespace }}
    - {{ include "shoal.name" . }}.{{ .Release.Namespace }}.svc
    - {{ include "shoal.host" . }}
    - "*.{{ include "shoal.nodes" . }}"
{{- end }}
