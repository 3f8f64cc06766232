{{- $name := include "shoal.name" . }}
{{- $hooks := .Values.hooks | default dict }}
{{- $before := "pre-install,pre-upgrade,pre-rollback" }}
{{- $files := dict "before" (list "before" "start" "ask" "survey" "logins" "reshape") "after" (list "after" "ask" "survey" "logins") }}
# The release's own Secrets still have the old values when the first Job runs.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-next
  {{- include "shoal.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $before }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  directives: {{ include "shoal.secretConfig" . | b64enc | quote }}
  {{- include "shoal.passwords" . | nindent 2 }}
{{- range $job, $events := dict "before" $before "after" "post-upgrade,post-rollback" }}
{{- $isBefore := eq $job "before" }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $job }}
  {{- include "shoal.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $hooks.timeoutSeconds | default 3600 | int }}
  template:
    metadata:
      labels:
        {{- merge (include "shoal.hookSelector" . | fromYaml) ($hooks.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- merge (include "shoal.files" (list . (get $files $job)) | fromYaml) ($hooks.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- /* An account that the chart creates is not there before the installation. */}}
      {{- if and (include "shoal.serviceAccount" .) (not .Values.serviceAccount.create) }}
      serviceAccountName: {{ include "shoal.serviceAccount" . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The next Job must not work beside this one, and either may be broken off at any point.
      terminationGracePeriodSeconds: 1
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $field, $value := set (pick .Values "nodeSelector" "tolerations" "priorityClassName") "imagePullSecrets" .Values.image.pullSecrets }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with .Values.affinity.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      containers:
        - name: {{ $job }}
          image: {{ include "shoal.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [bash, /etc/shoal/{{ $job }}]
          env:
            {{- $passwords := .Values.auth.existingSecret | default (ternary (print $name "-next") $name $isBefore) }}
            {{- include "shoal.env" (list . $passwords (print $name (ternary "-next" "-config" $isBefore)) true) | nindent 12 }}
            - name: INSTALLED_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ $name }}, key: password, optional: true}
            - {name: NAME, value: {{ quote $name }}}
            - {name: SHARDS, value: {{ quote .Values.shards }}}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
            - {name: CLAIM, value: {{ include "shoal.claim" . | quote }}}
            - {name: MEMORY_LIMIT, value: {{ dig "resources" "limits" "memory" "" .Values.AsMap | toJson | trimAll "\"" | quote }}}
            - {name: POD_CHECKSUM, value: {{ include "shoal.pod" . | sha256sum | quote }}}
            - {name: ALLOW_MISSING_PODS, value: {{ $hooks.allowMissingPods | default false | quote }}}
            {{- range .Values.extraEnv }}
            {{- $variable := deepCopy . }}
            {{- range pick ($variable.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}
            {{- $_ := set . "optional" true }}
            {{- end }}
            {{- if not (dig "valueFrom" "resourceFieldRef" "" $variable) }}
            - {{ toJson $variable }}
            {{- end }}
            {{- end }}
          resources:
            requests: {cpu: 250m, memory: 64Mi}
            limits: {cpu: 1, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/shoal}
            - {name: config, mountPath: /etc/shoal, readOnly: true}
            - {name: release, mountPath: /etc/shoal-release, readOnly: true}
            - {name: volumes, mountPath: /etc/shoal-volumes, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
            {{- end }}
            {{- include "shoal.items" .Values.extraVolumeMounts | nindent 12 }}
      volumes:
        {{- /* The check of the configuration reads files such as aclfile. A disk may belong to a running pod. */}}
        {{- range deepCopy (.Values.extraVolumes | default list) }}
        {{- range pick . "secret" "configMap" }}
        {{- $_ := set . "optional" true }}
        {{- end }}
        - {{ ternary . (dict "name" .name "emptyDir" dict) (not (empty (pick . "secret" "configMap" "projected" "csi"))) | toJson }}
        {{- end }}
        {{- include "shoal.filesVolume" (get $files $job) | nindent 8 }}
        - {name: data, emptyDir: {}}
        - {name: release, configMap: {name: {{ $name }}, optional: true}}
        - {name: volumes, configMap: {name: {{ $name }}-volumes, optional: true}}
        {{- if .Values.tls.enabled }}
        - {name: tls, secret: {secretName: {{ include "shoal.tlsSecret" . }}, optional: true}}
        {{- end }}
{{- end }}
{{- end }}
