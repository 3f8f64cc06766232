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
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "shoal.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "checksum/config" (include "shoal.config" . | sha256sum)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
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
              {{- include "shoal.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: shoal
          image: "{{ required "Set image.repository to where you have pushed the image." .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Where a pod is not told its zone, the copies of a shard at least avoid each other's machine.
          command:
            - sh
            - -c
            - >-
              exec shoal-entrypoint /etc/shoal/shoal.conf
              --cluster-announce-ip "$POD_IP"
              --cluster-announce-hostname "$POD_NAME.{{ include "shoal.nodes" . }}"
              --availability-zone "${ZONE:-$MACHINE}"
          env:
            {{- range $name, $path := dict "POD_IP" "status.podIP" "POD_NAME" "metadata.name" "MACHINE" "spec.nodeName" "ZONE" "metadata.labels['topology.kubernetes.io/zone']" }}
            - name: {{ $name }}
              valueFrom:
                fieldRef: {fieldPath: {{ quote $path }}}
            {{- end }}
            {{- range $key, $isOptional := dict "password" false "cluster-secret" false "cluster-secret-also" true "metrics-password" (not .Values.podMonitor.enabled) }}
            - name: SHOAL_{{ upper $key | replace "-" "_" }}
              valueFrom:
                secretKeyRef: {name: {{ include "shoal.secret" $ }}, key: {{ $key }}, optional: {{ $isOptional }}}
            {{- end }}
            # For shoal-cli under kubectl exec.
            - name: REDISCLI_AUTH
              valueFrom:
                secretKeyRef: {name: {{ include "shoal.secret" . }}, key: password}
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
                command: [sleep, {{ quote .Values.preStopSeconds }}]
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/shoal}
            - {name: config, mountPath: /etc/shoal, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "shoal.name" . }}}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "shoal.tlsSecret" . }}}
        {{- end }}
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
  {{- else }}
        - name: data
          emptyDir: {}
  {{- end }}
