{{- $pods := include "shoal.pods" . | int }}
{{- if lt $pods 3 }}
{{- fail "A cluster needs three pods to outlive one. Raise shards or replicas." }}
{{- end }}
{{- if not (or .Values.persistence.enabled .Values.replicas) }}
{{- fail "Without persistence and without replicas, each update would lose all data." }}
{{- end }}
{{- $lines := include "shoal.directives" .Values.config | lower }}
{{- if and (not .Values.replicas) (regexMatch "(?m)^appendonly \"?no" $lines) (not (regexMatch "(?m)^save \"?[0-9]" $lines)) }}
{{- fail "With appendonly no, and without save and replicas, each update would lose all data." }}
{{- end }}
{{- with regexFind "(?m)^rename-command \"?(acl|client|cluster|config|info)\\b" $lines }}
{{- fail (printf "The chart's Jobs need this command. Remove '%s' from config, and restrict users by ACL instead." .) }}
{{- end }}
{{- if and .Values.tls.enabled (eq (empty .Values.tls.existingSecret) (empty .Values.tls.issuerRef)) }}
{{- fail "tls.enabled needs either tls.existingSecret or tls.issuerRef." }}
{{- end }}
{{- if and .Values.podMonitor.enabled (not (or .Values.auth.existingSecret .Values.auth.metricsPassword)) }}
{{- fail "podMonitor.enabled needs auth.metricsPassword." }}
{{- end }}
{{- range list "port" "tls-port" "http-port" "router-port" "sentinel-port" "cluster-port" "dir" "cluster-shards" "cluster-replicas" "requirepass" "masterauth" "cluster-secret" "availability-zone" "cluster-announce-ip" "cluster-announce-hostname" }}
{{- if hasKey $.Values.config . }}
{{- fail (printf "The chart sets %s itself. Remove it from config." .) }}
{{- end }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if has .name (list "data" "config" "release" "volumes" "tls") }}
{{- fail (printf "The chart has a volume %s itself. Give that of extraVolumes another name." .name) }}
{{- end }}
{{- end }}
