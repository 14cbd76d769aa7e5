image:
  # Where the image of the Containerfile was pushed.
  repository: registry.example/rumormill
  # Empty: the version of the chart.
  tag: ""
  pullSecrets: []

replicas: 3

# The name of all objects. Empty: that of the release, followed by that of this chart if it is a subchart.
fullnameOverride: ""

# The name of the cluster. Empty: that of the objects.
cluster: ""

# The Secret with the keys `secret`, from `rumormill secret`, and `token`, which may read /metrics.
# Empty: the name of the objects.
secretName: ""

# Mutual TLS between the nodes. docs/operate/mutual-tls.md has the steps for a release that runs.
tls:
  # The Secret with the keys `ca.crt`, `tls.crt` and `tls.key`, as cert-manager writes it. Empty: no mutual TLS.
  secretName: ""
  # The DNS names and URIs of which a peer needs one. Empty: the first name in `tls.crt`.
  names: []
  # Whether nodes refuse all other transports, so that they no longer use udp.
  required: false

# The address at which nodes listen, on the ports 7946 and 7947. "[::]" for IPv6.
bind: 0.0.0.0

# Further keys of the configuration, nested or with dots, as in `log: { level: debug }` or `log.level: debug`.
settings: {}

# OpenShift chooses the three ids itself: set them to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  # The files of the Secret belong to root, and this group may read them.
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# How long an upgrade waits after a new pod is ready. In this time older pods find one that has not found them.
# Before Kubernetes 1.34, each pod instead takes this long to become ready.
minReadySeconds: 20

# How long a pod still serves after Kubernetes has taken it out of services, before it leaves the cluster.
drainSeconds: 5

networkPolicy:
  enabled: true
  # Further peers that may reach port 7946, as items of `from`: services that embed a node, for example.
  peers: []

# These need the Prometheus operator.
monitoring:
  serviceMonitor: false
  # The text of a file of rules: --set-file monitoring.rules=deploy/alerts.yml
  rules: ""
  # The labels by which Prometheus selects both.
  labels: {}

resources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 512Mi }

nodeSelector: {}
tolerations: []
