// Package sim runs the real ingest, fsm, egress and reload of destinations between simulated Prometheus servers and storages, on a virtual clock,
// and checks at the storage that the result is true. A seed chooses the world and its faults. An even seed gives an
// ordinary world, with no fault or one. In the others, a phase of random faults is followed by one that lasts, while
// everything else must make progress. That fault ends too, and then the storage must have every sample.
//
//	sim_test.go        the entry: seeds, the story of a failure
//	scenarios_test.go  named situations, in the words of script_test.go; timing_test.go has those that need certain moments
//	draw_test.go       draws a world from a seed
//	draw_traits_test.go draws its histograms, proxies and destinations, from a second random stream
//	world_test.go      builds a world, and runs it
//	faults_test.go     the faults that heal; lasting_test.go has those that last
//	unlike_test.go     pairs whose servers differ, as during a rollout
//	gaps_test.go       situations that leave a gap, or must not; late_test.go has a standby that closes one
//	target_test.go     targets, which know their true values
//	kubernetes_test.go the defaults of kube-prometheus and its Helm chart; cadvisor_test.go has the containers
//	server_test.go     a Prometheus server: its clock and its own database, with Prometheus' rules engine
//	scrape_test.go     a model of its scrape loop
//	queue_test.go      a model of its remote-write queue
//	senders_test.go    senders like the OpenTelemetry Collector, scrapes of 1 s, small requests and stalls
//	paths_test.go      servers that write to every node
//	cluster_test.go    nodes with clocks of their own, and a log in memory that stands for Raft
//	machine_test.go    a source that dies with the leader
//	histograms_test.go a histogram as classic series, with custom buckets, or both
//	destinations_test.go the entries of remote_write; changes_test.go has the operator who changes them
//	routes_test.go     says to which accounts a sample belongs; ledger_test.go records what each has got
//	link_test.go       the link to the storages
//	storage_test.go    the faults of a storage; package store has the storage itself
//	alarms_test.go     records what the status would report
//	outcome_test.go    finds out which server has sent each stored sample
//	check_*_test.go    the checks: true, complete, never worse, healthy, switchovers, live, counted, accounts, quantiles
//	excuses_test.go    all that the checks let pass; test/README.md has the same names
//	known_test.go      the faults of the product that are known and not fixed yet; known_accounts_test.go has more
//	budget_test.go     counts the worlds that need each excuse, and bounds them
//	findings_test.go   the output for `make sim-compare`
//	controls_test.go   plants violations that the checks must find
//	recording_test.go  compares the two models with a real Prometheus
//
// Prometheus' own scrape loop and queue do not run here. The loop takes its offsets from a DNS look-up of the host name,
// so a seed would not fix the scenario. The queue follows a log on disk, dials TCP, and holds a mutex while it waits,
// which stops a virtual clock.
package sim
