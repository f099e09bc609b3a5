# The text of highlander.yml, unchanged: --set-file config=highlander.yml. The chart sets the node's name, the data
# directory and the addresses, `join` and `tls` of the cluster by environment variables. Keep the web port at 6745.
config: ""

# 3 survive the loss of a machine. After the installation, change it only as docs/clusters.md says.
replicas: 3

image:
  repository: ""          # where you have pushed the release's image
  tag: ""                 # default: the chart's appVersion
  pullSecrets: []

# The certificate of the cluster port. By default the chart makes one at the first installation, and keeps it.
tls:
  existingSecret: ""      # a Secret with ca.crt, tls.crt and tls.key
  certManager: false      # cert-manager makes it, with a CA of its own

persistence:
  size: 30Gi              # the log takes up to 80 % of it
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}   # the garbage collector knows it

spreadOverMachines: true  # each node needs a machine of its own
nodeSelector: {}
tolerations: []
priorityClassName: ""

probes:
  scheme: HTTP            # HTTPS, if web.config_file has tls_server_config
  pathPrefix: ""          # web.route_prefix

# For the files and variables that the configuration names, such as the storage's password.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The PodMonitor and the PrometheusRule are made only in a cluster that has the Prometheus Operator.
monitoring:
  labels: {}              # kube-prometheus-stack selects by {release: ITS-RELEASE-NAME}
  podMonitor: true
  endpoint: {}            # more keys of its endpoint, such as basicAuth or scheme
  alerts: true
  dashboard: true         # a ConfigMap for Grafana's sidecar
