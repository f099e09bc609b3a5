package docs

// This file has the data of values_test.go: a known load, and what each panel and each alert must make of it.

// knownLoad is what Prometheus scrapes, once a minute, from our cluster of three nodes, where everything goes wrong at once, and
// from a healthy neighbour with more traffic. "5" is a constant, "5+60" grows by 60 a minute, and "late 5" first appears two
// minutes before the queries. "a | b | c" gives each node its own value, and "" means that there is no such series.
var knownLoad = []struct{ series, ours, neighbour string }{
	{`highlander_build_info{version="1.3.0"}`, "1", "1"},
	{`highlander_problem{kind="disk_short",severity="critical"}`, "1", "0"},
	{`highlander_problem{kind="source_silent",severity="warning"}`, "2", "0"},
	{`highlander_problem{kind="destination_blocked",severity="warning"}`, "1", "0"},
	{`highlander_problem{kind="node_down",severity="warning"}`, "0", "0"},
	{`highlander_problem{kind="destination_unconfigured",severity="warning"}`, "1", "1"},
	{`highlander_group_silent{tenant="a",group="g"}`, "1", ""},
	{`highlander_site_problem{tenant="a",group="g",kind="node_down",severity="warning"}`, "2", ""},
	{`highlander_site_report_timestamp_seconds{tenant="a",group="g"}`, "1500", "0+60"},
	{`highlander_site_nodes{tenant="a",group="g"}`, "5", "9"},
	{`highlander_site_nodes{tenant="b",group="g"}`, "1", ""},
	{`highlander_site_nodes_up{tenant="a",group="g"}`, "3", "9"},
	{`highlander_site_backlog_seconds{tenant="a",group="g"}`, "660", "9000"},
	{`highlander_site_time_to_full_seconds{tenant="a",group="g"}`, "7000", "9000"},
	{`highlander_site_outage_covered_seconds{tenant="a",group="g"}`, "7300", "9000"},
	{`highlander_gap_problems{tenant="a",group="g",cause="away"}`, "2", ""},
	{`highlander_refills_given_up{destination="lts"}`, "3", ""},
	{`highlander_verify_findings{destination="lts"}`, "4", ""},
	{`highlander_verify_findings{destination="old"}`, "0", ""},
	{`highlander_verify_overdue{destination="lts"}`, "0", ""},
	{`highlander_verify_overdue{destination="old"}`, "1", ""},

	{`highlander_group_samples_accepted_total{tenant="a",group="g"}`, "0+12000", "0+900000"},
	{`highlander_group_samples_accepted_total{tenant="b",group="g"}`, "0+3600", ""},
	{`highlander_group_samples_rejected_total{tenant="a",group="g",reason="missing_name"}`, "0+120", "9"},
	{`highlander_group_samples_rejected_total{tenant="a",group="g",reason="invalid_utf8"}`, "late 60", ""},
	{`highlander_group_switchovers_total{tenant="a",group="g",reason="silent"}`, "0+1", "0+9"},
	{`highlander_group_switchovers_total{tenant="a",group="g",reason="promoted"}`, "late 1", ""},
	{`highlander_source_current{tenant="a",group="g",source="p0"}`, "1", "0"},
	{`highlander_source_current{tenant="a",group="g",source="p1"}`, "0", "1"},
	{`highlander_source_current{tenant="b",group="g",source="p0"}`, "1", ""},
	{`highlander_source_newest_sample_timestamp_seconds{tenant="a",group="g",source="p0"}`, "-15+60", "0+60"},
	{`highlander_source_newest_sample_timestamp_seconds{tenant="a",group="g",source="p1"}`, "0", "0+60"},

	{`highlander_destination_backlog_bytes{destination="old"}`, "0+100", "0"},
	{`highlander_destination_lag_seconds{destination="old"}`, "900", "900"},
	{`highlander_destination_paused{destination="old"}`, "0", "1"},
	{`highlander_destination_failing{destination="old"}`, "1", "0"},
	{`highlander_destination_blocked{destination="old"}`, "0", "0"},
	{`highlander_destination_time_to_too_old_seconds{destination="lts",limit="sample_age_limit"}`, "5000", "90"},
	{`highlander_egress_sent_bytes_total{destination="lts"}`, "0+6000 | 70 | 0", "0+90000"},
	{`highlander_gaps{state="open"}`, "2", "9"},
	{`highlander_gaps{state="closed"}`, "7", "9"},
	{`highlander_destination_samples_delivered_total{destination="lts"}`, "0+15000", "0+900000"},
	{`highlander_destination_samples_dropped_total{destination="lts",reason="too_old"}`, "0+600", "9"},
	{`highlander_destination_samples_dropped_total{destination="lts",reason="full"}`, "late 480", ""},
	{`highlander_destination_dead_letter_samples{destination="lts"}`, "30", "90"},

	{`highlander_ingest_request_duration_seconds_count{code="204"}`, "0+120", "0+90000"},
	{`highlander_ingest_request_duration_seconds_count{code="503"}`, "0+60", "0"},
	{`highlander_standby_buffer_full_total{}`, "0+60 | 0 | 0", "0"},
	{`highlander_wal_fsync_duration_seconds_bucket{le="0.1"}`, "0+60 | 0+60 | 0", "0"},
	{`highlander_wal_fsync_duration_seconds_bucket{le="1"}`, "0+60", "0+900"},
	{`highlander_wal_fsync_duration_seconds_bucket{le="+Inf"}`, "0+60", "0+900"},

	{`highlander_cluster_failures_tolerated{}`, "1", "2"},
	{`highlander_cluster_node_reachable{node="n2"}`, "0", "1"},
	{`process_start_time_seconds{}`, "1 | 1 | 1+60", "1"},
	{`highlander_raft_leader{}`, "1 | 0 | 0", "0 | 1 | 0"},
	{`highlander_raft_applied_index{}`, "0+100 | 0+100 | 50", "0+9000"},
	{`highlander_storage_time_to_full_seconds{}`, "7200 | 3600 | 9000", "90"},
	{`highlander_storage_outage_covered_seconds{}`, "80000 | 70000 | 60000", "90"},
	{`highlander_storage_max_bytes{}`, "8000 | 8000 | 7000", "900"},
	{`highlander_storage_free_bytes{}`, "31 | 32 | 33", "9"},
	{`highlander_wal_bytes{}`, "11 | 12 | 13", "90"},
	{`process_resident_memory_bytes{}`, "41 | 42 | 43", "90"},
}

// panelValues has the result of each query of each panel for our cluster, with a $__rate_interval of four minutes.
var panelValues = map[string][]result{
	"Link":                      {{``: 2}},
	"Behind by":                 {{``: 900}},
	"Disk lasts":                {{``: 60000}},
	"Backlog too old in":        {{``: 5000}},
	"Open gaps":                 {{``: 2}},
	"Not verified for":          {{``: -2}},
	"Problems":                  {{``: 5}},
	"Nodes that may still fail": {{``: 1}},
	"Problems over time": {{
		`kind="disk_short"`: 1, `kind="source_silent"`: 1, `kind="destination_unconfigured"`: 1, `kind="destination_blocked"`: 1,
	}},

	"Link over time":             {{`destination="old"`: 2}},
	"Behind over time":           {{`destination="old"`: 900}},
	"Bytes on the link":          {{`destination="lts"`: 100}},
	"Samples delivered":          {{`destination="lts"`: 250}},
	"Samples dropped, by reason": {{`destination="lts",reason="too_old"`: 10, `destination="lts",reason="full"`: 2}},
	"Dead letters, in samples":   {{`destination="lts"`: 30}},

	"Current source": {{
		`tenant="a",group="g",source="p0"`: 1, `tenant="a",group="g",source="p1"`: 0, `tenant="b",group="g",source="p0"`: 1,
	}},
	"Samples accepted, by group":  {{`tenant="a",group="g"`: 200, `tenant="b",group="g"`: 60}},
	"Switchovers, by reason":      {{`group="g",reason="silent"`: 4, `group="g",reason="promoted"`: 1}},
	"Samples rejected, by reason": {{`group="g",reason="missing_name"`: 2, `group="g",reason="invalid_utf8"`: 0.25}},
	"Age of the newest sample":    {{`tenant="a",group="g",source="p0"`: 15}},

	"Sites": {
		{`tenant="a",group="g"`: 2, `tenant="b",group="g"`: 0}, {`tenant="a",group="g"`: 1}, {`tenant="a",group="g"`: 300},
		{`tenant="a",group="g"`: 5, `tenant="b",group="g"`: 1}, {`tenant="a",group="g"`: 3}, {`tenant="a",group="g"`: 660},
		{`tenant="a",group="g"`: 7000}, {`tenant="a",group="g"`: 7300},
	},
	"Problems of sites": {{`tenant="a",group="g",kind="node_down"`: 1}},

	"Writes, by status":      {{`code="204"`: 6, `code="503"`: 3}},
	"Log fsync latency, p99": {byNode(0.099, 0.099, 0.991)},

	"Reachable nodes": {{`node="n2"`: 0}},
	"Leader":          {byNode(1, 0, 0)},
	"Log on disk":     {byNode(11, 12, 13), {``: 7000}, nil},
	"Free disk space": {byNode(31, 32, 33)},
	"Memory":          {byNode(41, 42, 43)},
}

// panelValuesWithWitness has the results that differ if n2 is a witness.
var panelValuesWithWitness = map[string][]result{
	"Disk lasts":  {{``: 9000}},
	"Leader":      {byNode(1, 0, 2)},
	"Log on disk": {byNode(11, 12, 13), {``: 8000}, {``: 7000}},
}

// alertValues has the result of each alert's expression in one phase. Each series must also have the labels of our cluster, and
// none may be the neighbour's. A rule for one kind has that kind after its name.
var alertValues = map[string]struct {
	phase  string
	result result
}{
	"HighlanderCriticalProblem": {whileRunning, result{`kind="disk_short",severity="critical"`: 1}},
	"HighlanderProblem": {whileRunning, result{
		`kind="source_silent",severity="warning"`: 2, `kind="destination_unconfigured",severity="warning"`: 1,
	}},
	"HighlanderProblem destination_blocked": {whileRunning, result{`kind="destination_blocked",severity="warning"`: 1}},

	"HighlanderGroupSilent":    {whileRunning, result{`tenant="a",group="g"`: 1}},
	"HighlanderSiteProblem":    {whileRunning, result{`tenant="a",group="g",kind="node_down",severity="warning"`: 2}},
	"HighlanderGap":            {whileRunning, result{`tenant="a",group="g",cause="away"`: 2}},
	"HighlanderGapGivenUp":     {whileRunning, result{`destination="lts"`: 3}},
	"HighlanderVerifyFindings": {whileRunning, result{`destination="lts"`: 4}},
	"HighlanderVerifyOverdue":  {whileRunning, result{`destination="old"`: 1}},
	"HighlanderDown":           {whileDown, result{``: 0}},
	"HighlanderAbsent":         {whileAbsent, result{``: 1}},
	"HighlanderWritesRejected": {whileRunning, result{``: 2}},
	"HighlanderSamplesRejected": {whileRunning, result{
		`tenant="a",group="g",reason="missing_name"`: 1800, `tenant="a",group="g",reason="invalid_utf8"`: 60,
	}},
	"HighlanderSamplesDropped": {whileRunning, result{
		`destination="lts",reason="too_old"`: 9000, `destination="lts",reason="full"`: 480,
	}},
	"HighlanderProblemRecurs":     {whileRunning, result{`kind="disk_short"`: 1, `kind="source_silent"`: 2, `kind="destination_blocked"`: 1}},
	"HighlanderDestinationBehind": {whileRunning, result{`destination="old"`: 900}},
	"HighlanderSampleRateJumped":  {whileRunning, result{`tenant="a",group="exploding"`: 1000}},
	"HighlanderWitnessFilling":    {whileRunning, result{``: 3600}},
	"HighlanderNodeRestarts":      {whileRunning, result{`instance="n2"`: 30}},
	"HighlanderNodeBehind":        {whileRunning, result{`instance="n2"`: 50}},
}
