package compare

import "github.com/prometheus/prometheus/model/labels"

// ByLabels returns the samples of each series by the hash of its Labels.
func ByLabels(list []Series) map[uint64][]Sample {
	samples := make(map[uint64][]Sample, len(list))
	for i := range list {
		samples[list[i].Labels.Hash()] = list[i].Samples
	}
	return samples
}

// GroupBy splits a list into groups with the same key, preserving the order.
func GroupBy[T any, K comparable](list []T, keyOf func(T) K) (parts [][]T) {
	index := map[K]int{}
	for _, element := range list {
		key := keyOf(element)
		if _, isKnown := index[key]; !isKnown {
			index[key] = len(parts)
			parts = append(parts, nil)
		}
		parts[index[key]] = append(parts[index[key]], element)
	}
	return parts
}

// SurplusOf returns the labels of set whose names are not in part, and whether set contains all labels of part.
func SurplusOf(set, part labels.Labels) (surplus map[string]string, isPart bool) {
	surplus, isPart = set.Map(), true
	part.Range(func(l labels.Label) {
		isPart = isPart && surplus[l.Name] == l.Value
		delete(surplus, l.Name)
	})
	return surplus, isPart
}

// LabelsOf returns the labels that series have in the storage.
func LabelsOf(list []Series) []labels.Labels {
	sets := make([]labels.Labels, len(list))
	for i := range list {
		sets[i] = list[i].Labels
	}
	return sets
}
