// Package situations has one table of holes for the three packages that decide whether a standby's sample is stored:
// fill on the live path, late for a gap, and compare for `verify` and `refill`. Each runs the table in its own tests.
//
// Both servers scrape every 15 s, the standby 3 s after the current source, which has missed four scrapes.
package situations

// Situation is what two servers have, and what becomes of the standby's samples in the hole.
type Situation struct {
	Name string
	// Prepare adds to a healthy site, and returns the series of the standby whose samples are counted.
	Prepare func(*Site) *Series
	Taken   Taken
	Reason  string // why the three differ, if they do
}

// Taken says how many of the four samples each package stores.
type Taken struct{ Fill, Late, Compare int }

// All is the table.
var All = []Situation{
	{
		Name:    "a counter of a target that both scrape",
		Prepare: func(s *Site) *Series { return s.both(app, "work_total", rising(0), rising(0)) },
		Taken:   Taken{4, 4, 4},
	},
	{
		Name:    "a gauge that has a spike in the hole",
		Prepare: func(s *Site) *Series { return s.both(app, "load", constant(1), inHole(1, 9, 9, 9, 9)) },
		Taken:   Taken{4, 4, 4},
	},
	{
		Name:    "an alert",
		Prepare: func(s *Site) *Series { return s.both(rules, "ALERTS", constant(1), constant(1)) },
	},
	{
		Name:    "a rule without a colon in its name, which is 100 at both edges and 0 at the standby",
		Prepare: func(s *Site) *Series { return s.both(rules, "availability", constant(100), inHole(100, 0, 0, 0, 0)) },
	},
	{
		Name: "the standby has lost the shard with the other bucket",
		Prepare: func(s *Site) *Series {
			s.both(app.with("le", "+Inf"), "h_bucket", rising(0), rising(0)).remove(From, To)
			return s.both(app.with("le", "1"), "h_bucket", rising(0), rising(0))
		},
		Taken: Taken{0, 0, 0},
	},
	{
		Name: "buckets that a rule has made, of which only one lies between its neighbours",
		Prepare: func(s *Site) *Series {
			s.both(rules.with("le", "+Inf"), "job:h_bucket:rate5m", constant(9), inHole(9, 20, 20, 20, 20))
			return s.both(rules.with("le", "1"), "job:h_bucket:rate5m", constant(5), constant(5))
		},
	},
	{
		Name: "buckets that a rule has made, and only their label says so",
		Prepare: func(s *Site) *Series {
			return s.both(rules.with("le", "1"), "job:latency:rate5m", constant(5), constant(5))
		},
	},
	{
		Name: "a target that is scraped in the same millisecond as a self-scrape",
		Prepare: func(s *Site) *Series {
			self := target("prometheus", "localhost:9090", app.offset)
			s.scrape(self)
			s.both(self, "appended_total", rising(0), rising(-2000))
			return s.both(app, "work_total", rising(0), rising(0))
		},
		Taken: Taken{4, 4, 4},
	},
	{
		Name:    "a self-scrape without a duration, whose counter is 2,000 lower",
		Prepare: func(s *Site) *Series { return s.scrapeSelfWithoutDuration(-2000) },
	},
	{
		Name:    "a self-scrape without a duration, whose counter is 2,000 higher",
		Prepare: func(s *Site) *Series { return s.scrapeSelfWithoutDuration(2000) },
	},
	{
		Name: "a rule of an unrelated server that has the same instance under another job",
		Prepare: func(s *Site) *Series {
			s.Standby = nil
			probe := target("blackbox", "app:80", 500)
			s.addToStandby(probe, "up", constant(1))
			s.addToStandby(probe, "probe_success", constant(1))
			return s.addToStandby(rules, "job:probe_success:avg", constant(1))
		},
		Taken:  Taken{4, 0, 4},
		Reason: leftToFill,
	},
	{
		Name: "a pod that ends within the gap",
		Prepare: func(s *Site) *Series {
			pod := target("pods", "pod:80", 500)
			counted := s.both(pod, "work_total", rising(0), rising(0))
			s.scrape(pod)
			s.end(pod, To)
			return counted
		},
		Taken:  Taken{4, 0, 4},
		Reason: leftToFill,
	},
	{
		Name: "a target's only counter is a sum, and the first fill would fall",
		Prepare: func(s *Site) *Series {
			sum := s.both(app, "x_sum", rising(0), rising(0))
			for i := range sum.Samples {
				if sum.Samples[i].Timestamp < From+2*Interval {
					sum.Samples[i].Value -= 20
				}
			}
			return sum
		},
		Taken: Taken{3, 3, 3},
	},
	{
		Name:    "a target's only counter is a sum, which is always 20 s behind at the standby",
		Prepare: func(s *Site) *Series { return s.both(app, "x_sum", rising(0), rising(-20)) },
		Taken:   Taken{3, 0, 3},
		Reason: "the log may have lost the value before a gap, so late also compares the servers after it, and distrusts " +
			"a counter that is a round behind there",
	},
	{
		Name:    "a constant rule",
		Prepare: func(s *Site) *Series { return s.both(rules, "job:limit:max", constant(7), constant(7)) },
		Taken:   Taken{1, 4, 0},
		Reason: "a result must lie between two of the current source. late has both edges; fill keeps one value for each " +
			"series, which the first fill replaces. compare can read the current server too, and takes rules from it alone",
	},
	{
		Name: "the standby's up is 1, 0, 0, 0",
		Prepare: func(s *Site) *Series {
			return s.both(target("db", "db:5432", 500), "up", constant(1), inHole(1, 1, 0, 0, 0))
		},
		Taken: Taken{3, 4, 0},
		Reason: "for fill and late the standby is the only record of the outage, and fill leaves out the failure that is " +
			"within an interval of the current source's good scrape. compare can read the current server too, and " +
			"takes a failure, and the scrape just before one, from it alone",
	},
}

const leftToFill = "the log has no later sample of the series, so fill stores these in order; late must not repeat them"
