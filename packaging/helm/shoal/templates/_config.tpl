{{/* The directives whose change restarts the pods. */}}
{{- define "shoal.config" -}}
dir /var/lib/shoal
appendonly {{ ternary "yes" "no" .Values.persistence.enabled }}
save ""
cluster-enabled yes
cluster-seeds {{ include "shoal.nodes" . }}.:6379
cluster-share-users-and-functions {{ ternary "yes" "no" .Values.shareUsersAndFunctions }}
http-port 9121
http-bind * -::*
{{- range $name, $port := omit (include "shoal.clientPorts" . | fromYaml) "redis" }}
{{ $name }}-port {{ $port }}
{{- end }}
{{- if .Values.tls.enabled }}
port 0
tls-port 6379
tls-cert-file /etc/shoal-tls/tls.crt
tls-key-file /etc/shoal-tls/tls.key
tls-ca-cert-file /etc/shoal-tls/ca.crt
tls-auth-clients {{ ternary "yes" "no" .Values.tls.authClients }}
{{- range list "cluster" "replication" "router" "sentinel" "http" }}
tls-{{ . }} yes
{{- end }}
# A certificate cannot name the addresses of pods.
cluster-preferred-endpoint-type hostname
{{- end }}
{{- with .Values.backup }}
{{- with .to }}
backup-to {{ quote . }}
backup-owner {{ include "shoal.host" $ | quote }}
{{- end }}
{{- $from := .restoreFrom | default .to }}
{{- if and $from (ne $from "none") }}
restore-from {{ quote $from }}
{{- end }}
{{- if .credentialsSecret }}
backup-credentials file:/etc/shoal-backup-credentials
{{- end }}
{{- if .keySecret }}
backup-key-file /etc/shoal-backup-key/backup.key
{{- end }}
{{- end }}
{{- include "shoal.directives" (omit .Values.config "region-password" "mirror-auth" "tls-key-file-pass" "tls-client-key-file-pass") }}
{{- end }}

{{/* Passwords among the directives go into a Secret. */}}
{{- define "shoal.secretConfig" -}}
{{ include "shoal.directives" (pick .Values.config "region-password" "mirror-auth" "tls-key-file-pass" "tls-client-key-file-pass") }}
{{- end }}

{{- define "shoal.shape" -}}
cluster-shards {{ .Values.shards }}
cluster-replicas {{ .Values.replicas }}
{{- end }}

{{- define "shoal.directives" -}}
{{- range $name, $value := . }}
{{- range ternary $value (list $value) (kindIs "slice" $value) }}
{{- if not (kindIs "invalid" .) }}
{{ $name }} {{ include "shoal.value" . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* YAML reads yes as true, and Helm would print 1000000 as 1e+06. */}}
{{- define "shoal.value" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if and (kindIs "string" .) . }}{{ . }}
{{- else }}{{ toJson . }}
{{- end }}
{{- end }}
