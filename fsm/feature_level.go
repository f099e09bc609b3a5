package fsm

import "fmt"

// FeatureLevel is the highest feature level that this build supports. Level 1 is everything in this package. The leader writes the formats
// of a level only after all nodes have agreed on it. Only tests change this variable, see seams.go.
var FeatureLevel uint64 = 1

// ClusterOp raises the feature level of the cluster.
type ClusterOp struct {
	FeatureLevel uint64 `json:"feature_level,omitempty"`
	Time         int64  `json:"time"`
}

func (o *ClusterOp) encodeOrDecode(c *codec) {
	c.uints(&o.FeatureLevel)
	c.ints(&o.Time)
}

func (o *ClusterOp) applyTo(s *state, _ uint64) error {
	s.featureLevel = max(s.featureLevel, o.FeatureLevel)
	return nil
}

// FeatureLevel returns the feature level that all nodes have agreed on; 0 before the first agreement.
func (f *FSM) FeatureLevel() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.featureLevel
}

// errBuildTooOld returns the error for a feature level of the cluster that this build does not support.
func errBuildTooOld(level uint64) error {
	return fmt.Errorf("%w: the cluster has agreed on feature level %d, this build supports %d: start a newer version", ErrVersion, level, FeatureLevel)
}
