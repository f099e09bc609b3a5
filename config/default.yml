# highlander's configuration, with every key at its default. A file needs only what differs.
#
# Every scalar key is also a flag of `highlander run` and an environment variable:
#   cluster.bind_address    --cluster.bind-address    HIGHLANDER_CLUSTER_BIND_ADDRESS
# A flag beats the variable, the variable beats the file. SIGHUP reloads the file.

node:
  id: ""                            # empty: the host name; kept in the data directory

storage:
  path: ./data                      # relative to the working directory
  max_bytes: 0                      # of the log; 0: 80 % of the disk, or less if other files leave less
  min_free_bytes: 1GiB              # left free on the disk
  when_full: reject                 # writes, so that the sources keep their samples; or drop_oldest
  max_share: 50%                    # what one tenant may hold of the log while others use it too
  dead_letter_max_bytes: 16MiB      # samples that a destination refused for good; the oldest go first
  retention: 0s                     # delivered samples stay this long for `destination replay`, if there is room

web:
  listen_address: ":6745"
  config_file: ""                   # TLS and basic auth, in the format of Prometheus' web configuration
  max_body_bytes: 32MiB             # of one write request, compressed
  enable_lifecycle: false           # allows POST /-/reload
  deprecated_names: true            # also serve the metrics and JSON fields of release 0.1.0
  external_url: ""                  # where browsers reach the web port behind a reverse proxy
  route_prefix: ""                  # of all routes, writes included; empty: the path of external_url
  permissions: []                   # who may write where; the first one for a client counts, and without one it gets 403
#   - users: [team-a]               # of config_file; "*" stands for any text, here and below
#     certificates: [agent.team-a.example]    # or common or DNS names of client certificates
#     tenants: [a]                  # default: all; "" stands for requests without a tenant
#     groups: ["a-*"]               # default: all

cluster:
  bind_address: 127.0.0.1:6746
  advertise_address: ""             # empty: the bind address
  join: []                          # all nodes, this one included; the same list on every node
  tls:                              # all three files, or none; `highlander tls` makes them
    ca_file: ""
    cert_file: ""
    key_file: ""
  insecure: false                   # without TLS: trusts everybody who can connect, also from other machines
  max_feature_level: 0              # 1 keeps the way back to release 1.0.0 open; 0: no limit

sources:
  labels:                           # what names a series' group and source; the replica label is removed
    - {group: cluster, replica: __replica__}
    - {group: prometheus, replica: prometheus_replica}
  default_group: default            # the group of sources that name none
  unidentified: elect               # writes that name no source: elect (the client's host is the source), pass or reject
  tenant: accept                    # or ignore: the tenant that a request names in X-Scope-OrgID
  request_weight: accept            # or ignore: the weight that a request gives its source
  failover_timeout: 15s             # silence after which a standby takes over
  preempt_after: 10s                # how long a source of higher weight must send before it takes over
  max_lag: 1m                       # how far the current source may be behind a standby
  forget_after: 1h                  # the buffered requests of a silent source are dropped
  fill: true                        # stores the samples of a standby where the current source has none
  fill_max_bytes: 256MiB            # memory of the leader for that; a series takes up to 100 bytes
  overrides: []                     # for some tenants and groups; the first match counts
    # - {tenants: ["*"], groups: ["edge-*"], failover_timeout: 5m, max_lag: 10m, preempt_after: 10m, fill: false}

standby:
  buffer_bytes: 0                   # for the recent samples of standbys, on disk; 0: a tenth of storage.max_bytes
  margin: 90s                       # more than the longest scrape interval and the remote_timeout of sources
  clock_skew_guard: 500ms           # how far the clocks of two sources may differ

remote_write: []
#  - name: lts                      # required: the destination's place in the log belongs to its name
#    url: http://lts.example/api/v1/write
#    protobuf_message: prometheus.WriteRequest    # or io.prometheus.write.v2.Request
#    remote_timeout: 30s
#    headers: {}
#    # basic_auth, authorization, oauth2, tls_config, proxy_url and the rest of Prometheus' HTTP client keys
#    sigv4:                         # signs for AWS: {region: …}; access_key, secret_key, profile, role_arn, … as in Prometheus
#    follow_redirects: true         # 307 and 308 only; another host gets no credentials
#    write_relabel_configs: []
#    send_exemplars: true
#    send_native_histograms: true
#    metadata_config: {send: true}
#    accepts_repeats: auto          # true or false: whether the storage accepts old samples twice; auto: test it
#    max_backlog_bytes: 0           # 0: only storage.max_bytes bounds it
#    queue_config:
#      max_samples_per_send: 150000  # requests begin with 10000 and grow while the destination is behind
#      max_bytes_per_send: 32MiB
#      max_bytes_per_second: 0      # bandwidth of all requests together; 0: no limit
#      max_shards: 16               # requests in flight, each with series of its own, while it is behind
#      min_backoff: 30ms
#      max_backoff: 5s
#      sample_age_limit: 0s         # 0s: none
