apiVersion: v2
name: highlander
description: Lets one Prometheus server of each pair through to long-term storage, and buffers while that is down
home: https://github.com/highlander-io/highlander
type: application
# Both must agree with the repository's VERSION file.
version: 1.14.0
appVersion: 1.14.0
