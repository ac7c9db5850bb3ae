# README.md explains how to install, scale, upgrade and repair a cluster.

# The number of voting nodes: 3 tolerate one failure, 5 tolerate two.
# Change it in a `helm upgrade` of its own, never with `kubectl scale`.
replicas: 3

image:
  repository: evermind
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A Secret with the keys node.toml, ca.crt, admin-token and api-key, and metrics-token for the
# ServiceMonitor. By default the chart generates one, which survives an uninstall.
# Required with `helm template` and Argo CD, which cannot read the Secret of an earlier run.
existingSecret: ""

# Settings of `evermind serve`, by flag name. Example: {rate-limit: 100/s}
config:
  log-format: json
# More variables for the nodes and the bootstrap Job, such as the credentials for S3 backups.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The licences and trust rules, as the text of a file for `evermind keys apply`: --set-file keys=keys.toml
# A Job applies it after each install and upgrade. Empty: the chart leaves them alone.
keys: ""

tls:
  # More names for the certificates, such as the name of a load balancer.
  extraNames: []
  # By default each node issues its own certificate. To use your own CA, set one of these:
  # a Secret with tls.crt, tls.key and ca.crt,
  existingSecret: ""
  # or a cert-manager issuer that fills in ca.crt. Example: {kind: ClusterIssuer, name: internal}
  certManagerIssuer: {}

redis:
  # Accepts Redis lock clients on port 7800, with the certificate of the HTTPS port.
  enabled: false

service:
  type: ClusterIP
  annotations: {}

# The DNS domain of the Kubernetes cluster, for the names that clients use.
clusterDomain: cluster.local

networkPolicy:
  # Admits only the pods of this release to the peer port. Egress is not affected.
  enabled: false
  # The sources that may reach the HTTPS and Redis ports, including Prometheus. Default: all.
  # Example: [{namespaceSelector: {matchLabels: {team: a}}}]
  clients: []

# Cannot change after the install. README.md explains how to enlarge the volumes.
persistence:
  size: 8Gi
  # Default: the default storage class. Each grant waits for fdatasync, so choose an SSD.
  storageClass: ""

bootstrap:
  # Only after all volumes were lost: the id of the lost cluster, which permits one new bootstrap.
  lostCluster: ""
  # The s3:// URL of a backup to bootstrap from.
  from: ""
  # With lostCluster or from: how long the new cluster grants no lock. Default: 24h.
  holdOff: ""
  # With lostCluster or from, if a node does not respond: the ids of the clusters to replace.
  # Their nodes stop when they meet the new cluster, even if they have a leader.
  supersede: []

upgradeHook:
  # Before an upgrade or a rollback, a Job adds and removes members to match `replicas`.
  # Disable it to repair a cluster that has no majority, and for the first sync of Argo CD.
  enabled: true
  # The Job refuses an upgrade, but not a rollback, while the cluster tolerates no failure.
  requireFailureTolerance: true

metrics:
  # Both need the Prometheus Operator.
  serviceMonitor: false
  prometheusRule: false
  # Labels by which your Prometheus selects these objects.
  labels: {}
  # The jobs to monitor, as TENANT:PREFIX. Example: [default:cron/]
  jobPrefixes: []
  # For the PrometheusRule: the longest time between two successes of a job, and the longest time
  # for which it may hold its lock. An entry without a key replaces the defaults of 25 h and 6 h.
  # Inf turns an alert off. Example: [{tenant: default, key: cron/weekly, maxAgeSeconds: 691200}]
  jobThresholds: []
  # For the PrometheusRule: the wait for a lock that raises an alert, if not 180. Inf turns it off.
  maxWaitSeconds: null

resources:
  # A node needs about 400 MB for 1,000,000 locks. A CPU limit would delay heartbeats.
  requests: { cpu: 250m, memory: 512Mi }

# required: each pod runs on a different Kubernetes node. preferred: for a one-node test cluster.
podAntiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For every pod.
podAnnotations: {}
podLabels: {}

# The pods of the bootstrap Job, the hooks and `helm test`.
jobs:
  # The limits default to the limits of the nodes.
  resources:
    requests: { cpu: 10m, memory: 64Mi }
  # These override the values above, for example to turn off a sidecar that would never exit.
  podAnnotations: {}
  podLabels: {}

serviceAccount:
  # The name of your own service account, for every pod. By default the chart creates one.
  existing: ""
  # For the account that the chart creates, such as the cloud role for backups.
  annotations: {}

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
