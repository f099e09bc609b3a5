package payload

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/internal/wire"
)

// rememberedBytesMax bounds the memory for the results of all rules of one relabeller.
const rememberedBytesMax = 1 << 20

// relabeller applies write_relabel_configs with Prometheus' own code. Most rules look at one or two labels, whose values
// many series share, so it remembers each rule's results. One goroutine at a time may use it.
type relabeller struct {
	rules []rule
	// The first rules are filters if they only keep or drop series. They need no other labels than their inputs.
	filters int
	// If labelmap gives two labels the same name, the history of Prometheus' builder decides which value wins. Such a
	// series therefore starts again from its original labels, and passes afterFilters in one builder.
	afterFilters []*relabel.Config // nil without labelmap
	remembered   int               // bytes

	isDropped []bool
	columns   [][]string
	values    []string
	key       []byte
	scratch   labels.ScratchBuilder
	builder   *labels.Builder
	copied    []wire.Label
	mapped    []wire.Label
	out       []wire.Label
}

// rule is a rule with the results that it has had.
type rule struct {
	*relabel.Config
	inputs  []string          // the only labels that it reads or changes: its sources and its target
	results map[string]result // by the values of inputs; for labeldrop, labelkeep and labelmap by the name of a label
	latest  []result          // for these three, the results for the labels of the latest series
	// hasVariableTarget says that the rule may change any label. Its results are not remembered.
	hasVariableTarget bool
}

type result struct {
	isKept bool   // for labelmap: the label is copied
	text   string // the new value of the target label; for labelmap the name of the copy
	name   string // of the label, for labeldrop, labelkeep and labelmap
}

// newRelabeller returns nil if there are no rules.
func newRelabeller(configs []*relabel.Config) *relabeller {
	if len(configs) == 0 {
		return nil
	}
	r := &relabeller{scratch: labels.NewScratchBuilder(32), builder: labels.NewBuilder(labels.EmptyLabels())}
	filters := []relabel.Action{relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual}
	for i, c := range configs {
		if c.Action == relabel.LabelMap {
			r.afterFilters = configs[r.filters:]
		}
		if r.filters == i && slices.Contains(filters, c.Action) {
			r.filters++
		}
		var inputs []string
		for _, name := range c.SourceLabels {
			inputs = append(inputs, string(name))
		}
		if c.TargetLabel != "" && !slices.Contains(inputs, c.TargetLabel) {
			inputs = append(inputs, c.TargetLabel)
		}
		r.rules = append(r.rules, rule{
			Config: c, inputs: inputs, results: map[string]result{},
			hasVariableTarget: c.Action == relabel.Replace && strings.Contains(c.TargetLabel, "$"),
		})
	}
	return r
}

// relabel is wire.Request.Relabel with the rules. valuesOf returns the value that each series has for a label.
func (r *relabeller) relabel(dst []byte, body *wire.Request, valuesOf func(string) []string) ([]byte, uint64, error) {
	r.isDropped = append(r.isDropped[:0], make([]bool, len(body.Series))...)
	for i := range r.filters {
		r.applyFilter(&r.rules[i], valuesOf)
	}
	if r.filters == len(r.rules) {
		return body.Relabel(dst, r.isDropped, nil)
	}
	return body.Relabel(dst, r.isDropped, r.applyRules)
}

// applyFilter marks the series that a rule drops in r.isDropped.
func (r *relabeller) applyFilter(rule *rule, valuesOf func(string) []string) {
	r.columns = r.columns[:0]
	for _, name := range rule.inputs {
		r.columns = append(r.columns, valuesOf(name))
	}
	for i, isDropped := range r.isDropped {
		if isDropped {
			continue
		}
		r.values = r.values[:0]
		for _, column := range r.columns {
			r.values = append(r.values, column[i])
		}
		r.isDropped[i] = !r.resultFor(rule, r.values).isKept
	}
}

// applyRules applies the rules after the filters, and returns the new labels, valid until the next call. It changes in.
// If it returns false, the series must be dropped: a rule says so, or no label is left.
func (r *relabeller) applyRules(in []wire.Label) ([]wire.Label, bool) {
	return r.applyFrom(r.filters, in)
}

func (r *relabeller) applyFrom(first int, in []wire.Label) ([]wire.Label, bool) {
	original := in
	if r.afterFilters != nil {
		r.copied = slices.Grow(r.copied[:0], 2*len(in)) // labelmap may copy every label
		in = append(r.copied, in...)
	}
	for i := first; i < len(r.rules); i++ {
		switch rule := &r.rules[i]; {
		case rule.Action == relabel.LabelDrop, rule.Action == relabel.LabelKeep:
			in = r.removeLabels(rule, in)
		case rule.Action == relabel.LabelMap:
			if !r.findMapped(rule, in) {
				return r.applyToAllLabels(original, r.afterFilters...)
			}
			for _, l := range r.mapped {
				in = setLabel(in, l.Name, l.Value)
			}
		case rule.hasVariableTarget:
			in, _ = r.applyToAllLabels(in, rule.Config) // replace drops no series
		default:
			r.values = r.values[:0]
			for _, name := range rule.inputs {
				r.values = append(r.values, valueOf(in, name))
			}
			result := r.resultFor(rule, r.values)
			if !result.isKept {
				return nil, false
			}
			in = setLabel(in, rule.TargetLabel, result.text)
		}
	}
	in = slices.DeleteFunc(in, func(l wire.Label) bool { return l.Value == "" })
	return in, len(in) > 0
}

// removeLabels applies a labeldrop or labelkeep rule.
func (r *relabeller) removeLabels(rule *rule, in []wire.Label) []wire.Label {
	results, kept := r.resultsForNames(rule, in), in[:0]
	for i, l := range in {
		if results[i].isKept {
			kept = append(kept, l)
		}
	}
	return kept
}

// findMapped puts the labels that a labelmap rule sets into r.mapped. It returns false if two of them have the same
// name, or if a name is empty, which is also the target of a rule that has none.
func (r *relabeller) findMapped(rule *rule, in []wire.Label) bool {
	r.mapped = r.mapped[:0]
	for i, known := range r.resultsForNames(rule, in) {
		if !known.isKept || in[i].Value == "" {
			continue
		}
		if known.text == "" || valueOf(r.mapped, known.text) != "" {
			return false
		}
		r.mapped = append(r.mapped, wire.Label{Name: known.text, Value: in[i].Value})
	}
	return true
}

// resultsForNames returns the result of a labeldrop, labelkeep or labelmap rule for each label. Most series have the
// same names as the series before.
func (r *relabeller) resultsForNames(rule *rule, in []wire.Label) []result {
	for i, l := range in {
		if i == len(rule.latest) {
			rule.latest = append(rule.latest, r.resultForName(rule, l.Name))
		} else if rule.latest[i].name != l.Name {
			rule.latest[i] = r.resultForName(rule, l.Name)
		}
	}
	return rule.latest[:len(in)]
}

func (r *relabeller) resultForName(rule *rule, name string) result {
	known, ok := rule.results[name]
	if !ok {
		known.name = strings.Clone(name) // the body's memory is used again
		known.isKept = rule.Regex.MatchString(name) != (rule.Action == relabel.LabelDrop)
		if rule.Action == relabel.LabelMap && known.isKept {
			known.text = rule.Regex.ReplaceAllString(known.name, rule.Replacement)
		}
		r.remember(rule, known.name, known)
	}
	return known
}

// resultFor applies any other rule to the values of its inputs.
func (r *relabeller) resultFor(rule *rule, values []string) result {
	if len(values) == 1 {
		if known, ok := rule.results[values[0]]; ok {
			return known
		}
	}
	r.key = r.key[:0]
	for i, value := range values {
		if i < len(values)-1 {
			r.key = binary.AppendUvarint(r.key, uint64(len(value)))
		}
		r.key = append(r.key, value...)
	}
	known, ok := rule.results[string(r.key)]
	if !ok {
		r.builder.Reset(labels.EmptyLabels())
		for i, name := range rule.inputs {
			r.builder.Set(name, values[i])
		}
		known.isKept = relabel.ProcessBuilder(r.builder, rule.Config)
		known.text = strings.Clone(r.builder.Get(rule.TargetLabel)) // the body's memory is used again
		r.remember(rule, string(r.key), known)
	}
	return known
}

func (r *relabeller) remember(rule *rule, key string, known result) {
	const entryBytes = 96
	if r.remembered += entryBytes + len(key) + len(known.text); r.remembered > rememberedBytesMax {
		r.remembered = 0
		for i := range r.rules {
			r.rules[i].results = map[string]result{}
		}
	}
	rule.results[key] = known
}

func valueOf(in []wire.Label, name string) string {
	for i := range in {
		if in[i].Name == name {
			return in[i].Value
		}
	}
	return ""
}

// setLabel sets the value of a label. Labels that were in order stay in order.
func setLabel(in []wire.Label, name, value string) []wire.Label {
	for i := range in {
		if in[i].Name == name {
			in[i].Value = value
			return in
		}
	}
	if value == "" {
		return in
	}
	at := len(in)
	for in = append(in, wire.Label{}); at > 0 && in[at-1].Name > name; at-- {
		in[at] = in[at-1]
	}
	in[at] = wire.Label{Name: name, Value: value}
	return in
}

// applyToAllLabels applies rules to the labels of a series, without remembered results.
func (r *relabeller) applyToAllLabels(in []wire.Label, rules ...*relabel.Config) ([]wire.Label, bool) {
	r.scratch.Reset()
	for _, l := range in {
		r.scratch.Add(l.Name, l.Value)
	}
	r.scratch.Sort()
	r.builder.Reset(r.scratch.Labels())
	if !relabel.ProcessBuilder(r.builder, rules...) {
		return nil, false
	}
	r.out = r.out[:0]
	r.builder.Labels().Range(func(l labels.Label) {
		r.out = append(r.out, wire.Label{Name: l.Name, Value: l.Value})
	})
	return r.out, len(r.out) > 0
}

// applyToCopy applies all rules, and does not change in. r may be nil.
func (r *relabeller) applyToCopy(in []wire.Label) ([]wire.Label, bool) {
	if r == nil {
		return in, true
	}
	return r.applyFrom(0, slices.Clone(in))
}

// These limits bound the memory of SharedScans. A request of Prometheus has 2,000 series, in about 1 MiB.
const (
	sharedBatches   = 16
	sharedBytesMax  = 2 << 20 // of one decoded batch
	sharedSeriesMax = 10_000  // of one batch
)

// SharedScans has the newest batches of one log, so that the destinations with relabelling rules decompress and scan
// each only once. A destination that is further behind decodes its batches itself, and takes nothing away from the
// others. The zero value shares nothing.
type SharedScans struct {
	mu    sync.Mutex
	scans []*sharedScan
}

// sharedScan is the memory for one scanned batch. A decoder locks it only to read the batch, never while it sends.
type sharedScan struct {
	assigned uint64 // the index of the batch for which it is meant; SharedScans.mu protects it

	mu      sync.Mutex
	index   uint64 // of the batch in body; zero: none
	raw     []byte
	body    wire.Request
	columns map[string][]string // the results of labelValues
}

// SetReaders says how many destinations have rules. With fewer than two, no batch is kept.
func (s *SharedScans) SetReaders(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n < 2 {
		s.scans = nil
		return
	}
	for len(s.scans) < sharedBatches {
		s.scans = append(s.scans, &sharedScan{columns: map[string][]string{}})
	}
}

// placeFor returns the place of a batch, or nil if the batch is not shared. A new batch takes the place of the oldest.
// s may be nil.
func (s *SharedScans) placeFor(b *backlog.Batch) *sharedScan {
	if size, err := b.DecodedLen(); s == nil || err != nil || size > sharedBytesMax || b.Counts.Series > sharedSeriesMax {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.scans) == 0 || b.Index == 0 {
		return nil
	}
	if at := slices.IndexFunc(s.scans, func(x *sharedScan) bool { return x.assigned == b.Index }); at >= 0 {
		return s.scans[at]
	}
	oldest := slices.MinFunc(s.scans, func(x, y *sharedScan) int { return cmp.Compare(x.assigned, y.assigned) })
	if oldest.assigned > b.Index {
		return nil
	}
	oldest.assigned = b.Index
	return oldest
}

// relabel applies rules to a batch, which it scans unless x already has it. The result is in dst's memory.
func (x *sharedScan) relabel(dst []byte, b *backlog.Batch, rules *relabeller) (raw []byte, dropped uint64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.index != b.Index {
		x.index, x.body.MaxStored = 0, wire.Unbounded
		clear(x.columns)
		if x.raw, err = b.Decompress(x.raw); err != nil {
			return nil, 0, err
		}
		if err := x.body.Scan(x.raw, b.Protocol, wire.Labels{}); err != nil {
			return nil, 0, err
		}
		x.index = b.Index
	}
	return rules.relabel(dst, &x.body, x.labelValues)
}

// labelValues is wire.Request.LabelValues, which runs only once for each name.
func (x *sharedScan) labelValues(name string) []string {
	if x.columns[name] == nil {
		x.columns[name] = x.body.LabelValues(name)
	}
	return x.columns[name]
}
