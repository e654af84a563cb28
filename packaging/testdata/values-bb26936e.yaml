# The default values of the chart at commit bb26936e. This file never changes.
# `make image` builds this image. Push it to a registry that your machines can read.
image: kingbus:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The data format of the old image. The cluster keeps it until `kingbus upgrade finish`: see docs/upgrade.md.
holdDataFormat: ""

# How many nodes run. More nodes do not join the cluster by themselves: `kingbus node add` adds them.
replicas: 3

# Settings of all nodes, by their names in docs/configuration.md.
settings:
  source: "" # mysql://kingbus@db1:3306
  source-tls: pinned

# The secret with the keys peer-secret, admin-token and source-password, and for monitoring
# admin-read-token. Each key is a file in /etc/kingbus/secret.
secret: kingbus

# More variables, such as the AWS keys for an archive: [{secretRef: {name: kingbus-s3}}]
envFrom: []

# A secret with the certificate of the nodes: tls.crt, tls.key and ca.crt. With it, replicas can verify
# the nodes, and other pods can use the HTTP API. Without it, only commands in the pods can.
tlsSecret: ""

storage:
  size: 20Gi
  class: "" # the default class
  # With true, kingbus keeps half of the size as binlog, unless the settings have retain-size or retain-age.
  # With null, a release stays as it is, and a new one has no limit.
  retainHalf: null

# kingbus uses up to 80 % of the memory limit. On a busy machine, pods share the CPU in proportion to their
# requests, and each commit waits for the nodes. So request more than they use, and set no limit for the CPU.
# Without requests.cpu, a new release requests 500m, and an existing one keeps its request.
resources:
  requests: {memory: 512Mi}
  limits: {memory: 1Gi}

# For replicas, mysqlbinlog and CDC clients. kingbus gives managed servers the name of this service. For
# servers outside of Kubernetes, set settings.mysql-advertise to its external address.
service:
  type: ClusterIP
  port: 3307
  annotations: {}

# The service RELEASE-primary, which forwards applications to the source. It turns primary-listen on, which
# needs settings.primary-networks: the networks of the applications, like 10.0.1.0/24.
primary:
  enabled: false
  type: ClusterIP
  port: 3306
  annotations: {}
  # Applications use a node of their zone while one is ready. Before Kubernetes 1.31, this has no effect.
  sameZone: true
  # A pod accepts connections for this long before it stops, until the service has dropped it. It needs
  # Kubernetes 1.30.
  stopDelaySeconds: 5
  # For the types LoadBalancer and NodePort. With Local, settings.primary-networks sees the clients' addresses.
  externalTrafficPolicy: ""
  # The networks that a LoadBalancer admits. Without any, it admits all.
  loadBalancerSourceRanges: []

# With true, the nodes are spread evenly over the zones, and a pod waits until its zone has room. Each machine
# then needs the label topology.kubernetes.io/zone. With false, one zone for two nodes is only avoided if possible.
spreadZones: false

# Two nodes on one machine are lost together. With false, this is only avoided if possible.
separateMachines: true

# With OnDelete, a pod is upgraded only when you delete it.
updateStrategy: RollingUpdate

# The user and group IDs of the pods. With "", the platform chooses them, as OpenShift requires.
runAs: {user: 65532, group: 65532}

# An existing service account, for example one with an IAM role for the archive.
serviceAccountName: ""

# An existing PriorityClass for the nodes, so that Kubernetes schedules them first and evicts them last.
priorityClassName: ""

nodeSelector: {}
tolerations: []

# A ServiceMonitor, alerts and a dashboard, for the Prometheus operator. This needs tlsSecret.
# Prometheus gets the read-only token.
monitoring: false
# The labels by which Prometheus selects the ServiceMonitor and the alerts: {release: prometheus}
monitoringLabels: {}

# A CronJob that makes a backup of MySQL and tests it: see docs/backup.md#nightly-backups. It needs settings.archive.
backup:
  enabled: false
  # An image with kingbus in its PATH, and with mysqld in the version of your servers.
  image: ""
  # The servers to copy from. kingbus prefers a replica: [db1, db2]
  from: []
  schedule: "0 3 * * *"
  # The time limit of a backup with its test: 23 hours.
  activeDeadlineSeconds: 82800
  # The secret with the keys archive.key and backup.pw. Each key is a file in /etc/kingbus-backup.
  secret: kingbus-backup
  # The credentials for the bucket. They need no permission to delete.
  envFrom: []
  serviceAccountName: ""
  # More flags for `kingbus backup create` and `kingbus backup test`.
  createArgs: []
  testArgs: []
  # Room for one copy of the data directory.
  storage:
    size: 100Gi
    class: ""
    # A PersistentVolumeClaim for all jobs, instead of a new volume for each. A job can then repeat a failed upload.
    existingClaim: ""
  resources:
    requests: {cpu: "1", memory: 2Gi}
