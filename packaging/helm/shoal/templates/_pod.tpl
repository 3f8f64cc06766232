{{/* The template of the StatefulSet's pods. `helm upgrade --reuse-values` knows no defaults that are newer than the release. */}}
{{- define "shoal.pod" -}}
{{- $files := list "start" "stop" "ask" }}
{{- $backupSecrets := dict }}
{{- range $name := list "credentials" "key" }}
{{- with dig "backup" (print $name "Secret") "" $.Values.AsMap }}{{ $_ := set $backupSecrets $name . }}{{ end }}
{{- end }}
{{- $lastCopyWaitSeconds := dig "lastCopyWaitSeconds" 3600 .Values.AsMap | int -}}
metadata:
  labels:
    {{- merge (include "shoal.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    {{- $secrets := dict "checksum/secrets" (print (include "shoal.passwords" .) (include "shoal.secretConfig" .) | sha256sum) }}
    {{- merge (include "shoal.files" (list . $files) | fromYaml) $secrets .Values.podAnnotations | toYaml | nindent 4 }}
spec:
  {{- with include "shoal.serviceAccount" . }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: {{ dig "serviceAccount" "mountToken" false .Values.AsMap }}
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ add .Values.terminationGracePeriodSeconds $lastCopyWaitSeconds }}
  securityContext: {{ toJson .Values.podSecurityContext }}
  {{- range $name, $value := set (pick .Values "affinity" "nodeSelector" "tolerations" "priorityClassName") "imagePullSecrets" .Values.image.pullSecrets }}
  {{- if $value }}
  {{ $name }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  topologySpreadConstraints:
    {{- range $key, $when := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.machines }}
    {{- if $when }}
    - topologyKey: {{ $key }}
      maxSkew: 1
      whenUnsatisfiable: {{ $when }}
      labelSelector:
        matchLabels:
          {{- include "shoal.selector" $ | nindent 10 }}
    {{- end }}
    {{- end }}
  {{- with .Values.extraInitContainers }}
  initContainers: {{ toJson . }}
  {{- end }}
  containers:
    - name: shoal
      image: {{ include "shoal.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [sh, /etc/shoal/start]
      env:
        {{- include "shoal.env" (list . (include "shoal.secret" .) (printf "%s-config" (include "shoal.name" .)) false) | nindent 8 }}
        - {name: PRE_STOP_SECONDS, value: {{ .Values.preStopSeconds | int | quote }}}
        - {name: LAST_COPY_WAIT_SECONDS, value: {{ quote $lastCopyWaitSeconds }}}
        # For shoal-cli under kubectl exec.
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef: {name: {{ include "shoal.secret" . }}, key: password}
        {{- include "shoal.items" .Values.extraEnv | nindent 8 }}
      ports:
        {{- range $name, $port := include "shoal.clientPorts" . | fromYaml }}
        - {name: {{ $name }}, containerPort: {{ $port }}}
        {{- end }}
        - {name: bus, containerPort: 16379}
        - {name: http, containerPort: 9121}
      {{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
      # It answers while data are loaded, so there is no startup probe.
      livenessProbe:
        httpGet: {path: /live, port: http, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /ready, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 3
      lifecycle:
        preStop:
          exec:
            command: [bash, /etc/shoal/stop]
      resources: {{ toJson .Values.resources }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/shoal}
        - {name: config, mountPath: /etc/shoal, readOnly: true}
        - {name: release, mountPath: /etc/shoal-release, readOnly: true}
        {{- if .Values.tls.enabled }}
        - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
        {{- end }}
        {{- range $name, $_ := $backupSecrets }}
        - {name: backup-{{ $name }}, mountPath: /etc/shoal-backup-{{ $name }}, readOnly: true}
        {{- end }}
        {{- include "shoal.items" .Values.extraVolumeMounts | nindent 8 }}
    {{- include "shoal.items" .Values.extraContainers | nindent 4 }}
  volumes:
    {{- include "shoal.items" .Values.extraVolumes | nindent 4 }}
    {{- include "shoal.filesVolume" $files | nindent 4 }}
    - name: release
      configMap: {name: {{ include "shoal.name" . }}}
    {{- if .Values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ include "shoal.tlsSecret" . }}}
    {{- end }}
    {{- range $name, $secret := $backupSecrets }}
    - name: backup-{{ $name }}
      secret: {secretName: {{ $secret }}}
    {{- end }}
    {{- if not .Values.persistence.enabled }}
    - {name: data, emptyDir: {}}
    {{- end }}
{{- end }}

{{/*
Annotations with the configuration and these scripts: (list . NAMES). A ConfigMap would change for all pods at once. An annotation
belongs to one revision, so a pod that restarts gets what it had before.
*/}}
{{- define "shoal.files" -}}
{{- $root := first . -}}
shoal/shoal.conf: {{ printf "%s\n" (include "shoal.config" $root) | toJson }}
{{- range last . }}
shoal/{{ . }}: {{ $root.Files.Get (print "files/" .) | toJson }}
{{- end }}
{{- end }}

{{/* A list that may be empty or missing, as further items of another. */}}
{{- define "shoal.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "shoal.filesVolume" -}}
- name: config
  downwardAPI:
    items:
      {{- range prepend . "shoal.conf" }}
      - {path: {{ . }}, fieldRef: {fieldPath: "metadata.annotations['shoal/{{ . }}']"}}
      {{- end }}
{{- end }}

{{/* What files/start reads: (list . SECRET_OF_PASSWORDS SECRET_OF_DIRECTIVES MAY_ALL_BE_MISSING). */}}
{{- define "shoal.env" -}}
{{- $root := index . 0 }}
{{- $passwords := index . 1 }}
{{- $mayAllBeMissing := index . 3 -}}
- {name: NODES, value: {{ include "shoal.nodes" $root }}}
{{- if $root.Values.tls.enabled }}
- {name: TLS_NAME, value: {{ include "shoal.host" $root }}}
{{- end }}
{{- range $name, $path := dict "POD_IP" "status.podIP" "POD_NAME" "metadata.name" "MACHINE" "spec.nodeName" "ZONE" "metadata.labels['topology.kubernetes.io/zone']" }}
- name: {{ $name }}
  valueFrom:
    fieldRef: {fieldPath: {{ quote $path }}}
{{- end }}
{{- range $key, $isOptional := dict "password" false "cluster-secret" false "cluster-secret-also" true "metrics-password" (not $root.Values.podMonitor.enabled) "region-password" true "mirror-password" true }}
- name: SHOAL_{{ upper $key | replace "-" "_" }}
  valueFrom:
    secretKeyRef: {name: {{ $passwords }}, key: {{ $key }}, optional: {{ or $isOptional $mayAllBeMissing }}}
{{- end }}
{{- if include "shoal.secretConfig" $root }}
- name: SHOAL_SECRET_DIRECTIVES
  valueFrom:
    secretKeyRef: {name: {{ index . 2 }}, key: directives}
{{- end }}
{{- end }}

{{/* The data of the chart's own Secret. Empty with auth.existingSecret. */}}
{{- define "shoal.passwords" -}}
{{- with .Values.auth }}
{{- if not .existingSecret -}}
password: {{ required "Set auth.existingSecret, or auth.password." .password | b64enc | quote }}
cluster-secret: {{ required "Set auth.existingSecret, or auth.clusterSecret." .clusterSecret | b64enc | quote }}
{{- range $key, $value := dict "cluster-secret-also" .clusterSecretAlso "metrics-password" .metricsPassword "region-password" .regionPassword "mirror-password" .mirrorPassword }}
{{- if $value }}
{{ $key }}: {{ b64enc $value | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
