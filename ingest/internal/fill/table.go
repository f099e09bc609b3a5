package fill

import (
	"math"
	"math/bits"
	"runtime"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
)

// Times are Unix milliseconds. The two limits leave room to add and subtract durations.
const (
	never   = math.MinInt64 / 4 // before every sample
	forever = math.MaxInt64 / 4 // after every sample
)

// Body is a scanned request.
type Body struct {
	*wire.Request
	Hashes   []uint64 // from AppendHashes
	Believed int64    // later sample times are wrong, and the table ignores them
}

// AppendHashes appends the identity of each series of a request, for which the replica labels do not count. That is most
// of the work for a request, and needs no table.
func AppendHashes(dst []uint64, rq *wire.Request, replica wire.Labels) []uint64 {
	for i := range rq.Series {
		var hash uint64
		if isTracked(&rq.Series[i]) {
			hash = rq.SeriesHash(i, replica)
		}
		dst = append(dst, hash)
	}
	return dst
}

func isTracked(s *wire.Series) bool { return s.Reason == "" && s.Counts.Samples() > 0 }

// Fill names one sample of a buffered request that must be written to the log.
type Fill struct {
	Item   *standby.Item
	Source string
	Series int // index of the series in the request's body
	Time   int64
	// Round counts the earlier fills of the same series in the list. Rounds must be committed in ascending order.
	Round int
}

// Table has what the leader knows about the series of one group.
type Table struct {
	// Guard is how far the clocks of two sources may differ.
	Guard time.Duration
	// Delay is how long a source usually takes at most to send a sample.
	Delay time.Duration

	memory  *Memory
	mapped  *mappings
	charged int64 // the table's part of memory
	full    bool  // something was not tracked for lack of memory since the last call of Expire
	wasFull bool  // the same for the period before

	rows    []row
	index   []uint32 // open addressing by the hash of a series; each value is a position in rows plus one, or 0
	lastRow int      // position of the row that was found last
	sweepAt int      // position in rows at which Release goes on
	targets targets
	held    heldSamples

	sources []string // names of the sources; a sourceID is a position in this list plus one
	newest  []int64  // newest sample time in the requests that Hold has seen, in the order of sources
	current sourceID
	clock   int64 // newest sample time of the current source
	// unknownUpTo is the newest time that the log may have of a series whose row does not know its last sample.
	unknownUpTo int64
	missed      uint64 // see MissedScrapes

	// Memory that each call uses again.
	found   []int32 // for each series of the inspected body, its position in rows, or -1
	samples []wire.Sample
	labels  []wire.Label
	kept    []int64
	fills   []Fill
}

// sourceID stands for a source within a table. 0 is no source.
type sourceID uint8

// row is what the table knows about one series. It takes 56 bytes.
type row struct {
	hash   uint64
	last   int64 // time of the newest sample in the log
	floor  int64 // the current source's samples up to this time are left out, because a fill stands for them
	seen   int64 // time of the newest sample of the standby seenBy
	step   step
	held   uint32 // the newest held sample of the series; 0: none
	target uint32 // position in targets.list
	flags  rowFlags
	lastBy sourceID // the source of the sample at last
	seenBy sourceID
	idle   uint8 // calls of Expire since the last sample of any source
}

type rowFlags uint8

const (
	isUp        rowFlags = 1 << iota // the metric is `up`
	isAlert                          // the series is an alert, which is never filled
	isOfCurrent                      // the current source sends the series
	isEnded                          // the sample at last is a stale marker
	isWithdrawn                      // a stale marker of the current source was left out, and no decision has followed
	isSeenBad                        // the sample at seen is a stale marker, or `up` = 0
)

func (r *row) has(f rowFlags) bool { return r.flags&f != 0 }

func (r *row) set(f rowFlags, on bool) {
	if r.flags &^= f; on {
		r.flags |= f
	}
}

// isLive says whether the log has the series, and has not ended it.
func (r *row) isLive() bool { return r.last != never && !r.has(isEnded) }

// New returns an empty table. Replay must show it the log from some entry on. The entries before that one have no
// samples after unknownUpTo.
func New(memory *Memory, current string, unknownUpTo int64) *Table {
	t := &Table{memory: memory, mapped: new(mappings), clock: never, unknownUpTo: unknownUpTo}
	runtime.AddCleanup(t, (*mappings).freeAll, t.mapped) // a node that stops leading just drops its tables
	t.current = t.sourceID(current)
	return t
}

// sourceID returns the id of a source, or 0 if the table has too many sources.
func (t *Table) sourceID(name string) sourceID {
	i := slices.Index(t.sources, name)
	if i < 0 && len(t.sources) < math.MaxUint8 {
		i, t.sources, t.newest = len(t.sources), append(t.sources, name), append(t.newest, never)
	}
	return sourceID(i + 1)
}

// HasRoomForSources says whether the table can tell another source from those that it knows.
func (t *Table) HasRoomForSources() bool { return len(t.sources) < math.MaxUint8 }

// SetCurrent tells the table of a switchover. It forgets the held samples, so the caller shows it the buffered requests
// of the standbys again.
func (t *Table) SetCurrent(source string) {
	t.ForgetHeld()
	t.current, t.clock = t.sourceID(source), never
	for i := range t.rows {
		r := &t.rows[i]
		r.set(isOfCurrent|isWithdrawn, false)
		if r.seenBy == t.current {
			r.seen, r.seenBy = never, 0
		}
	}
}

// Clock returns the newest sample time of the current source.
func (t *Table) Clock() (ms int64, ok bool) { return t.clock, t.clock != never }

// Series returns the number of series in the table.
func (t *Table) Series() int { return len(t.rows) }

// MissedScrapes returns how many scrapes of targets the log lacks, because no source had them in time. It counts the
// holes in the metric `up` that Admit has seen since the last call.
func (t *Table) MissedScrapes() uint64 {
	missed := t.missed
	t.missed = 0
	return missed
}

// findRow returns the position of the row for series i of a body, and adds the row if the series is new. It returns -1
// for a series without samples, and if there is no memory.
func (t *Table) findRow(b Body, i int) int {
	if !isTracked(&b.Series[i]) {
		return -1
	}
	hash := b.Hashes[i]
	// Series mostly come in the order of their first scrape, which saves the jump into the index.
	at := t.lastRow + 1
	if at >= len(t.rows) || t.rows[at].hash != hash {
		if at = t.lookUp(hash); at < 0 {
			if at = t.addRow(b, i, hash); at < 0 {
				return -1
			}
		}
	}
	t.lastRow, t.rows[at].idle = at, 0
	return at
}

func (t *Table) firstProbe(hash uint64) int {
	at, _ := bits.Mul64(hash, uint64(len(t.index)))
	return int(at)
}

func (t *Table) lookUp(hash uint64) int {
	if len(t.index) == 0 {
		return -1
	}
	for p := t.firstProbe(hash); t.index[p] != 0; p = (p + 1) % len(t.index) {
		if at := int(t.index[p] - 1); t.rows[at].hash == hash {
			return at
		}
	}
	return -1
}

func (t *Table) addToIndex(at int) {
	p := t.firstProbe(t.rows[at].hash)
	for t.index[p] != 0 {
		p = (p + 1) % len(t.index)
	}
	t.index[p] = uint32(at + 1)
}

// buildIndex makes an index that is at most half full when rows is full.
func (t *Table) buildIndex() {
	freeList(t.mapped, t.index)
	t.index = newList[uint32](t.mapped, indexPerRow*cap(t.rows), indexPerRow*cap(t.rows))
	for at := range t.rows {
		t.addToIndex(at)
	}
}

const indexPerRow = 2

func (t *Table) addRow(b Body, i int, hash uint64) int {
	if len(t.rows) == cap(t.rows) {
		if !grow(t, &t.rows, rowBytes) {
			return -1
		}
		t.buildIndex()
	}
	t.labels = b.Request.Labels(i, t.labels[:0])
	target, ok := t.findTarget(t.labels)
	if !ok {
		return -1
	}
	r := row{hash: hash, last: never, floor: never, seen: never, target: target}
	r.set(isAlert, wire.IsAlert(b.MetricName(i)))
	if b.Series[i].IsUp() {
		r.flags |= isUp
		t.targets.list[target].hasUp = true
	}
	t.rows = append(t.rows, r)
	t.addToIndex(len(t.rows) - 1)
	return len(t.rows) - 1
}
