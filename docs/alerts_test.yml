# When the rules of alerts.yml fire, and when they do not: promtool test rules docs/alerts_test.yml
# Each test is a time line with a sample a minute; count by (alertname) names what fires at a time.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: "steady state"
    interval: 1m
    input_series:
      - {series: 'highlander_group_samples_rejected_total{job="highlander",instance="n1",tenant="",group="g",reason="missing_name"}', values: '1x240'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="relabel"}', values: '0x240'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x240'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n2"}', values: '0x240'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n1"}', values: '0+500x240'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n2"}', values: '-50+500x240'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="disk_short",severity="critical"}', values: '0x240'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="disk_short",severity="warning"}', values: '0x240'}
      - {series: 'highlander_standby_buffer_full_total{job="highlander",instance="n1"}', values: '5x240'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="204"}', values: '0+600x240'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="503"}', values: '0+1x240'}
      - {series: 'up{job="highlander",instance="n1"}', values: '1x240'}
      - {series: 'up{job="highlander",instance="n2"}', values: '1x100 0x10 1x130'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 240m
        exp_samples: []

  - name: "problems that stay, on one node and on all"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="no_majority",severity="critical"}', values: '0x10 1x1 0x10 1x40'}
      - {series: 'highlander_problem{job="highlander",instance="n2",kind="no_majority",severity="critical"}', values: '0x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="node_down",severity="warning"}', values: '0x10 1x5 0x10 1x35'}
      - {series: 'highlander_problem{job="highlander",instance="n2",kind="node_down",severity="warning"}', values: '0x10 1x5 0x10 1x35'}
      - {series: 'highlander_problem_info{job="highlander",instance="n1",kind="node_down",severity="warning",subject="n4"}', values: '1x60'}
      - {series: 'highlander_problem_info{job="highlander",instance="n1",kind="node_down",severity="warning",subject="n3"}', values: '1x60'}
      - {series: 'highlander_problem_info{job="highlander",instance="n2",kind="node_down",severity="warning",subject="n3"}', values: '1x60'}
      - {series: 'highlander_problem_info{job="highlander-2",instance="m1",kind="node_down",severity="warning",subject="m2"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: HighlanderCriticalProblem
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: highlander, kind: no_majority, severity: critical}
            exp_annotations:
              summary: "highlander has a problem: no_majority"
              description: "`highlander status` or any node's status page shows what is wrong, when it began, and what to do."
              runbook_url: "https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#no-majority"
      - alertname: HighlanderProblem
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: highlander, kind: node_down, severity: warning}
            exp_annotations:
              summary: "highlander has a problem: node_down at n3, n4"
              description: "`highlander status` or any node's status page shows what is wrong, when it began, and what to do."
              runbook_url: "https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-down"

  - name: "what an operator does on purpose"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_unconfigured",severity="warning"}', values: '0x10 1x50'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="skipped"}', values: '_x19 550x40'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="purged"}', values: '0x30 7x30'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="relabel"}', values: '0+100x60'}
      - {series: 'highlander_destination_backlog_bytes{job="highlander",instance="n1",destination="old"}', values: '0x60'}
      - {series: 'highlander_destination_backlog_bytes{job="highlander",instance="n1",destination="lts"}', values: '0+10x60'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="lts"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples: []

  - name: "a removed destination whose backlog fills the disk, until it is forgotten"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_unconfigured",severity="warning"}', values: '0x10 1x30 0x20'}
      - {series: 'highlander_destination_backlog_bytes{job="highlander",instance="n1",destination="old"}', values: '0x10 0+1000x30 stale'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="old"}', values: '0+100x10 1000x30 stale'}
    alert_rule_test:
      - {alertname: HighlanderProblem, eval_time: 25m, exp_alerts: []}
      - alertname: HighlanderProblem
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: highlander, kind: destination_unconfigured, severity: warning}
            exp_annotations:
              summary: "highlander has a problem: destination_unconfigured"
              description: "`highlander status` or any node's status page shows what is wrong, when it began, and what to do."
              runbook_url: "https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#destination-unconfigured"
      - {alertname: HighlanderProblem, eval_time: 45m, exp_alerts: []}

  - name: "one node is down, then all"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x20 0x20'}
      - {series: 'up{job="highlander",instance="n2"}', values: '1x10 0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HighlanderDown"}', value: 1}

  - name: "all pods of one cluster are replaced, and later gone"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",namespace="a",instance="old"}', values: '1x10 stale'}
      - {series: 'highlander_build_info{job="highlander",namespace="a",instance="old"}', values: '1x10 stale'}
      - {series: 'up{job="highlander",namespace="a",instance="new"}', values: '_x13 1x17 stale'}
      - {series: 'highlander_build_info{job="highlander",namespace="a",instance="new"}', values: '_x13 1x17 stale'}
      - {series: 'up{job="highlander",namespace="b",instance="n1"}', values: '1x300'}
      - {series: 'highlander_build_info{job="highlander",namespace="b",instance="n1"}', values: '1x300'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HighlanderAbsent",namespace="a"}', value: 1}
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 300m
        exp_samples:
          - {labels: '{alertname="HighlanderAbsent",namespace="a"}', value: 1}

  - name: "no node was ever found"
    interval: 1m
    input_series:
      - {series: 'up{job="node",instance="n1"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HighlanderAbsent"}', value: 1}

  - name: "only standbys are turned away"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="204"}', values: '0+600x60'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="503"}', values: '0+600x60'}
      - {series: 'highlander_standby_buffer_full_total{job="highlander",instance="n1"}', values: '0+600x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: "the first refused and the first dropped sample, each of which makes its series"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="lts"}', values: '0+100x60'}
      - {series: 'highlander_group_samples_rejected_total{job="highlander",instance="n1",tenant="",group="g",reason="invalid_utf8"}', values: '_x19 1x40'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="full"}', values: '_x19 550x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HighlanderSamplesDropped"}', value: 1}
          - {labels: '{alertname="HighlanderSamplesRejected"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: "what was refused and dropped before Prometheus scraped is not new"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '_x19 1x40'}
      - {series: 'highlander_group_samples_rejected_total{job="highlander",instance="n1",tenant="",group="g",reason="invalid_utf8"}', values: '_x19 1x40'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="full"}', values: '_x19 550x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: "writes are refused during a change of leader, then for long"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="204"}', values: '0+600x20 12000x30'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="503"}', values: '0x10 60x10 60+600x30'}
      - {series: 'highlander_standby_buffer_full_total{job="highlander",instance="n1"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HighlanderWritesRejected"}', value: 1}

  - name: "a node stays behind"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n1"}', values: '0+500x60'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n2"}', values: '0+500x10 5000+100x50'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HighlanderNodeBehind"}', value: 1}

  - name: "an idle cluster is not behind"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n1"}', values: '700x60'}
      - {series: 'highlander_raft_applied_index{job="highlander",instance="n2"}', values: '700x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: "a gap is one alert, until it is acknowledged"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="group_gap",severity="warning"}', values: '1x30 0x30'}
      - {series: 'highlander_gap_problems{job="highlander",instance="n1",group="prod",cause="away"}', values: '1x30 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HighlanderGap"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: []

  - name: "the link is down for four minutes and up for 30 s, again and again"
    interval: 30s
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_down",severity="warning"}', values: '1x7 0 1x7 0 1x7 0 1x7 0 1x7 0 1x7 0 1x7 0'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_behind",severity="warning"}', values: '0x7 1 0x7 1 0x7 1 0x7 1 0x7 1 0x7 1 0x7 1'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+25x62'}
      - {series: 'highlander_destination_paused{job="highlander",instance="n1",destination="lts"}', values: '0x62'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind"}', value: 1}

  - name: "a pause of an hour, and its catch-up"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_behind",severity="warning"}', values: '0x4 1x55 0x30'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x60 3000-300x10 0x20'}
      - {series: 'highlander_destination_paused{job="highlander",instance="n1",destination="lts"}', values: '1x60 0x30'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[90m]))
        eval_time: 90m
        exp_samples: []

  - name: "samples wait for a batch_send_deadline of 15 minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_destination_backlog_age_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x15 0+60x15 0+60x15 0+60x15'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[60m]))
        eval_time: 60m
        exp_samples: []

  - name: "a node is in a crash loop for an hour"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="node_down",severity="warning"}', values: '1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="HighlanderProblemRecurs"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 53m
        exp_samples:
          - {labels: '{alertname="HighlanderProblemRecurs"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []

  - name: "a source is in a crash loop for an hour"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="group_without_standby",severity="warning"}', values: '1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 1x4 0 0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="HighlanderProblemRecurs"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 53m
        exp_samples:
          - {labels: '{alertname="HighlanderProblemRecurs"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []

  - name: "a problem that lasts is one alert, which ends with it"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="node_down",severity="warning"}', values: '1x60 0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 63m
        exp_samples: []

  - name: "the nodes are restarted one after the other"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="node_down",severity="warning"}', values: '1x1 0x5 1x1 0x5 1x1 0x5 0x60'}
      - {series: 'process_start_time_seconds{job="highlander",instance="n1"}', values: '1 2x80'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[80m]))
        eval_time: 80m
        exp_samples: []

  - name: "a node crashes every three minutes, and is back between two scrapes"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'process_start_time_seconds{job="highlander",instance="n1"}', values: '1x2 2x2 3x2 4x2 5x2 6x2 7x2'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HighlanderNodeRestarts"}', value: 1}

  - name: "the majority is lost for two minutes out of three"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="no_majority",severity="critical"}', values: '1x1 0 1x1 0 1x1 0 1x1 0 1x1 0 1x1 0 1x1 0'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HighlanderCriticalProblem"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="HighlanderCriticalProblem"}', value: 1}

  - name: "the only node is down for two minutes out of three"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '0x1 1 0x1 1 0x1 1 0x1 1 0x1 1 0x1 1 0x1 1'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HighlanderDown"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="HighlanderDown"}', value: 1}

  - name: "writes are rejected for two minutes out of three"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="204"}', values: '0+200x20'}
      - {series: 'highlander_ingest_request_duration_seconds_count{job="highlander",instance="n1",code="503"}', values: '0+100x2 200+100x2 400+100x2 600+100x2 800+100x2 1000+100x2'}
      - {series: 'highlander_standby_buffer_full_total{job="highlander",instance="n1"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HighlanderWritesRejected"}', value: 1}

  - name: "an exporter explodes: twelve times the samples"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_source_current{job="highlander",instance="n1",tenant="",group="g",source="a"}', values: '1x300'}
      - {series: 'highlander_group_samples_accepted_total{job="highlander",instance="n1",tenant="",group="g"}', values: '0+6000x119 720000+72000x60'}
      - {series: 'highlander_source_newest_sample_timestamp_seconds{job="highlander",instance="n1",tenant="",group="g",source="a"}', values: '0+60x180'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[125m]))
        eval_time: 125m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 145m
        exp_samples:
          - {labels: '{alertname="HighlanderSampleRateJumped"}', value: 1}

  - name: "a source catches up on two hours, at five times its rate"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_source_current{job="highlander",instance="n1",tenant="",group="g",source="a"}', values: '1x300'}
      - {series: 'highlander_group_samples_accepted_total{job="highlander",instance="n1",tenant="",group="g"}', values: '0+6000x89 540000x119 540000+30000x29 1440000+6000x60'}
      - {series: 'highlander_source_newest_sample_timestamp_seconds{job="highlander",instance="n1",tenant="",group="g",source="a"}', values: '0+60x89 5400x119 5400+300x29 14400+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[300m]))
        eval_time: 300m
        exp_samples: []

  - name: "verify has findings and then stops finishing, and a gap is given up"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_verify_findings{job="highlander",instance="n1",destination="lts"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="verify_findings",severity="warning"}', values: '1x60'}
      - {series: 'highlander_verify_overdue{job="highlander",instance="n1",destination="lts"}', values: '0x29 1x30'}
      - {series: 'highlander_refills_given_up{job="highlander",instance="n1",destination="lts"}', values: '0x29 1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="HighlanderGapGivenUp"}', value: 1}
          - {labels: '{alertname="HighlanderVerifyFindings"}', value: 1}
          - {labels: '{alertname="HighlanderVerifyOverdue"}', value: 1}

  - name: each silent site has its own alert, which survives a restart, and ends when the site returns or is forgotten
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="site_silent",severity="warning"}', values: '1x60'}
      - {series: 'highlander_group_silent{job="highlander",instance="n1",group="returns"}', values: '1x19 stale _x9 1x9 0x20'}
      - {series: 'highlander_group_silent{job="highlander",instance="n1",group="forgotten"}', values: '1x19 stale _x9 1x9 stale'}
      - {series: 'highlander_group_silent{job="highlander",instance="n1",group="brief"}', values: '0x9 1x2 0x6 stale _x9 0x30'}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: &silent
          - {labels: '{alertname="HighlanderGroupSilent",group="forgotten"}', value: 1}
          - {labels: '{alertname="HighlanderGroupSilent",group="returns"}', value: 1}
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples: *silent
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 41m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="HighlanderGroupSilent"}', value: 2}

  - name: "a witness fills while a full node is down; not for a max_backlog_bytes, and not without a witness"
    interval: 1m
    input_series:
      - {series: 'highlander_node_witness{job="highlander",instance="n1"}', values: '0x60'}
      - {series: 'highlander_node_witness{job="highlander",instance="n3"}', values: '1x60'}
      - {series: 'highlander_storage_time_to_full_seconds{job="highlander",instance="n1"}', values: '900000x39 7210x20'}
      - {series: 'highlander_storage_time_to_full_seconds{job="highlander",instance="n3"}', values: '7200x60'}
      - {series: 'highlander_cluster_node_reachable{job="highlander",instance="n1",node="n2"}', values: '1x19 0x40'}
      - {series: 'highlander_storage_time_to_full_seconds{job="highlander-2",instance="n1"}', values: '900000x60'}
      - {series: 'highlander_storage_time_to_full_seconds{job="highlander-2",instance="n3"}', values: '7200x60'}
      - {series: 'highlander_cluster_node_reachable{job="highlander-2",instance="n1",node="n2"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 15m, alertname: HighlanderWitnessFilling}
      - eval_time: 30m
        alertname: HighlanderWitnessFilling
        exp_alerts:
          - exp_labels: {job: highlander, severity: warning}
            exp_annotations:
              summary: "a full node is down, and the witness has room for 2h 0m 0s"
              description: >-
                The witness stores the new backlog in place of that node. When it is full, writes are rejected. Start or replace the
                node, or fix the destination.
              runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#witness-filling
      - {eval_time: 50m, alertname: HighlanderWitnessFilling}

  - name: "a site's problem has its own alert, which survives an election and a restart of the centre, and ends with the problem"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_group_silent{job="highlander",instance="n1",group="east"}', values: '0x14 stale 0x3 stale _x14 0x25'}
      - {series: 'highlander_site_problem{job="highlander",instance="n1",group="east",kind="node_down",severity="warning"}', values: '1x14 stale 1x3 stale _x14 1x5 stale'}
      - {series: 'highlander_site_problem{job="highlander",instance="n1",group="ended",kind="node_down",severity="warning"}', values: '_x5 1x5 stale'}
    promql_expr_test:
      - expr: sum by (alertname, group) (count_over_time(ALERTS{alertstate="firing"}[29m30s]))
        eval_time: 39m
        exp_samples:
          - {labels: '{alertname="HighlanderSiteProblem",group="east"}', value: 30}
      - expr: count by (alertname) (ALERTS)
        eval_time: 44m
        exp_samples: []
    alert_rule_test:
      - alertname: HighlanderSiteProblem
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: highlander, group: east, kind: node_down, severity: warning}
            exp_annotations:
              summary: "site east reports a problem: node_down"
              description: "The central status page shows the site's last report. `highlander status` at the site shows the details, and what to do."
              runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-down

  - name: "the alert for an outage is still true after the backlog was delivered"
    interval: 1m
    input_series:
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x13 0x10'}
    alert_rule_test:
      - alertname: HighlanderDestinationBehind
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: highlander, destination: lts, severity: warning}
            exp_annotations:
              summary: "destination lts was up to 13m 0s behind in the last five minutes"
              description: >-
                Queries and rules at the storage do not see samples while they wait in highlander. `highlander status` shows whether
                any still wait, why, and how long the disk will last. `highlander destination history` lists the outages.
              runbook_url: https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#destination-behind

  - name: "the link is down for 15 s every nine minutes"
    interval: 15s
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_down",severity="warning"}', values: '1 0x34 1 0x34 1 0x34 1 0x34 1 0x34 1 0x34 1 0x34 1 0x34 1 0x34 1 0x34'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '15 0x34 15 0x34 15 0x34 15 0x34 15 0x34 15 0x34 15 0x34 15 0x34 15 0x34 15 0x34'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[89m]))
        eval_time: 89m
        exp_samples: []

  - name: "one long outage is one alert"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_down",severity="warning"}', values: '0 1x119 0x30'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_behind",severity="warning"}', values: '0x120 1x3 0x26'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x120 6000-1500x4 0x25'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 124m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 131m
        exp_samples: []
      - expr: count(count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[150m])))
        eval_time: 150m
        exp_samples: [{labels: "{}", value: 1}]

  - name: "the storage refuses the password from minute 10, and the link fails in minute 20"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_blocked",severity="warning"}', values: '0x10 1x8 0 1x39 0x20'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_down",severity="warning"}', values: '0x19 1 0x60'}
      - {series: 'highlander_destination_blocked{job="highlander",instance="n1",destination="lts"}', values: '0x10 1x8 0 1x39 0x20'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0x10 60+60x49 0x20'}
    promql_expr_test:
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem",kind="destination_blocked",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem",kind="destination_blocked",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem",kind="destination_blocked",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem",kind="destination_blocked",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 62m
        exp_samples: []
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 66m
        exp_samples: []
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []

  - name: "a proxy refuses writes for a moment"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_blocked",severity="warning"}', values: '0x10 1 0x50'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[60m]))
        eval_time: 60m
        exp_samples: []

  - name: "in an outage, the disk will be full, and later the backlog will be too old"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_down",severity="warning"}', values: '1x240'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x240'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="disk_short",severity="critical"}', values: '0x59 1x180'}
      - {series: 'highlander_destination_time_to_too_old_seconds{job="highlander",instance="n1",destination="lts",limit="out_of_order_time_window"}', values: '14400-60x240'}
    promql_expr_test:
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 63m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
          - {labels: '{alertname="HighlanderCriticalProblem",kind="disk_short",severity="critical"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 180m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
          - {labels: '{alertname="HighlanderCriticalProblem",kind="disk_short",severity="critical"}', value: 1}
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 184m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}
          - {labels: '{alertname="HighlanderCriticalProblem",kind="disk_short",severity="critical"}', value: 1}
          - {labels: '{alertname="HighlanderCriticalProblem",kind="samples_too_old",severity="critical"}', value: 1}

  - name: "a window of one hour is not at risk in an outage of 20 minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x20 0x20'}
      - {series: 'highlander_destination_time_to_too_old_seconds{job="highlander",instance="n1",destination="lts",limit="out_of_order_time_window"}', values: '3600-60x20 3600x20'}
    promql_expr_test:
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind",severity="warning"}', value: 1}

  - name: "a destination with earlier drops is renamed, and later drops samples again"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x90'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="old"}', values: '0+100x29 stale'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="old",reason="full"}', values: '550x29 stale'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="new"}', values: '_x30 3000+100x60'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="new",reason="full"}', values: '_x30 550x29 600x30'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[59m]))
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname, kind, severity) (ALERTS{alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="HighlanderSamplesDropped",severity="warning"}', value: 1}

  - name: "a new destination drops samples before its first scrape"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x90'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="old"}', values: '0+100x90'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="new"}', values: '_x30 0+100x60'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="new",reason="too_old"}', values: '_x30 50x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="HighlanderSamplesDropped"}', value: 1}

  - name: "a password is corrected after 30 minutes, and the backlog drains in three"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_blocked",severity="warning"}', values: '1x29 0x30'}
      - {series: 'highlander_destination_blocked{job="highlander",instance="n1",destination="lts"}', values: '1x29 0x30'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x30 1300 700 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[50m]))
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="HighlanderProblem"}', value: 1}

  - name: "the storage is down after a short pause"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x60'}
      - {series: 'highlander_destination_paused{job="highlander",instance="n1",destination="lts"}', values: '1x1 0x58'}
      - {series: 'highlander_destination_failing{job="highlander",instance="n1",destination="lts"}', values: '0x1 1x58'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind"}', value: 1}

  - name: "a gateway refuses writes for moments, and the storage is down in between"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x300'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0+60x60'}
      - {series: 'highlander_destination_blocked{job="highlander",instance="n1",destination="lts"}', values: '1 0 0 1 0 0 1 0 0 1 0 0 1 0 0'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="HighlanderDestinationBehind"}', value: 1}

  - name: "the counters and the lag of a node jump when it joins, and when it restarts"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x600'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x90'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n1",destination="lts"}', values: '9000+100x90'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n1",destination="lts",reason="full"}', values: '550x90'}
      - {series: 'highlander_group_samples_rejected_total{job="highlander",instance="n1",tenant="",group="g",reason="invalid_utf8"}', values: '40x90'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n1",destination="lts"}', values: '0x90'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n4"}', values: '_x20 0x70'}
      - {series: 'highlander_destination_samples_delivered_total{job="highlander",instance="n4",destination="lts"}', values: '_x20 10 11100+100x69'}
      - {series: 'highlander_destination_samples_dropped_total{job="highlander",instance="n4",destination="lts",reason="full"}', values: '_x20 10 550x28 500 550x39'}
      - {series: 'highlander_group_samples_rejected_total{job="highlander",instance="n4",tenant="",group="g",reason="invalid_utf8"}', values: '_x20 1 40x28 30 40x39'}
      - {series: 'highlander_destination_lag_seconds{job="highlander",instance="n4",destination="lts"}', values: '_x20 9000 0x69'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[90m]))
        eval_time: 90m
        exp_samples: []
