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
	// other is the last distance that differed from usual, or 0. Until isConfirmed, it is the distance before usual.
	other int32
	// slowest is the interval of the slowest endpoint if several share the target's `up`, or 0; see endpoints.go.
	slowest int32
	// ofSeries is the last distance between two samples of an exposed series before the interval was confirmed, or 0.
	ofSeries int32
	repeats  uint8 // how often other has occurred in a row
	// isConfirmed means that the same distance has occurred twice in a row, so that usual is more than a guess.
	isConfirmed bool
	// isThinned means that a healthy source leaves out single scrapes; see federation.go.
	isThinned bool
	// seemsSlow means that the target has been known for over a minute before any source scraped it twice.
	seemsSlow bool
}

// interval returns the time that a source usually takes from one scrape to the next, in milliseconds, or 0.
func (s step) interval() int64 {
	if s.isThinned {
		return s.measured() * 3 / 2
	}
	return max(s.measured(), int64(s.slowest))
}

// measured returns the target's scrape interval in milliseconds, or 0, without the allowance for federation. Until the
// interval is confirmed, it is the shorter of the last two distances, because the longer one may be a hole.
func (s step) measured() int64 {
	if s.isConfirmed || s.other == 0 {
		return int64(s.usual)
	}
	return int64(min(s.usual, s.other))
}

// isAbout reports whether the distance d is within an eighth of usual.
func isAbout(d, usual int32) bool { return max(d-usual, usual-d) <= usual/8 }

// record learns from the distance between two consecutive scrapes of one source.
func (s *step) record(distance int64) {
	d := int32(min(distance, stepMax))
	switch {
	case isAbout(d, s.usual) && d < offsetMax && !s.isConfirmed && s.repeats == 0:
		// A second endpoint in the middle of an interval also gives the same short distance twice, so a third is
		// needed.
		s.other = d
		s.repeats = 1
		return
	case isAbout(d, s.usual): // the scrape is on time
		s.confirm()
		return
	case !s.isConfirmed: // the target is new, and its latest distance is the best guess
		s.other = s.usual
		s.repeats = 0
		s.usual = d
		return
	}
	// A late scrape or a hole causes such a distance once. Only a changed scrape_interval causes it again and again.
	repeats := uint8(1)
	if isAbout(d, s.other) {
		repeats += s.repeats
	}
	needed := uint8(repeatsToShorten)
	if d > s.usual {
		needed = repeatsToLengthen
	}
	if repeats >= needed {
		s.usual = d
		s.confirm()
		return
	}
	s.other = d
	s.repeats = repeats
}

// confirm accepts usual as the interval, and forgets any other distance.
func (s *step) confirm() {
	s.isConfirmed = true
	s.other = 0
	s.repeats = 0
}
