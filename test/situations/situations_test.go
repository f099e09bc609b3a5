package situations

import "testing"

func TestEachDifferenceHasItsReason(t *testing.T) {
	for _, s := range All {
		differs := s.Taken.Fill != s.Taken.Late || s.Taken.Late != s.Taken.Compare
		if differs != (s.Reason != "") {
			t.Errorf("%s: %+v, with the reason %q", s.Name, s.Taken, s.Reason)
		}
	}
}
