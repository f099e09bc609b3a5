version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /test/prompeer, /test/packages]
    schedule:
      interval: weekly
    # The test modules import the main one, so their versions must move together.
    groups:
      modules:
        patterns: ["*"]
    ignore:
      # The log and the snapshots rely on how this version calls its stores, and v1.8.0 does not build with raft-boltdb.
      - dependency-name: github.com/hashicorp/raft

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
