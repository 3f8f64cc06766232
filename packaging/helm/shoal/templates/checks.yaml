{{- $pods := include "shoal.pods" . | int }}
{{- if lt $pods 3 }}
{{- fail "A cluster needs three pods to outlive one. Raise shards or replicas." }}
{{- end }}
{{- if not (or .Values.persistence.enabled .Values.replicas) }}
{{- fail "Without persistence and without replicas, each update would lose all data." }}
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
