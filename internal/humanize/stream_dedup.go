package humanize

// StreamDedup describes a destination that runs with a flag such as -streamAggr.dedupInterval=30s, and the remedy.
func StreamDedup(destination, flag string) (problem, action string) {
	return destination + " runs with " + flag + ", so it confirms a backlog but discards most of its samples",
		"Remove that flag from VictoriaMetrics or vmagent. To deduplicate there, use -dedup.minScrapeInterval in VictoriaMetrics."
}
