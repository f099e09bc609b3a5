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
              description: "`highlander status`, or the page of any node, says what it is about, since when, and what to do."
              runbook_url: "https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#no-majority"
      - alertname: HighlanderProblem
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: highlander, kind: node_down, severity: warning}
            exp_annotations:
              summary: "highlander has a problem: node_down"
              description: "`highlander status`, or the page of any node, says what it is about, since when, and what to do."
              runbook_url: "https://github.com/highlander-io/highlander/blob/main/docs/runbook.md#node-down"

  - name: "what an operator does on purpose"
    interval: 1m
    input_series:
      - {series: 'up{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_raft_leader{job="highlander",instance="n1"}', values: '1x60'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="destination_unconfigured",severity="warning"}', values: '0x10 1x50'}
      - {series: 'highlander_problem{job="highlander",instance="n1",kind="feature_level_held",severity="warning"}', values: '1x60'}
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
              description: "`highlander status`, or the page of any node, says what it is about, since when, and what to do."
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
