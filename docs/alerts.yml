# Alerting rules for Prometheus. The nodes of one cluster of highlander are the targets with the same `job`, `namespace` and
# `cluster`, and every alert keeps these labels. Only `job` is needed, with "highlander" in its name. docs/alerts_test.yml shows
# for each rule when it fires and when it does not: `promtool test rules docs/alerts_test.yml`.
#
# critical: writes are rejected, or data is lost or soon will be. Everything else can wait until morning. Nothing fires for what
# an operator did on purpose: skip, purge, pause, holding the feature level, or taking a destination out of the
# configuration, unless its backlog goes on filling the disk.
groups:
  - name: highlander
    rules:
      # highlander finds its problems itself, and every node shows the same ones. One alert for each kind.
      - alert: HighlanderCriticalProblem
        expr: max by (cluster, namespace, job, kind, severity) (highlander_problem{severity="critical"}) > 0
        for: 2m
        annotations: &problem
          summary: "highlander has a problem: {{ $labels.kind }}"
          description: "`highlander status`, or the page of any node, says what it is about, since when, and what to do."
          runbook_url: 'https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#{{ reReplaceAll "_" "-" $labels.kind }}'
      - alert: HighlanderProblem
        # A destination that was taken out of the configuration counts only while a backlog grows that nothing is delivered of.
        expr: |
          max by (cluster, namespace, job, kind, severity) (highlander_problem{severity="warning",kind!~"destination_unconfigured|feature_level_held|group_gap|destination_gap"}) > 0
          or (
            max by (cluster, namespace, job, kind, severity) (highlander_problem{severity="warning",kind="destination_unconfigured"}) > 0
            and on (cluster, namespace, job) (
              delta(highlander_destination_backlog_bytes[10m]) > 0
              unless increase(highlander_destination_samples_delivered_total[10m]) > 0
            )
          )
        for: 10m
        annotations: *problem
      - alert: HighlanderGap
        # In place of the kinds group_gap and destination_gap: a gap is final when it is listed, and this names what lacks it.
        expr: max by (cluster, namespace, job, tenant, group, destination, cause) (highlander_gap_problems) > 0
        labels: {severity: warning}
        annotations:
          summary: 'a period is missing of {{ or $labels.group "several groups" }} at {{ or $labels.destination "all destinations" }}: {{ $labels.cause }}'
          description: >-
            `highlander gap list` shows the period. The Prometheus servers may still have it in their own databases. The alert ends
            after a day, or with `highlander gap acknowledge`.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#group-gap

      # What highlander cannot say itself.
      - alert: HighlanderDown
        expr: max by (cluster, namespace, job) (up{job=~".*highlander.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} responds"
          description: >-
            Nobody takes writes. The sources keep their samples for about two hours, unless they are restarted or their
            remote_write is changed. Start the nodes; if they run, fix the way to them.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#highlander-down
      - alert: HighlanderAbsent
        # Pods that are gone have no `up`. A cluster is remembered for a day; without any, the alert has no labels to keep. The
        # Helm chart knows its pods, and replaces this expression.
        expr: |
          max by (cluster, namespace, job) (last_over_time(highlander_build_info[1d])) unless on (cluster, namespace, job) up
          or (absent(up{job=~".*highlander.*"}) and absent_over_time(highlander_build_info[1d]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus finds no node of {{ or $labels.job "highlander" }}'
          description: >-
            All pods are gone or cannot be scheduled, or the scrape configuration does not select them. If the cluster was removed
            on purpose, silence this alert for a day.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#highlander-down
      - alert: HighlanderWritesRejected
        # Standbys get a 503 as well when there is no room for their samples; they are no reason to wake anybody.
        expr: |
          sum by (cluster, namespace, job) (rate(highlander_ingest_request_duration_seconds_count{code="503"}[5m]))
            - sum by (cluster, namespace, job) (rate(highlander_standby_buffer_full_total[5m]))
            > 0.05 * sum by (cluster, namespace, job) (rate(highlander_ingest_request_duration_seconds_count[5m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "many writes get a 503"
          description: >-
            Nothing is lost yet: the sources keep their samples for about two hours, unless they are restarted or their
            remote_write is changed. `highlander status` begins with the reason; so do the responses in the sources' logs.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#writes-rejected
      - alert: HighlanderSamplesRejected
        # The first rejection for a reason makes a series that begins above 0, which is no increase of it. It is new where the
        # node was scraped before.
        expr: |
          max by (cluster, namespace, job, tenant, group, reason) (
            increase(highlander_group_samples_rejected_total[15m]) > 0
              or (highlander_group_samples_rejected_total unless highlander_group_samples_rejected_total offset 15m)
                and ignoring (tenant, group, reason) highlander_raft_leader offset 15m
          )
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} sends samples that are rejected: {{ $labels.reason }}"
          description: >-
            They are lost, because Prometheus does not repeat a request that gets a 400. Its log has the whole reason. Fix
            the series in the target or the rule that makes them.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#samples-rejected
      - alert: HighlanderSamplesDropped
        # As above. relabel, disabled, skipped and purged are an operator's wish. out_of_order and duplicate are samples that a storage got
        # twice, as after a change of leader.
        expr: |
          max by (cluster, namespace, job, destination, reason) (
            increase(highlander_destination_samples_dropped_total{reason!~"relabel|disabled|skipped|purged|out_of_order|duplicate"}[15m]) > 0
              or (highlander_destination_samples_dropped_total{reason!~"relabel|disabled|skipped|purged|out_of_order|duplicate"} unless highlander_destination_samples_dropped_total offset 15m)
                and ignoring (destination, reason) highlander_raft_leader offset 15m
          )
        labels: {severity: warning}
        annotations:
          summary: "samples for destination {{ $labels.destination }} were dropped: {{ $labels.reason }}"
          description: >-
            full: the log or max_backlog_bytes was full under `when_full: drop_oldest`; give it more room, or fix the
            destination. too_old: older than sample_age_limit, or than the destination takes. refused: more than there is room for
            as dead letters, or it did not say which. dead_letters_full: storage.dead_letter_max_bytes. invalid:
            write_relabel_configs spoiled their labels. unsendable: their batch in the log cannot be read; the leader's log says
            why. unconfirmed: it refused a part without saying how much; most may be stored. custom_buckets: such histograms need
            remote write 2.0. replay_no_room: a replay was too slow for the log.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#samples-dropped
      - alert: HighlanderNodeBehind
        expr: |
          highlander_raft_applied_index < on (cluster, namespace, job) group_left ()
            max by (cluster, namespace, job) (highlander_raft_applied_index offset 5m and highlander_raft_leader offset 5m == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} is more than five minutes behind"
          description: >-
            It does not follow the log: a slow disk (highlander_wal_fsync_duration_seconds), a slow network, or it is catching
            up with an empty disk, which ends by itself. Until then it protects nothing.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-behind
