package replicas

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Server is a Prometheus server, together with the path that its samples take to the storage.
type Server struct {
	*fetch.Server
	group       *Group
	source      string // its name in the cluster; empty if that is unknown
	entry       *fetch.RemoteWrite
	destination *Destination
	lastScrapes map[string]lastScrape // by job
	scrapedAt   int64                 // the newest of those
	converted   convertedMetrics
}

// SeriesOf computes the labels of a series on its way to the storage. It applies the server's rules and mode,
// removes the replica label, and applies the destination's rules. read must already include the external labels. The
// result has no samples, and its Labels are empty if a rule or the mode drops the series, Options.Ignored selects it,
// or FindMerged has found it.
func (s *Server) SeriesOf(read labels.Labels) compare.Series {
	series := s.applyRules(read)
	if len(s.group.merged) > 0 && s.group.merged[series.Sent.Hash()] {
		series.Labels = labels.EmptyLabels()
	}
	return series
}

// applyRules is SeriesOf without regard to merged series.
func (s *Server) applyRules(read labels.Labels) compare.Series {
	b := labels.NewBuilder(read)
	for name, value := range s.Config.Global.ExternalLabels {
		if b.Get(name) == value {
			b.Del(name)
		}
	}
	series := compare.Series{Own: b.Labels(), MayBePushed: s.MayBePushed(read.Get(model.MetricNameLabel))}
	if len(s.group.delays) > 0 {
		series.Delay = s.group.delays[series.JobMetric()]
	}
	for _, selector := range s.group.options.Ignored {
		if fetch.Matches(read, selector) {
			return series
		}
	}
	b.Reset(read)
	if !relabel.ProcessBuilder(b, s.entry.Rules...) {
		return series
	}
	effect := s.effectOfMode(series.Metric(), model.MetricType(b.Get(model.MetricTypeLabel)))
	if effect == modeDrops {
		return series
	}
	series.MayBeDroppedByMode = effect == modeMayDrop
	series.Sent = b.Del(s.group.replica...).Labels()
	if relabel.ProcessBuilder(b, s.destination.Rules...) && b.Get(model.MetricNameLabel) != "" {
		for name := range s.group.added {
			b.Del(name) // the storage overwrites it
		}
		series.Labels = b.Labels()
	}
	if labels.Equal(series.Labels, series.Sent) {
		series.Labels = series.Sent // one copy in memory
	}
	return series
}

// externalUp returns the labels of an `up` series that has only the external labels. Running the rules on it shows what
// they do to the labels that all series of the server share.
func (s *Server) externalUp() labels.Labels {
	return labels.NewBuilder(labels.FromMap(s.Config.Global.ExternalLabels)).Set(model.MetricNameLabel, "up").Labels()
}

// commonLabels returns the labels that are added to all series of the server on the way to the storage.
func (s *Server) commonLabels() labels.Labels {
	b := labels.NewBuilder(s.externalUp())
	for _, rules := range []fetch.Rules{s.entry.Rules, s.destination.Rules} {
		for _, rule := range rules {
			relabel.ProcessBuilder(b, rule) // a rule that would drop `up` changes no label
		}
		b.Del(s.group.replica...)
	}
	return b.Del(model.MetricNameLabel).Del(slices.Collect(maps.Keys(s.group.added))...).Labels()
}

// identify returns the group to which a node assigns this server, and the server's name as a source. If the server's
// remote_write entry names a source, the group is the one that it names, or the default group. Otherwise the first pair
// in sources.labels whose replica label the server sends applies, and the values of its group labels form the name
// unless the entry has one. The source is empty if the server does not show its name, or has none.
func (s *Server) identify(of *sources) (group, source string) {
	group, source = nameIn(s.entry, "group"), nameIn(s.entry, "source")
	if source == fetch.Hidden {
		return cmp.Or(group, of.DefaultGroup), ""
	}
	if source != "" {
		return cmp.Or(group, of.DefaultGroup), source
	}
	b := labels.NewBuilder(s.externalUp())
	if !relabel.ProcessBuilder(b, s.entry.Rules...) {
		b.Reset(s.externalUp())
	}
	for _, pair := range of.Labels {
		if b.Get(pair.Replica) == "" {
			continue
		}
		var values []string
		for _, name := range pair.Group {
			if value := b.Get(name); value != "" {
				values = append(values, value)
			}
		}
		return cmp.Or(group, strings.Join(values, "/"), of.DefaultGroup), b.Get(pair.Replica)
	}
	return cmp.Or(group, of.DefaultGroup), ""
}

// isSameAs reports whether two URLs lead to one server. Two servers can have the same configuration, but not the same
// start time. If that time is not shown, the name of the source decides.
func (s *Server) isSameAs(ctx context.Context, other *Server) (bool, error) {
	if !s.HasConfigOf(other.Server) {
		return false, nil
	}
	started, err := s.StartTime(ctx)
	if err != nil {
		return false, err
	}
	otherStarted, err := other.StartTime(ctx)
	if started == "" || otherStarted == "" {
		return s.source != "", err
	}
	return started == otherStarted, err
}

// NewRead returns a read of the series that match, and that no rule drops. The matchers may name external labels. The
// server's database does not have those labels, so such matchers are applied to the response. Native histograms are
// read only if both the server and the destination send them, or the node delivers them as classic ones.
func (s *Server) NewRead(p compare.Period, matchers ...*labels.Matcher) fetch.Read {
	isExternal := func(m *labels.Matcher) bool {
		_, found := s.Config.Global.ExternalLabels[m.Name]
		return found && m.Name != model.InstanceLabel // reads are divided by the instances in the database
	}
	isSent := s.entry.SendNativeHistograms // also needed with remote write 2.0, although the manual of Prometheus denies it
	isDelivered := s.destination.SendNativeHistograms == nil || *s.destination.SendNativeHistograms
	own := slices.DeleteFunc(slices.Clone(matchers), isExternal)
	if fetch.Matches(labels.EmptyLabels(), own) {
		own = append(own, fetch.HasName)
	}
	becomesClassic := s.entry.ProtobufMessage == config.MessageV2 &&
		(s.destination.ProtobufMessage != config.MessageV2 || s.destination.ConvertNHCBToClassic)
	var onConverted func(*compare.Series)
	if s.entry.ConvertNHCBToClassic {
		onConverted = s.converted.add
	}
	return fetch.Read{
		Period: p, Matchers: own, Histograms: isSent && isDelivered, OnCustomBuckets: onConverted,
		CustomBuckets: !s.entry.ConvertNHCBToClassic && isSent && (isDelivered || becomesClassic),
		Name: func(read labels.Labels) (compare.Series, bool) {
			for _, m := range matchers {
				if isExternal(m) && !m.Matches(read.Get(m.Name)) {
					return compare.Series{}, false
				}
			}
			series := s.SeriesOf(read)
			return series, !series.Labels.IsEmpty()
		},
	}
}

// nameOfStored returns the labels of a stored series without those that tell replicas apart, or that the storage adds.
// The result can be compared with the Labels of a server's series.
func (g *Group) nameOfStored(stored labels.Labels) labels.Labels {
	b := labels.NewBuilder(stored).Del(g.replica...)
	for name, values := range g.added {
		if values[stored.Get(name)] || g.Storage.IsReplicated { // there may be more receivers than were seen
			b.Del(name)
		}
	}
	return b.Labels()
}

// NewReadOf returns a read of exactly the series in list, identified by their own labels. It omits those that a rule
// drops.
func (s *Server) NewReadOf(p compare.Period, list []compare.Series) fetch.Read {
	isWanted := map[uint64]bool{}
	var sets []labels.Labels
	for i := range list {
		isWanted[list[i].Own.Hash()] = true
		sets = append(sets, list[i].Own)
	}
	read := s.NewRead(p, fetch.MatchersOf(sets, true)...)
	read.Name = func(set labels.Labels) (compare.Series, bool) {
		series := s.SeriesOf(set)
		return series, isWanted[series.Own.Hash()] && !series.Labels.IsEmpty()
	}
	return read
}

// list calls visit for each matching series that the server sends, without its samples.
func (s *Server) list(ctx context.Context, p compare.Period, matchers []*labels.Matcher, visit func(*compare.Series)) error {
	read := s.NewRead(p, matchers...)
	read.Name = func(set labels.Labels) (compare.Series, bool) {
		if series := s.SeriesOf(set); !series.Labels.IsEmpty() {
			visit(&series)
		}
		return compare.Series{}, false
	}
	_, err := s.Read(ctx, read)
	return err
}

// DropsAll reports whether a rule drops every series of a job's metric. With an allow-list, such metrics make up most
// of a server's database, and need not be searched. It evaluates only rules that depend on nothing but the job and the
// metric name, and returns false if in doubt.
func (s *Server) DropsAll(job, metric string) bool {
	isOtherLabel := func(name model.LabelName) bool { return name != model.JobLabel && name != model.MetricNameLabel }
	b := labels.NewBuilder(s.externalUp()).Set(model.MetricNameLabel, metric)
	b.Set(model.JobLabel, cmp.Or(job, b.Get(model.JobLabel)))
	for _, rule := range slices.Concat(s.entry.Rules, s.destination.Rules) {
		switch rule.Action {
		case relabel.Keep, relabel.Drop:
			if !slices.ContainsFunc(rule.SourceLabels, isOtherLabel) && !relabel.ProcessBuilder(b, rule) {
				return true
			}
		default:
			if rule.TargetLabel == "" || !isOtherLabel(model.LabelName(rule.TargetLabel)) {
				return false // the later rules may see another name or job
			}
		}
	}
	return false
}
