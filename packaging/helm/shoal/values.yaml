# See docs/kubernetes.md.

image:
  # Where you have pushed the image of packaging/Containerfile. Required.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# There are shards * (1 + replicas) pods, and at least three. Pods are emptied before they go.
shards: 3
replicas: 1

auth:
  # A Secret with the keys password and cluster-secret, and perhaps cluster-secret-also, metrics-password, region-password
  # and mirror-password.
  existingSecret: ""
  # Without one, the chart makes it from these. The first two are required then.
  password: ""
  clusterSecret: ""
  clusterSecretAlso: ""
  metricsPassword: ""
  # For the login at other regions, and at the mirror's target.
  regionPassword: ""
  mirrorPassword: ""

# ACL SETUSER and FUNCTION LOAD at one pod hold at all pods.
shareUsersAndFunctions: true

# Directives. A value is the rest of the line, and a list gives several lines.
config:
  maxmemory: 75%
  durability: in-sync
  cluster-node-timeout: 5000

persistence:
  # false: no append-only file and no snapshots. A new pod gets its data from the other copies.
  enabled: true
  size: 8Gi
  # Empty: the default class.
  storageClass: ""

backup:
  # The place of a continuous backup: s3://BUCKET/PREFIX?region=NAME, perhaps with &endpoint=URL. Empty: none.
  to: ""
  # A cluster that forms without data fills itself from this place, or else from `to`. With "none" it starts empty.
  restoreFrom: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without one they come from the environment, as with a service account's role.
  credentialsSecret: ""
  # A Secret whose entry backup.key has 64 hex digits. Without one the backup is not encrypted.
  keySecret: ""

router:
  # Port 6380 shows the cluster as one server.
  enabled: true
sentinel:
  # Port 26379 answers clients of Redis Sentinel.
  enabled: false

tls:
  # TLS on all ports and links.
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt.
  existingSecret: ""
  # Or an issuer of cert-manager, such as {name: shoal-ca, kind: Issuer}.
  issuerRef: {}
  # Clients must show a certificate.
  authClients: false

podMonitor:
  # For the Prometheus Operator. It needs the password for metrics.
  enabled: false
  interval: 15s
  labels: {}

service:
  type: ClusterIP
  annotations: {}
clusterDomain: cluster.local

# Without a CPU limit there is a worker for each core of the machine.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {cpu: 2, memory: 1Gi}

# DoNotSchedule keeps a pod waiting where ScheduleAnyway accepts an uneven spread. Set zones to null if the machines have no zones.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# Lists as in a pod's manifest. Variables and mounts are those of the server's container.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
extraInitContainers: []

serviceAccount:
  create: false
  # Empty: the name of the release with create, otherwise the namespace's default.
  name: ""
  annotations: {}
  # Shoal needs no token. An extra container may.
  mountToken: false

networkPolicy:
  # Only pods of this release reach the bus.
  enabled: false
  # Who reaches the ports for clients, as peers of a NetworkPolicy. Empty: nobody.
  clients: [{podSelector: {}}]
  # Who reaches metrics and the page.
  monitoring: [{podSelector: {}}]
  # Further rules, such as for the port of an extra container.
  extraIngress: []

# Any ids will do. Set the three to null where the platform assigns them.
podSecurityContext:
  runAsUser: 100
  runAsGroup: 101
  fsGroup: 101
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}

# A terminating pod serves this much longer, until the Service sends it no new clients.
preStopSeconds: 5
# A pod with the last copy of a shard, or with a vote that the majority needs, serves up to this much longer.
lastCopyWaitSeconds: 3600
# After that the server has this time to shut down.
terminationGracePeriodSeconds: 120

# The Jobs that run before and after a change.
hooks:
  # Replace pods although some are missing: for a change that mends them.
  allowMissingPods: false
  timeoutSeconds: 3600
  podAnnotations: {}
  podLabels: {}
