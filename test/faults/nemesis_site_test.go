package faults

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// site is everything that a seed decides before the first fault. Its hops are the clusters between the sources and the
// storage: the site's own one, and possibly a central highlander.
type site struct {
	profile    profile
	protocol   int // of the sources
	histograms int // how many of their series have custom buckets
	bothForms  bool
	hops       []hop
	dialect    harness.Dialect
	hasTeam    bool // the last hop sends the series with odd numbers to a tenant of their own
	outage     outage
	membership membership
}

// hop is a cluster, and the options of its destination.
type hop struct {
	nodes       int
	hasWitness  bool
	protocol    int
	compression string
	converts    bool // convert_nhcb_to_classic
	noNative    bool // send_native_histograms: false
	newestFirst bool
	repeats     string // accepts_repeats
	queue       queue
}

// queue has the keys of queue_config that a reload changes. Zero is the default.
type queue struct {
	deadlineSeconds, samplesPerSend, shards int
}

// outage is a fault that outlasts the others, so that a backlog is regrouped or overtaken.
type outage string

const (
	noOutage      outage = "none"
	uplinkOutage  outage = "uplink"
	storageOutage outage = "storage"
	// outageTime exceeds the age from which newest_first overtakes a backlog. A thin uplink follows.
	outageTime = 35 * time.Second
)

// membership is the change of members that every round has, in addition to those among the random faults.
type membership struct {
	atCentre  bool
	isReplace bool    // the node returns with an empty disk, instead of leaving and joining again
	after     float64 // share of the round
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// drawSite returns the site of a seed. Consecutive seeds go through all profiles.
func drawSite(seed uint64) site {
	r := rand.New(rand.NewPCG(seed, 0x517e))
	s := site{
		profile:    profiles[seed%uint64(len(profiles))],
		protocol:   oneOf(r, 1, 2),
		histograms: oneOf(r, 0, 4, 4, 4),
		hops:       []hop{drawHop(r)},
		dialect:    oneOf(r, harness.BothProtocols, harness.BothProtocols, harness.OnlyV1, harness.Victoria, harness.HiddenVictoria),
		hasTeam:    r.IntN(3) == 0,
		outage:     oneOf(r, noOutage, noOutage, noOutage, uplinkOutage, storageOutage),
		membership: membership{isReplace: r.IntN(3) == 0, after: float64(r.IntN(8)) / 10},
	}
	// A switchover can end the two forms at different scrapes, and the storage records them as the same series.
	s.bothForms = r.IntN(2) == 0 && s.histograms > 0 && !s.profile.switchovers
	s.hops[0].nodes = 3
	s.hops[0].hasWitness = s.profile.witness || s.hops[0].hasWitness && !s.profile.oneLoss && !s.profile.degrades
	if r.IntN(2) == 0 {
		s.hops[0].compression = oneOf(r, "compact", "compact", "compact", "zstd", "auto")
		s.hops = append(s.hops, drawHop(r))
		s.membership.atCentre = r.IntN(2) == 0 && s.hops[1].nodes > 1
	}
	if s.dialect == harness.BothProtocols && s.lastHop().compression == "zstd" {
		s.lastHop().compression = "auto"
	}
	if s.profile.degrades { // its operator waits for delivery after each fault
		s.outage = noOutage
	}
	s.followHistograms(func(h *hop) { h.noNative = false })
	return s
}

func drawHop(r *rand.Rand) hop {
	h := hop{
		nodes:       oneOf(r, 1, 3, 3),
		protocol:    oneOf(r, 1, 1, 2),
		compression: oneOf(r, "auto", "auto", "snappy", "zstd", "zstd"),
		converts:    r.IntN(5) == 0,
		noNative:    r.IntN(6) == 0,
		newestFirst: r.IntN(4) == 0,
		repeats:     oneOf(r, "auto", "auto", "true", "false"),
		queue:       drawQueue(r),
	}
	h.hasWitness = r.IntN(2) == 0 && h.nodes == 3
	if h.newestFirst {
		h.repeats = "auto"
	}
	return h
}

func drawQueue(r *rand.Rand) queue {
	return queue{deadlineSeconds: oneOf(r, 0, 0, 0, 2, 5), samplesPerSend: oneOf(r, 0, 0, 500), shards: oneOf(r, 0, 0, 2)}
}

func (s site) lastHop() *hop { return &s.hops[len(s.hops)-1] }

func (s site) hasCentre() bool { return len(s.hops) > 1 }

// followHistograms reports whether histograms reach the storage in their native form, by the table in docs/storages.md.
// It calls drops for each hop that is configured to drop them.
func (s site) followHistograms(drops func(*hop)) (isNative bool) {
	isNative = true
	in := s.protocol
	for i := range s.hops {
		h, isLast := &s.hops[i], i == len(s.hops)-1
		out := min(in, h.protocol)
		if isLast && s.dialect != harness.BothProtocols {
			out = 1
		}
		if isNative && h.noNative && !h.converts && out == 2 {
			drops(h)
		}
		if h.converts || h.noNative || out < in || isLast && s.dialect.IsVictoria() {
			isNative = false
		}
		in = out
	}
	return isNative
}

func (s site) String() string {
	lines := []string{
		fmt.Sprintf("profile %q, lasting outage: %s, change of members: %+v", s.profile.name, s.outage, s.membership),
		fmt.Sprintf("sources: protocol %d, %d histograms, both forms: %t", s.protocol, s.histograms, s.bothForms),
	}
	for i, h := range s.hops {
		lines = append(lines, fmt.Sprintf("%s: %+v", []string{"site", "centre"}[i], h))
	}
	return strings.Join(append(lines, fmt.Sprintf("storage: %v, a team's tenant: %t", s.dialect, s.hasTeam)), "\n")
}

// The destination and tenant of the team, and the tenant of all other series.
const team, otherTeams = "team", "others"

// destinations returns remote_write for hop i. It applies the hop's options to a destination with a name and a URL.
func (s site) destinations(i int, d harness.Map) []harness.Map {
	h, isLast := s.hops[i], i == len(s.hops)-1
	d["compression"], d["convert_nhcb_to_classic"], d["send_native_histograms"] = h.compression, h.converts, !h.noNative
	if h.protocol == 2 {
		d["protobuf_message"] = "io.prometheus.write.v2.Request"
	}
	if h.repeats != "auto" {
		d["accepts_repeats"] = h.repeats == "true"
	}
	d["newest_first"] = h.newestFirst
	if h.newestFirst && (!isLast || s.dialect != harness.Victoria) {
		d["out_of_order_time_window"] = "12h"
	}
	h.queue.addTo(d["queue_config"].(harness.Map))
	if !isLast || !s.hasTeam {
		return []harness.Map{d}
	}
	forTenant := func(name, tenant, action string) harness.Map {
		part := maps.Clone(d)
		part["name"], part["headers"] = name, harness.Map{"X-Scope-OrgID": tenant}
		part["write_relabel_configs"] = []harness.Map{{"source_labels": []string{"series"}, "regex": ".*[13579]", "action": action}}
		return part
	}
	return []harness.Map{forTenant(d["name"].(string), otherTeams, "drop"), forTenant(team, team, "keep")}
}

func (q queue) addTo(config harness.Map) {
	config["batch_send_deadline"] = fmt.Sprint(q.deadlineSeconds, "s")
	if q.samplesPerSend > 0 {
		config["max_samples_per_send"] = q.samplesPerSend
	}
	if q.shards > 0 {
		config["max_shards"] = q.shards
	}
}

// mayReorder reports whether new samples may overtake a backlog on the way to the storage.
func (s site) mayReorder() bool {
	return slices.ContainsFunc(s.hops, func(h hop) bool { return h.newestFirst })
}

// A change of drawSite turns the fixed seeds into other sites. Choose new seeds then.
func TestFixedSitesHaveTheMainFeatures(t *testing.T) {
	for feature, has := range map[string]func(site) bool{
		"a witness with a backlog": func(s site) bool { return s.profile.witness },
		"three full nodes":         func(s site) bool { return s.profile.oneLoss && !s.hops[0].hasWitness },
		"the compact encoding":     func(s site) bool { return s.hops[0].compression == "compact" && s.protocol == 1 },
		"a central node leaves":    func(s site) bool { return s.membership.atCentre && !s.membership.isReplace },
		"a lasting outage":         func(s site) bool { return s.outage != noOutage },
		"a team":                   func(s site) bool { return s.hasTeam },
		"convert_nhcb_to_classic":  func(s site) bool { return s.histograms > 0 && s.hops[0].converts },
		"custom buckets for a hidden VictoriaMetrics": func(s site) bool {
			sendsNative := s.protocol == 1 && s.histograms > 0 && !s.hops[0].converts && !s.hops[0].noNative
			return sendsNative && !s.hasCentre() && s.dialect == harness.HiddenVictoria
		},
	} {
		if !slices.ContainsFunc(fixedSeeds, func(seed uint64) bool { return has(drawSite(seed)) }) {
			t.Errorf("no site of the seeds %v has this feature: %s", fixedSeeds, feature)
		}
	}
}
