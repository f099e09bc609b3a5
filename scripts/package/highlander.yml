# Configuration of a highlander node. "highlander config default" prints every key with its default.
#
#   highlander config check /etc/highlander/highlander.yml
#   systemctl enable --now highlander          the first start
#   systemctl reload highlander                after a change
#
# The data is in /var/lib/highlander. To use another disk, mount it there.

# Where the samples go. Until there is a destination, writes get 503, and the Prometheus servers hold them.
remote_write: []
#  - name: lts
#    url: http://lts.example/api/v1/write

# What "highlander verify" and "highlander refill" compare. With the last two keys, the leader runs them by itself.
#verify:
#  prometheus: [http://a.example:9090, http://b.example:9090]
#  query_url: http://lts.example
#  every: 24h
#  refill_gaps: true

# One node alone needs no more. Of three nodes each has this, with its own id, address and certificate:
#node: {id: n1}
#cluster:
#  bind_address: 0.0.0.0:6746
#  advertise_address: 10.0.0.1:6746
#  join: [10.0.0.1:6746, 10.0.0.2:6746, 10.0.0.3:6746]
#  tls: {ca_file: /etc/highlander/ca.crt, cert_file: /etc/highlander/n1.crt, key_file: /etc/highlander/n1.key}
