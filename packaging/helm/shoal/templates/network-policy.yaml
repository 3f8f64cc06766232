{{- if dig "networkPolicy" "enabled" false .Values.AsMap }}
{{- $namespace := list (dict "podSelector" dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "shoal.name" . }}
  {{- include "shoal.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {{ include "shoal.selector" . | fromYaml | toJson }}}
    - from:
        - podSelector: {matchLabels: {{ include "shoal.hookSelector" . | fromYaml | toJson }}}
      ports: [{port: 6379}]
    {{- /* A rule without peers would admit everybody. */}}
    {{- with dig "clients" $namespace .Values.networkPolicy }}
    - from: {{ toJson . }}
      ports:
        {{- range include "shoal.clientPorts" $ | fromYaml }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- with dig "monitoring" $namespace .Values.networkPolicy }}
    - from: {{ toJson . }}
      ports: [{port: 9121}]
    {{- end }}
    {{- include "shoal.items" .Values.networkPolicy.extraIngress | nindent 4 }}
{{- end }}
