# Alerting rules for Prometheus. The nodes of one cluster of highlander are the targets with the same `job`, `namespace` and
# `cluster`, and every alert keeps these labels. Only `job` is needed, with "highlander" in its name. docs/alerts_test.yml shows
# for each rule when it fires and when it does not: `promtool test rules docs/alerts_test.yml`.
#
# critical: writes are rejected, or data is lost or soon will be. Everything else can wait until morning. Nothing fires for what
# an operator did on purpose: skip, purge, pause, holding the feature level, or taking a destination out of the
# configuration, unless its backlog keeps filling the disk. Short outages of a link or a storage fire nothing either.
groups:
  - name: highlander
    rules:
      # highlander detects these problems itself, and every node shows the same ones. There is one alert for each kind.
      - alert: HighlanderCriticalProblem
        # A problem that comes and goes would restart `for` each time. It counts if it is there for a third of the time.
        # The last part fires before a backlog is too old: when less than an hour, and less than half of its time, is left.
        expr: |
          max by (cluster, namespace, job, kind, severity) (
            highlander_problem{severity="critical"} > 0
            or avg_over_time(highlander_problem{severity="critical"}[15m]) > 1 / 3
              and changes(highlander_problem{severity="critical"}[15m]) >= 5
            or label_replace(label_replace(
              highlander_destination_time_to_too_old_seconds < 3600 < ignoring (limit) group_left () highlander_destination_lag_seconds,
              "kind", "samples_too_old", "", ""), "severity", "critical", "", "")
          )
        for: 2m
        annotations: &problem
          summary: >-
            highlander has a problem: {{ $labels.kind }}
            {{- range $i, $s := printf "max by (subject) (highlander_problem_info{cluster=%q,namespace=%q,job=%q,kind=%q,severity=%q})"
            (or $labels.cluster "") (or $labels.namespace "") $labels.job $labels.kind $labels.severity | query | sortByLabel "subject" }}
            {{- if $i }},{{ else }} at{{ end }} {{ label "subject" $s }}{{ end }}
          description: "`highlander status` or any node's status page shows what is wrong, when it began, and what to do."
          runbook_url: 'https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#{{ reReplaceAll "_" "-" $labels.kind }}'
      - alert: HighlanderProblem
        # A destination that was taken out of the configuration counts only while a backlog grows and nothing is delivered.
        expr: |
          max by (cluster, namespace, job, kind, severity) (highlander_problem{severity="warning",kind!~"destination_blocked|destination_down|destination_behind|destination_unconfigured|group_gap|destination_gap|gap_given_up|site_silent|verify_findings|verify_overdue"}) > 0
          or (
            max by (cluster, namespace, job, kind, severity) (highlander_problem{severity="warning",kind="destination_unconfigured"}) > 0
            and on (cluster, namespace, job) (
              delta(highlander_destination_backlog_bytes[10m]) > 0
              unless increase(highlander_destination_samples_delivered_total[10m]) > 0
            )
          )
        for: 10m
        annotations: *problem
      - alert: HighlanderProblem
        # A refusal, such as a wrong password, does not end without an operator, so this kind fires sooner. The second part
        # keeps the alert while the link is down.
        expr: |
          max by (cluster, namespace, job, kind, severity) (
            highlander_problem{kind="destination_blocked"} > 0
            or ALERTS{alertname="HighlanderProblem",alertstate="firing",kind="destination_blocked"}
              and on (cluster, namespace, job) highlander_problem{kind="destination_down"} > 0
          )
        for: 1m
        labels: {kind: destination_blocked}
        annotations: *problem
      - alert: HighlanderProblemRecurs
        # A node or a source in a crash loop: the problem never lasts long enough for the alerts above, and is never gone
        # for ten minutes. A rolling restart is over before this fires.
        expr: |
          max by (cluster, namespace, job, kind) (
            max_over_time(highlander_problem{kind!~"destination_down|destination_behind|destination_unconfigured|group_gap|destination_gap|gap_given_up|site_silent|verify_findings|verify_overdue"}[10m])
          ) > 0
          unless on (cluster, namespace, job, kind)
            last_over_time(ALERTS{alertname=~"HighlanderProblem|HighlanderCriticalProblem",alertstate="firing"}[10m])
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "highlander has a problem that keeps coming back: {{ $labels.kind }}"
          description: "It may not be active when you look. Any node's status page and the leader's log show when it began and ended."
          runbook_url: 'https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#{{ reReplaceAll "_" "-" $labels.kind }}'
      - alert: HighlanderDestinationBehind
        # Replaces the kinds destination_down and destination_behind. 600 is the tolerated age of the backlog, in seconds.
        # Once it fires, it lasts until the backlog has been younger for five minutes. A pause gets time to catch up unless
        # delivery fails, and a refusal has its own alert.
        expr: |
          max by (cluster, namespace, job, destination) (
            max_over_time(highlander_destination_lag_seconds[5m])
              and on (cluster, namespace, job, destination) ALERTS{alertname="HighlanderDestinationBehind",alertstate="firing"}
            or highlander_destination_lag_seconds
          ) > 600
          unless on (cluster, namespace, job, destination) (
            max_over_time(highlander_destination_paused[25m]) == 1 unless min_over_time(highlander_destination_failing[10m]) == 1
            or max_over_time(highlander_destination_blocked[3m]) == 1
              and on (cluster, namespace, job)
                last_over_time(ALERTS{alertname="HighlanderProblem",alertstate="firing",kind="destination_blocked"}[3m])
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "destination {{ $labels.destination }} was up to {{ $value | humanizeDuration }} behind in the last five minutes"
          description: >-
            Queries and rules at the storage do not see samples while they wait in highlander. `highlander status` shows whether
            any still wait, why, and how long the disk will last. `highlander destination history` lists the outages.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#destination-behind
      - alert: HighlanderGroupSilent
        # One alert for each group; replaces the kind site_silent. The metric is absent while there is no leader. The second
        # part then uses its last value, so that a restart of the cluster does not resolve the alert.
        expr: |
          max by (cluster, namespace, job, tenant, group) (highlander_group_silent) > 0
          or (
            last_over_time(max by (cluster, namespace, job, tenant, group) (highlander_group_silent)[30m:1m]) > 0
            unless on (cluster, namespace, job) highlander_group_silent
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} has stopped sending"
          description: >-
            Check its Prometheus servers or, for a remote site, its link and its highlander. A site's alert lasts until the site
            sends again, or until you run `highlander source forget`.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#site-silent
      - alert: HighlanderSiteProblem
        # On a central highlander: one alert for each remote site and kind, with the site's severity. The metrics are absent
        # while there is no leader. The second part then keeps the alert, for up to half an hour.
        expr: |
          max by (cluster, namespace, job, tenant, group, kind, severity) (
            max_over_time(highlander_site_problem{kind!~"destination_unconfigured"}[2m])
            or ALERTS{alertname="HighlanderSiteProblem"}
              and on (cluster, namespace, job) last_over_time(highlander_group_silent[30m])
              unless on (cluster, namespace, job) highlander_group_silent
          )
        for: 10m
        annotations:
          summary: "site {{ $labels.group }} reports a problem: {{ $labels.kind }}"
          description: >-
            The central status page shows the site's last report. `highlander status` at the site shows the details, and what
            to do.
          runbook_url: 'https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#{{ reReplaceAll "_" "-" $labels.kind }}'
      - alert: HighlanderGap
        # Replaces the kinds group_gap and destination_gap, and names the group and destination. A listed gap is final, so no `for`.
        expr: max by (cluster, namespace, job, tenant, group, destination, cause) (highlander_gap_problems) > 0
        labels: {severity: warning}
        annotations:
          summary: 'samples of {{ or $labels.group "several groups" }} are missing at {{ or $labels.destination "all destinations" }}: {{ $labels.cause }}'
          description: >-
            `highlander gap list` shows the period. The Prometheus servers may still have it in their own databases. The alert
            resolves after a day, or when you run `highlander gap acknowledge`.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#group-gap
      - alert: HighlanderGapGivenUp
        expr: max by (cluster, namespace, job, destination) (highlander_refills_given_up) > 0
        labels: {severity: warning}
        annotations:
          summary: "highlander cannot refill a gap at {{ $labels.destination }} automatically"
          description: "`highlander gap list` shows why. The alert resolves when the gap is closed or acknowledged."
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#gap-given-up
      - alert: HighlanderVerifyFindings
        # Also fires after a manual run or a run of the systemd timer. A gap that closes automatically does so within half an hour.
        expr: max by (cluster, namespace, job, destination) (highlander_verify_findings) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the samples at {{ $labels.destination }} differ from the samples on the Prometheus servers"
          description: "`highlander verify --destination {{ $labels.destination }}` on a node shows the findings, and what to do about each."
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#verify-findings
      - alert: HighlanderVerifyOverdue
        expr: max by (cluster, namespace, job, destination) (highlander_verify_overdue) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "no verify run for {{ $labels.destination }} has finished in twice the verify.every interval"
          description: "`highlander verify --destination {{ $labels.destination }}` on the leader shows why it fails."
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#verify-overdue
      - alert: HighlanderWitnessFilling
        # The comparison with the full nodes leaves out a max_backlog_bytes, which all nodes reach at about the same time.
        expr: |
          min by (cluster, namespace, job) (highlander_storage_time_to_full_seconds < 48 * 3600 and highlander_node_witness == 1)
            < 0.9 * min by (cluster, namespace, job) (highlander_storage_time_to_full_seconds and highlander_node_witness == 0)
          and on (cluster, namespace, job) highlander_cluster_node_reachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a full node is down, and the witness has room for {{ $value | humanizeDuration }}"
          description: >-
            The witness stores the new backlog in place of that node. When it is full, writes are rejected. Start or replace the
            node, or fix the destination.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#witness-filling

      # Conditions that highlander cannot report itself.
      - alert: HighlanderDown
        # The second part is for nodes that come and go, as in HighlanderCriticalProblem.
        expr: |
          max by (cluster, namespace, job) (up{job=~".*highlander.*"}) == 0
          or avg_over_time(max by (cluster, namespace, job) (up{job=~".*highlander.*"})[15m:15s]) < 2 / 3
            and changes(max by (cluster, namespace, job) (up{job=~".*highlander.*"})[15m:15s]) >= 5
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} is responding"
          description: >-
            Probably no node is accepting writes. The sources keep their samples for about two hours, unless they are restarted or
            their remote_write is changed. Start the nodes. If they are running, fix the network between Prometheus and the nodes.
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
            If the nodes' metrics come from a remote site, its link may be down. Otherwise the scrape configuration does not
            select the nodes or, on Kubernetes, there are no pods. If the cluster was removed on purpose, silence this alert for
            a day.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#highlander-down
      - alert: HighlanderWritesRejected
        # Standbys also get a 503 when there is no room for their samples. Those responses are not worth a page.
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
            remote_write is changed. `highlander status` and the responses in the sources' logs show the reason.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#writes-rejected
      - alert: HighlanderSamplesRejected
        # A node's counters jump when it joins or restarts, so this takes the highest value of all nodes before the difference.
        # The first rejection for a reason creates a series that starts above 0. So a series also counts if it is new on a node
        # that was already being scraped.
        expr: |
          delta(max by (cluster, namespace, job, tenant, group, reason) (max_over_time(highlander_group_samples_rejected_total[5m]))[15m:1m]) > 0
          or max by (cluster, namespace, job, tenant, group, reason) (
            highlander_group_samples_rejected_total and ignoring (tenant, group, reason) highlander_raft_leader offset 15m
            unless on (cluster, namespace, job, tenant, group, reason) max_over_time(highlander_group_samples_rejected_total[5m] offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} sends samples that are rejected: {{ $labels.reason }}"
          description: >-
            These samples are lost, because Prometheus does not retry a request that gets a 400. Its log has the full reason. Fix
            the target or the rule that produces the invalid series.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#samples-rejected
      - alert: HighlanderSamplesDropped
        # As above, but a new series does not count if its destination has appeared while another one has gone, because a
        # renamed destination keeps its counters.
        # relabel, disabled, skipped and purged are intentional. out_of_order and duplicate are samples that a storage got
        # twice, as after a change of leader.
        expr: |
          delta(max by (cluster, namespace, job, destination, reason) (
            max_over_time(highlander_destination_samples_dropped_total{reason!~"relabel|disabled|skipped|purged|out_of_order|duplicate"}[5m])
          )[15m:1m]) > 0
          or max by (cluster, namespace, job, destination, reason) (
            highlander_destination_samples_dropped_total{reason!~"relabel|disabled|skipped|purged|out_of_order|duplicate"}
              and ignoring (destination, reason) highlander_raft_leader offset 15m
            unless on (cluster, namespace, job, destination) (
              highlander_destination_samples_delivered_total
                unless on (cluster, namespace, job, destination) highlander_destination_samples_delivered_total offset 15m
              and on (cluster, namespace, job) (
                highlander_destination_samples_delivered_total offset 15m
                  unless on (cluster, namespace, job, destination) highlander_destination_samples_delivered_total
              )
            )
            unless on (cluster, namespace, job, destination, reason) max_over_time(highlander_destination_samples_dropped_total[5m] offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: "samples for destination {{ $labels.destination }} were dropped: {{ $labels.reason }}"
          description: >-
            full: the log was full or the backlog reached max_backlog_bytes, with `when_full: drop_oldest`; raise the limit, or fix
            the destination. too_old: the samples were older than sample_age_limit, or than the storage accepts. refused: the
            storage refused more samples than fit into the dead letters, or did not say which ones. dead_letters_full: the dead
            letters reached storage.dead_letter_max_bytes. invalid: write_relabel_configs produced invalid labels. unsendable: a
            batch in the log cannot be read; the leader's log output says why. unconfirmed: the storage refused part of a request
            without saying how much; most of the samples may be stored. replay_no_room: a slow replay was aborted before it could
            fill the log.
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
            The node adds no redundancy until it has caught up with the leader. If it started with an empty disk, wait. Otherwise
            check its disk (highlander_wal_fsync_duration_seconds) and its network.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-behind
      - alert: HighlanderNodeRestarts
        # A node that restarts immediately is rarely seen as down.
        expr: changes(process_start_time_seconds{job=~".*highlander.*"}[30m]) >= 4
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} keeps restarting"
          description: "The end of its previous log output shows why it exited. If there is no reason, it may have run out of memory."
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-restarts
      - alert: HighlanderSampleRateJumped
        # Three times the group's median rate, and 100 samples per second more. A source that catches up sends more too, but
        # then its newest sample advances faster than the clock.
        expr: |
          rate(max by (cluster, namespace, job, tenant, group) (highlander_group_samples_accepted_total)[10m:1m])
            > 100 + 3 * quantile_over_time(0.5,
              (max by (cluster, namespace, job, tenant, group) (rate(highlander_group_samples_accepted_total[10m])) > 0)[12h:10m]
            )
          unless on (cluster, namespace, job, tenant, group) (
            delta(highlander_source_newest_sample_timestamp_seconds[10m]) > 1.5 * 600 and highlander_source_current == 1
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} sends over three times its usual number of samples"
          description: >-
            The cardinality of an exporter may have exploded, and the disk now covers a much shorter outage. `highlander top`
            shows the largest jobs and metrics.
          runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#cardinality-explosion
