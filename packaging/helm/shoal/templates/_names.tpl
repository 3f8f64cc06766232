{{/* Kubernetes adds 11 characters to the name of a StatefulSet for a label, which may have 63. */}}
{{- define "shoal.name" -}}
{{ ternary .Release.Name (printf "%s-shoal" .Release.Name) (contains "shoal" .Release.Name) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The name that resolves to all pods. Each pod has its own below it. */}}
{{- define "shoal.nodes" -}}
{{ include "shoal.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "shoal.host" -}}
{{ include "shoal.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "shoal.secret" -}}
{{ .Values.auth.existingSecret | default (include "shoal.name" .) }}
{{- end }}

{{- define "shoal.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "shoal.name" .)) }}
{{- end }}

{{- define "shoal.pods" -}}
{{ mul .Values.shards (add1 .Values.replicas) }}
{{- end }}

{{- define "shoal.selector" -}}
app.kubernetes.io/name: shoal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The Services and the disruption budget must not select the pods of the hooks. */}}
{{- define "shoal.hookSelector" -}}
app.kubernetes.io/name: shoal-hook
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* It ends with the labels, so that more may follow. */}}
{{- define "shoal.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "shoal.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "shoal.clientPorts" -}}
redis: 6379
{{ if .Values.router.enabled }}router: 6380{{ end }}
{{ if .Values.sentinel.enabled }}sentinel: 26379{{ end }}
{{- end }}

{{- define "shoal.image" -}}
{{ required "Set image.repository to where you have pushed the image." .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* What Kubernetes does not change in a StatefulSet. Empty without volumes. */}}
{{- define "shoal.claim" -}}
{{ if .Values.persistence.enabled }}{{ .Values.persistence.size }} of class "{{ .Values.persistence.storageClass }}"{{ end }}
{{- end }}

{{/* Empty: the namespace's default. */}}
{{- define "shoal.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "shoal.name" $) "" (not (not .create))) }}{{ end }}
{{- end }}
