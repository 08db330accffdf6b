# Required: the image that you built from ../Containerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# An odd number. Before lowering it, remove the highest members with `copycat cluster remove`.
replicas: 3
# While another voter is down, a deleted pod keeps running for up to this long.
maxStopDelaySeconds: 3600

tls:
  # A Secret with ca.crt, tls.crt and tls.key. The certificate must allow server and client
  # authentication, and name *.RELEASE-peers.NAMESPACE.svc.CLUSTER_DOMAIN and the clients' hosts.
  secretName: ""
auth:
  # A Secret with the first admin token under the key `token`.
  secretName: ""
# Allows an installation without one of these Secrets.
insecure: false

etcd:
  # Serves the etcd v3 API on port 2379.
  enabled: false

backup:
  # s3://BUCKET/PREFIX, or /backups with `claimName`. Empty means no backups.
  to: ""
  every: 1h
  # Keeps only this many backups. Unset means the newest 24, and one of each of the last seven days.
  keep: null
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_REGION and
  # AWS_ENDPOINT_URL. Web identity needs `serviceAccountName` instead.
  secretName: ""
  # A ReadWriteMany claim, which all pods mount at /backups.
  claimName: ""
  # Public keys of age, for which everything at `to` is encrypted.
  recipients: []
  # A backup, or a target whose newest state is taken. It is read only if all volumes are empty.
  restoreFrom: ""
  # With `restoreFrom`: the last state up to this time, such as 2026-05-01T12:00:00Z.
  restoreAt: ""
  # With `restoreFrom`: a Secret whose key `identity` decrypts it. Delete it after the restore.
  restoreIdentitySecretName: ""

# Kubernetes refuses changes of these after the installation.
storage:
  size: 10Gi
  # Empty means the default class.
  className: ""

# Keys and small values may take a quarter of the memory limit. A CPU limit can delay heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# The pod's label that names its zone. Where Kubernetes does not copy it from the node to the pod,
# list the zone of each pod's volume instead, by ordinal.
zoneLabel: topology.kubernetes.io/zone
zones: []

clusterDomain: cluster.local
# "[::]" for pods with IPv6 addresses.
listenHost: 0.0.0.0
# Host names that clients use besides those of the Services, such as that of an Ingress.
allowHosts: []
# Further flags of `copycat server`. Probes have no certificate for --tls-require-client.
extraArgs: []
extraEnv: []

# An existing ServiceAccount, such as one that EKS gives a role for the backups.
serviceAccountName: ""
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise, each mount would open the data files to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Empty means that pods prefer different nodes and zones.
affinity: {}
