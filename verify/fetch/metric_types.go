package fetch

import (
	"context"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
)

// The modes of remote write 2.0 in which a server drops series because of their type.
const (
	ModeStateless   = "stateless"
	ModeStatelessST = "stateless-st"
)

// IsStateless reports whether the entry drops series because of their type.
func (r RemoteWrite) IsStateless() bool { return r.Mode == ModeStateless || r.Mode == ModeStatelessST }

// MetricTypes is what a server shows of the types of its metrics. The zero value knows nothing.
type MetricTypes struct {
	// IgnoresLabel is set if the server's remote write does not take types from the label __type__, and
	// IgnoresMetadata if it does not take them from the metadata of scrapes and rules.
	IgnoresLabel, IgnoresMetadata bool

	families map[string][]struct{ Type model.MetricType } // only of the present targets
}

// readTypes sets s.Types, if an entry of remote_write depends on them.
func (s *Server) readTypes(ctx context.Context) error {
	if !slices.ContainsFunc(s.Config.RemoteWrite, RemoteWrite.IsStateless) {
		return nil
	}
	flags, err := getData[map[string]string](ctx, s.client, request{path: "/api/v1/status/flags"})
	if err != nil {
		return err
	}
	hasLabel := strings.Contains(flags["enable-feature"], "type-and-unit-labels")
	hasMetadata := strings.Contains(flags["enable-feature"], "metadata-wal-records")
	// A stateless mode needs one of the two features. If neither is listed, they have become defaults.
	s.Types.IgnoresLabel = hasMetadata && !hasLabel
	s.Types.IgnoresMetadata = hasLabel && !hasMetadata
	s.Types.families, err = getData[map[string][]struct{ Type model.MetricType }](ctx, s.client, request{path: "/api/v1/metadata"})
	return err
}

// suffixes are appended to the name of a metric family to form the names of its series.
var suffixes = map[model.MetricType][]string{
	model.MetricTypeCounter:        {"_total"},
	model.MetricTypeInfo:           {"_info"},
	model.MetricTypeSummary:        {"_sum", "_count"},
	model.MetricTypeHistogram:      {"_bucket", "_sum", "_count"},
	model.MetricTypeGaugeHistogram: {"_bucket", "_gsum", "_gcount"},
}

// Family is a metric family to which a series may belong.
type Family struct {
	Name string
	Type model.MetricType
}

// FamiliesOf returns the families of the present targets that can have a series with this name.
func (t *MetricTypes) FamiliesOf(metric string) (list []Family) {
	for _, family := range t.families[metric] {
		list = append(list, Family{metric, family.Type})
	}
	if name, suffix, found := strings.CutLast(metric, "_"); found {
		for _, family := range t.families[name] {
			if slices.Contains(suffixes[family.Type], "_"+suffix) {
				list = append(list, Family{name, family.Type})
			}
		}
	}
	return list
}
