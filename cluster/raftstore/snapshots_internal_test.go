package raftstore

import (
	"slices"
	"testing"
)

func snapshotsAt(indices ...uint64) (list []snapshot) {
	for _, index := range indices {
		list = append(list, snapshot{index: index, term: 1})
	}
	return list
}

func indicesOf(list []snapshot) (indices []uint64) {
	for _, have := range list {
		indices = append(indices, have.index)
	}
	return indices
}

// The number of kept snapshots is limited, however long a backlog grows. The newest snapshot always stays.
func TestSnapshotsForRestartsAreBounded(t *testing.T) {
	grow := func() (retained []uint64) {
		for index := uint64(10); index < 20000; index += 10 {
			retained = append(retained, index)
			surplus := indicesOf(surplusSnapshots(snapshotsAt(retained...), 0, newerSnapshotsMax))
			retained = slices.DeleteFunc(retained, func(i uint64) bool { return slices.Contains(surplus, i) })
			if n := len(retained); n > newerSnapshotsMax+1 || n < min(int(index/10), newerSnapshotsMax/2) || retained[n-1] != index {
				t.Fatalf("after index %d: %v", index, retained)
			}
		}
		return retained
	}
	if one, two := grow(), grow(); !slices.Equal(one, two) {
		t.Errorf("%v and %v", one, two)
	}
}
