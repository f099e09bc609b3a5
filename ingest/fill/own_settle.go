package fill

// postponedSeries is a series that has postponed samples.
type postponedSeries struct {
	hash uint64
	// awaits is the scrape whose verdict the series needs next; zero if that is not known. A failed scrape postpones all series
	// of its target, so checking the scrape once spares a visit to each of their rows.
	awaits ownScrape
}

// ownScrape identifies a scrape of the current source.
type ownScrape struct {
	target uint32
	time   int64
}

// settlePostponed writes or drops the postponed samples whose scrapes can be judged now, for example because a
// standby's next scrape has arrived. Series that still wait for a verdict stay in t.own.series.
func (t *Table) settlePostponed() {
	waiting := undecidedScrapes{table: t}
	kept := t.own.series[:0]
	for _, p := range t.own.series {
		// A series whose scrape still cannot be judged is kept without a visit to its row.
		isDone := !waiting.contains(p.awaits) && t.settleSeries(&p)
		if !isDone {
			kept = append(kept, p)
		}
	}
	t.own.series = kept
	t.own.hasEvidence = false
}

// settleSeries writes or drops those held samples of a series that the verdicts on its postponed samples allow, and
// records in p which scrape it waits for next. isDone reports whether the series can leave the list of postponed
// series.
func (t *Table) settleSeries(p *postponedSeries) (isDone bool) {
	at := t.lookUp(p.hash)
	if at < 0 { // the series has expired
		return true
	}
	r := &t.rows[at]
	progress := t.judgePostponed(r)
	p.awaits = progress.awaits
	t.applyHeld(r, progress.settleUpTo, nil, nil)
	r.set(isPostponed, progress.isWaiting)
	return !progress.isWaiting
}

// postponedProgress describes how far the postponed samples of a series are decided.
type postponedProgress struct {
	settleUpTo int64     // just after the newest one that must be written, or never
	isWaiting  bool      // one still waits for its scrape's verdict or result
	awaits     ownScrape // the scrape whose verdict is needed next; zero if that is not known
}

// judgePostponed goes through the postponed samples of a series, oldest first, and judges their scrapes where it can.
func (t *Table) judgePostponed(r *row) postponedProgress {
	g := t.targetOf(r)
	progress := postponedProgress{settleUpTo: never}
	for h := range t.held.all(r) {
		if t.held.sourceOf(h) != t.current { // a standby's sample
			continue
		}
		sc := g.find(t.current, h.time)
		// A series with its own times is evidence only about a scrape that is known to have failed. And no scrape is
		// judged while earlier ones may be in a late shard.
		if sc != nil && (r.has(isScraped) || sc.state == failed) && !t.mayHaveUnseenScrapes(r, sc) {
			t.judgeCurrent(g, sc)
		}
		switch {
		case sc == nil, sc.state == good, sc.verdict == taken, !g.mayBeScrape(sc):
			// The sample must be written: nothing can contradict it, or its series has really ended, or the target was
			// really down, or it is a rule's marker and not a scrape's.
			progress.settleUpTo = h.time + 1
		case sc.verdict == open: // the later ones wait behind it
			if !progress.isWaiting { // otherwise an earlier one waits too, and the series must be visited each time
				progress.awaits = ownScrape{r.target, sc.time}
			}
			progress.isWaiting = true
			return progress
		case sc.state == unknown: // it is skipped, but its scrape may yet turn out to be a good one
			progress.isWaiting = true
		default: // a standby has contradicted it, and it waits for its replacement
		}
	}
	return progress
}

// undecidedScrapes remembers, for one pass over the postponed series, which scrapes cannot get a verdict yet.
type undecidedScrapes struct {
	table      *Table
	known      map[ownScrape]bool
	last       ownScrape
	lastResult bool
}

// contains reports whether a scrape cannot get a verdict yet, so that the series that wait for it need not be visited.
// It caches the result of isUndecided.
func (u *undecidedScrapes) contains(id ownScrape) bool {
	if id == (ownScrape{}) { // it is not known what the series waits for
		return false
	}
	if id == u.last { // neighbours in the list are usually of one scrape
		return u.lastResult
	}
	result, isKnown := u.known[id]
	if !isKnown {
		if u.known == nil {
			u.known = map[ownScrape]bool{}
		}
		result = u.table.isUndecided(id)
		u.known[id] = result
	}
	u.last = id
	u.lastResult = result
	return result
}

// isUndecided reports whether a scrape of the current source cannot get a verdict yet. That is so while it is unknown
// whether the scrape succeeded, and while a standby's next scrape may still contradict its failure.
func (t *Table) isUndecided(id ownScrape) bool {
	g := &t.targets.list[id.target]
	sc := g.find(t.current, id.time)
	if sc == nil || sc.verdict != open || !g.mayBeScrape(sc) { // no verdict is to come
		return false
	}
	return sc.state == unknown || sc.state == failed && t.crossCheck(g, sc) == undecided
}
