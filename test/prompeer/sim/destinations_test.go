package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/test/prompeer/store"
)

// This file has the entries of remote_write. The first is always lts, which gets every sample and never changes, so that
// the checks of the sources have a storage to read. The others write to a second storage, and an operator changes them.

const (
	mainHost = "storage.example"
	// The second storage has two names.
	teamsHost, aliasHost = "teams.example", "alias.example"

	addedLabel = "env"
)

// teams is a set of teams. The label `instance` tells to which one a series belongs.
type teams uint8

const (
	shop teams = 1 << iota
	search
)

var (
	allTeams    = []teams{shop, search}
	instancesOf = map[teams][]string{shop: {"t0", "node", "localhost:9100"}, search: {"t1", "api"}}
)

func (t teams) regex() string {
	instances := []string{"nobody"}
	for _, team := range allTeams {
		if t&team != 0 {
			instances = append(instances, instancesOf[team]...)
		}
	}
	return strings.Join(instances, "|")
}

func (t teams) has(s *series) bool {
	instance := s.labels.Get(model.InstanceLabel)
	return slices.ContainsFunc(allTeams, func(team teams) bool { return t&team != 0 && slices.Contains(instancesOf[team], instance) })
}

// entry is an entry of remote_write.
type entry struct {
	id   int // it stays when the entry is renamed; lts has 0
	name string

	host, path string
	user       string
	tenant     string // "": that of each source

	isOfTeams  bool // it keeps only the series of teams; otherwise it drops these
	teams      teams
	dropsGauge bool
	label      string // the value of addedLabel

	options
}

// options are the keys of an entry that do not say where a sample belongs.
type options struct {
	isV2            bool
	isNewestFirst   bool
	withoutNative   bool // send_native_histograms: false
	convertsBuckets bool // convert_nhcb_to_classic
	samplesPerSend  int
	timeout         time.Duration
	ageLimit        time.Duration
	deadline        time.Duration // batch_send_deadline
	claimedWindow   time.Duration // out_of_order_time_window, which the storage may not have
}

// keeps is the simulator's own account of the entry's relabelling rules.
func (e *entry) keeps(s *series) bool {
	isDropped := e.dropsGauge && s.labels.Get(model.MetricNameLabel) == "temperature" || e.withoutNative && s.kind == native
	return e.teams.has(s) == e.isOfTeams && !isDropped
}

// place is where and under which name an entry stores a series.
type place struct {
	store.Account
	isMain bool   // it is at the storage of lts
	label  string // the value of addedLabel
}

func (p place) String() string {
	return fmt.Sprintf("%s of user %q, tenant %q, %s=%q", p.Path, p.User, p.Tenant, addedLabel, p.label)
}

func (e *entry) placeFor(g *group) place {
	account := store.Account{Path: e.path, User: e.user, Tenant: e.tenant}
	if e.tenant == "" {
		account.Tenant = g.id.Tenant
	}
	return place{account, e.host == mainHost, e.label}
}

func (e *entry) hasAccountOf(other *entry) bool {
	return e.url() == other.url() && e.user == other.user && e.tenant == other.tenant
}

func (e *entry) url() string { return "http://" + e.host + e.path }

// flowList collects the elements of a YAML mapping or sequence in flow style.
type flowList []string

func (l *flowList) addIf(isSet bool, format string, args ...any) {
	if isSet {
		*l = append(*l, fmt.Sprintf(format, args...))
	}
}

func (l flowList) String() string { return strings.Join(l, ", ") }

func (e *entry) yaml() string {
	var rules, queue flowList
	rules.addIf(e.isOfTeams, "{action: keep, source_labels: [instance], regex: '%s'}", e.teams.regex())
	rules.addIf(!e.isOfTeams && e.teams != 0, "{action: drop, source_labels: [instance], regex: '%s'}", e.teams.regex())
	rules.addIf(e.dropsGauge, "{action: drop, source_labels: [__name__], regex: temperature}")
	rules.addIf(e.label != "", "{target_label: %s, replacement: %s}", addedLabel, e.label)
	queue.addIf(e.ageLimit > 0, "sample_age_limit: %v", e.ageLimit)
	queue.addIf(e.deadline > 0, "batch_send_deadline: %v", e.deadline)
	queue.addIf(e.samplesPerSend > 0, "max_samples_per_send: %d", e.samplesPerSend)

	keys := flowList{"name: " + e.name, "url: " + e.url()}
	keys.addIf(e.user != "", "basic_auth: {username: %s, password: p}", e.user)
	keys.addIf(e.tenant != "", "headers: {X-Scope-OrgID: %s}", e.tenant)
	keys.addIf(len(rules) > 0, "write_relabel_configs: [%s]", rules)
	keys.addIf(e.isV2, "protobuf_message: io.prometheus.write.v2.Request")
	keys.addIf(e.withoutNative, "send_native_histograms: false")
	keys.addIf(e.convertsBuckets, "convert_nhcb_to_classic: true")
	keys.addIf(e.timeout > 0, "remote_timeout: %v", e.timeout)
	keys.addIf(e.claimedWindow > 0, "out_of_order_time_window: %v", e.claimedWindow)
	keys.addIf(e.isNewestFirst, "newest_first: true")
	keys.addIf(len(queue) > 0, "queue_config: {%s}", queue)
	return "{" + keys.String() + "}"
}

// entries is the value of remote_write.
type entries []entry

func (list entries) find(id int) *entry {
	if i := slices.IndexFunc(list, func(e entry) bool { return e.id == id }); i >= 0 {
		return &list[i]
	}
	return nil
}

// hasTaker reports whether an entry keeps a series that it did not keep in an earlier list.
func (list entries) hasTaker(earlier entries, s *series) bool {
	return slices.ContainsFunc(list, func(e entry) bool {
		before := earlier.find(e.id)
		return e.keeps(s) && (before == nil || !before.keeps(s))
	})
}

// file returns a configuration file, which leaves all else at the product's defaults.
func (w *world) file(list entries) string {
	var overrides, written flowList
	for _, g := range w.groups {
		overrides.addIf(!g.isFill, "{groups: [%s], fill: false}", g.id.Name)
	}
	for _, e := range list {
		written = append(written, e.yaml())
	}
	return fmt.Sprintf("{sources: {overrides: [%s]}, remote_write: [%s]}", overrides, written)
}
