# The settings of the chart. Each pod is a machine of eraft. To install it:
#
#   helm install eraft deploy/chart --wait --set image.repository=registry.example/eraft \
#       --set tls.secretName=eraft-tls,password.secretName=eraft-password
#
# docs/deploy/kubernetes.md creates that image and these two Secrets.

# `standalone` for clients of a single Redis, `cluster` for those of Redis Cluster. It cannot be
# changed later. If it is empty, a new cluster gets `standalone`, and an existing one keeps its mode.
mode: ""

image:
  # Your registry's copy of what deploy/Containerfile builds.
  repository: eraft
  # By default the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Change it with `helm upgrade`, which moves the data. `kubectl scale` does not.
replicas: 3
# Nodes in each pod: give each a CPU and 1 GiB. A pod keeps the number with which it has joined,
# so this cannot be changed later.
nodes: 1
# `helm upgrade` is refused while a pod is not ready, but for those named here, with blanks between.
mayBeUnready: ""
# As in the certificates. By default the name of the StatefulSet.
clusterId: ""
clusterDomain: cluster.local

tls:
  # A Secret with ca.crt, and POD.crt and POD.key of each pod, as `eraft certs` makes them. The jobs
  # and the archiver use NAME-jobs.crt and NAME-jobs.key, where NAME is that of the StatefulSet.
  secretName: ""
clientTls:
  # A Secret with tls.crt and tls.key of any subject, such as cert-manager's, which all pods show to
  # clients. With `settings.tls_client_certs`, clients need a certificate from its ca.crt.
  secretName: ""
password:
  # A Secret with the password of the user `default`. It is set whenever that user has none.
  secretName: ""
  key: password
# Needed without `tls` or `password`: whoever can reach the pods can then read and write everything.
insecure: false

# Further settings of `eraft up`, such as `cache_bytes: 1073741824`, or `listen: "::"` for IPv6.
settings: {}

# Kubernetes does not let a StatefulSet change these. To grow a volume, edit its claim.
storage:
  size: 10Gi
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    # A node sizes its caches by this limit.
    memory: 1Gi

zones:
  # Spreads the pods over the zones, and tells each the zone of its Kubernetes node. For that the
  # chart makes a ClusterRole that may read nodes, and only an init container gets its token.
  enabled: true
  label: topology.kubernetes.io/zone
# With `true` two pods never share a Kubernetes node; with `false` only if there are too few.
onePodPerNode: false
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# With OpenShift, set the first three to null.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

archive:
  # With one such as s3://bucket/prod, a Deployment archives every write there. A path has to be
  # on one of the volumes below.
  url: ""
  keep: 7d
  # A Secret with the archiver's environment: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and
  # perhaps AWS_ENDPOINT_URL.
  secretName: ""
  # For a cloud that gives keys to a service account, so that the Secret needs none.
  serviceAccount:
    # With `false`, `name` is that of an existing one.
    create: false
    # A created one has the archiver's name by default.
    name: ""
    # Of a created one, such as eks.amazonaws.com/role-arn.
    annotations: {}
  # Further ones, as in a pod: for the store's CA, or for keys that are renewed. A volume with the
  # name `spool` replaces the emptyDir at /spool, and needs no mount.
  volumes: []
  volumeMounts: []

backup:
  # An existing PersistentVolumeClaim. With one, a CronJob makes backups there.
  claimName: ""
  schedule: "0 3 * * *"
  keep: 7
  # The name of a backup in that claim, which `helm install` restores into the new cluster.
  restore: ""
