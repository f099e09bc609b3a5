enabled: true             # false renders nothing; also the `condition` for a parent chart

# The text of highlander.yml, unchanged: --set-file config=highlander.yml. The chart sets the node's name, the data
# directory and the addresses, `join` and `tls` of the cluster by environment variables. Keep the web port at 6745.
config: ""

# The keys of the section `verify`, which override those in `config`. A run needs about 200 MB in the leader's pod.
#   verify: {prometheus: [http://a:9090, http://b:9090], query_url: http://lts:8428, every: 24h, refill_gaps: true}
verify: {}

# 3 survive the loss of a machine. `helm upgrade` refuses a smaller number until the nodes have left, and prints the steps.
replicas: 3

image:
  repository: ""          # where the image is; a published chart has it set
  tag: ""                 # default: the chart's appVersion
  pullPolicy: ""
  pullSecrets: []

# The certificate of the cluster port. By default the chart makes one at the first installation. Helm never deletes it.
tls:
  existingSecret: ""      # a Secret with ca.crt, tls.crt and tls.key
  certManager: false      # cert-manager makes it, with a CA of its own

# After the installation, `helm upgrade` refuses a change of these, and prints the steps.
persistence:
  size: 30Gi              # the log takes up to 80 % of it
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}   # the garbage collector knows it

spreadOverMachines: true  # each node needs a machine of its own
topologySpreadConstraints: []   # one without a labelSelector selects the nodes of this release
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# OpenShift chooses the IDs itself: set runAsUser, runAsGroup and fsGroup to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# highlander does not use the API of Kubernetes. An account is for a cloud's workload identity, or for a policy.
serviceAccount:
  create: false
  name: ""                # default: the name of the StatefulSet if it is created, or else the namespace's default
  annotations: {}
  automountServiceAccountToken: false

# Where Prometheus writes. Before you open it to other networks, read docs/security.md.
service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []

# How long a pod delays its stop while the other nodes cannot accept writes without it. 0 turns that off.
stopWaitSeconds: 120

# How the probes and the PodMonitor reach the web port.
probes:
  scheme: HTTP            # HTTPS, if web.config_file has tls_server_config
  pathPrefix: ""          # default: web.route_prefix of the configuration, or the path of web.external_url

# For the files and variables that the configuration names, such as the storage's password.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Before an installation or upgrade changes anything, a Job runs `highlander config check` with the new image and values.
# The Secrets that these name must exist by then. A subchart checks only upgrades, since its parent may create them.
check:
  enabled: true
  podAnnotations: {}      # in addition to those above
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 256Mi}

# While there is a command, all nodes are stopped, and a Job runs it on the volume of one: docs/kubernetes.md.
maintenance:
  command: ""             # such as "wal repair" or "cluster recover --yes"
  node: 0                 # the number of its pod

# The PodMonitor and the PrometheusRule are made only in a cluster that has the Prometheus Operator.
monitoring:
  labels: {}              # kube-prometheus-stack selects by {release: ITS-RELEASE-NAME}
  podMonitor: true
  endpoint: {}            # more keys of its endpoint, such as basicAuth, or tlsConfig for HTTPS
  alerts: true
  destinationBehindSeconds: 600   # the age of a backlog at which HighlanderDestinationBehind fires
  dashboard: true         # a ConfigMap for Grafana's sidecar
