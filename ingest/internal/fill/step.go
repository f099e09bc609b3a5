package fill

const (
	stepMax = 10 * 60_000
	// slowestInterval is the longest scrape interval that the waits for a standby allow for.
	slowestInterval = 5 * 60_000
	// A confirmed interval is replaced when another distance between scrapes occurs this many times in a row. A longer
	// interval is accepted sooner, because a standby's scrapes are stored between the current source's until it is
	// known. Two consecutive holes of the same length are rare.
	repeatsToShorten  = 3
	repeatsToLengthen = 2
)

// step learns the interval of a target from the distances between the scrapes of a source. Neither a late scrape
// nor a hole changes it.
type step struct {
	usual int32 // milliseconds; 0: not known
	// other is the last distance that differed from usual, in its upper bits. The lowest three bits count its repeats,
	// and the fourth bit is set if usual has occurred twice in a row.
	other int32
	// slowest is the interval of the slowest endpoint if several share the target's `up`, or 0; see endpoints.go.
	slowest int32
	// ofSeries is the last distance between two samples of an exposed series before the interval was confirmed, or 0.
	ofSeries int32
	// isThinned means that a healthy source leaves out single scrapes; see federation.go.
	isThinned bool
	// seemsSlow means that the target has been known for over a minute before any source scraped it twice.
	seemsSlow bool
}

const (
	repeatsMask  = 0b0111
	confirmedBit = 0b1000
	otherShift   = 4
)

// isConfirmed reports whether the same distance between scrapes has occurred twice in a row, so that the interval is
// more than a guess.
func (s step) isConfirmed() bool { return s.other&confirmedBit != 0 }

// interval returns the time that a source usually takes from one scrape to the next, in milliseconds, or 0.
func (s step) interval() int64 {
	if s.isThinned {
		return s.measured() * 3 / 2
	}
	return max(s.measured(), int64(s.slowest))
}

// measured returns the target's scrape interval in milliseconds, or 0, without the allowance for federation. Until the
// interval is confirmed, it is the shorter of the last two distances, because the longer one may be a hole. The earlier
// of these distances is in the upper bits of s.other.
func (s step) measured() int64 {
	if s.isConfirmed() || s.other == 0 {
		return int64(s.usual)
	}
	return int64(min(s.usual, s.other>>otherShift))
}

// isAbout reports whether the distance d is within an eighth of usual.
func isAbout(d, usual int32) bool { return max(d-usual, usual-d) <= usual/8 }

// record learns from the distance between two samples of one source. Until the interval is confirmed, each distance
// replaces it. After that, a different distance is kept in s.other with its number of repeats, and replaces the
// interval only if it occurs several times in a row.
func (s *step) record(distance int64) {
	d := int32(min(distance, stepMax))
	switch {
	case isAbout(d, s.usual) && d < offsetMax && s.other&(confirmedBit|repeatsMask) == 0:
		s.other = d<<otherShift | 1 // a second endpoint in the middle of an interval also gives the same distance twice
		return
	case isAbout(d, s.usual):
		s.other = confirmedBit
		return
	case !s.isConfirmed():
		s.other = s.usual << otherShift
		s.usual = d
		return
	}
	repeats := int32(1)
	if isAbout(d, s.other>>otherShift) {
		repeats += s.other & repeatsMask
	}
	needed := int32(repeatsToShorten)
	if d > s.usual {
		needed = repeatsToLengthen
	}
	if repeats >= needed {
		s.usual = d
		s.other = confirmedBit
		return
	}
	s.other = d<<otherShift | confirmedBit | repeats
}
