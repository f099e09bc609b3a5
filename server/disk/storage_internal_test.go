package disk

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// fakeLog is a fake log of this number of bytes. A negative number means that the disk has no room for another segment.
type fakeLog int64

func (l *fakeLog) Info() wal.Info { return wal.Info{Bytes: int64(*l), Scarce: *l < 0} }
func (*fakeLog) SaveSpace(bool)   {}
func (*fakeLog) RefillSpares()    {}

// openStorage returns a storage with these limits over a real directory. The test can change the size of the log and of the backlog.
func openStorage(t *testing.T, maxBytes, minFreeBytes int64) (s *Storage, wal *int64, backlog *uint64) {
	t.Helper()
	wal, backlog = new(int64), new(uint64)
	s, err := Open(Options{
		Dir: t.TempDir(), MaxBytes: maxBytes, MinFreeBytes: minFreeBytes, Log: (*fakeLog)(wal),
		BacklogBytes: func() uint64 { return *backlog }, NeededBytes: func() uint64 { return *backlog },
		Logger: slog.New(slog.DiscardHandler),
	}, time.Unix(1000, 0))
	expect.NoError(t, err)
	return s, wal, backlog
}

func checkDiskAt(t *testing.T, s *Storage, at int64) State {
	t.Helper()
	expect.NoError(t, s.Check(time.Unix(at, 0)))
	return s.State()
}

// The storage is full when the log reaches its limit, or when the disk has no room for another segment (-1). It stays full until there is a
// little more room than that.
func TestStorageFull(t *testing.T) {
	for _, test := range []struct {
		max, minFree int64
		needed       uint64
		sizes        []int64
		full         string // f for full
		says         string
	}{
		{6400, 0, 3201, []int64{6400, 6401, 6400, 6301, 6300, 6400}, ".fff..", "storage.max_bytes"},
		{math.MaxInt64, math.MaxInt64 / 2, 0, []int64{5}, "f", "storage.min_free_bytes"},
		{6400, 0, 3200, []int64{6401, 64000}, "..", "storage.max_bytes"},
		{math.MaxInt64, 0, 0, []int64{5, -1, -1, 5}, ".ff.", "another segment"},
	} {
		s, wal, needed := openStorage(t, test.max, test.minFree)
		*needed = test.needed
		for i, size := range test.sizes {
			*wal = size
			got := checkDiskAt(t, s, int64(1001+i))
			if full := test.full[i] == 'f'; strings.Contains(got.Full, test.says) != full || (got.Full != "") != full || full && got.TimeToFull != 0 {
				t.Errorf("look %d, log of %d bytes: %+v, want full: %v, %s", i, size, got, full, test.says)
			}
		}
	}
}

// When the disk becomes short, requests of standbys are rejected before those of current sources.
func TestShortDiskRejectsStandbysFirst(t *testing.T) {
	s, _, _ := openStorage(t, math.MaxInt64, 0)
	free := s.State().FreeBytes
	for _, step := range []struct {
		reserve int64
		room    bool
	}{{free / 4, true}, {free - free/10, false}} {
		s.options.MinFreeBytes = step.reserve
		if err := s.CheckStandbyRoom(); (err == nil) != step.room {
			t.Errorf("%d bytes are free, %d are reserved: %v", free, step.reserve, err)
		}
		if full := checkDiskAt(t, s, 1001).Full; full != "" {
			t.Errorf("%d bytes are free, %d are reserved: %s", free, step.reserve, full)
		}
	}
}

// A node without storage.max_bytes takes the limit of its log from the disk.
func TestDeriveMaxBytes(t *testing.T) {
	const gib = int64(config.GiB)
	for _, tt := range []struct {
		name                  string
		disk, free, log, want int64
	}{
		{"an empty disk", 100 * gib, 95 * gib, 0, 80 * gib},
		{"a disk that others use too", 100 * gib, 30 * gib, 0, 30 * gib},
		{"the same, when the log has grown", 100 * gib, 10 * gib, 20 * gib, 30 * gib},
		{"a disk full of the log", 100 * gib, 0, 90 * gib, 80 * gib},
		{"a disk full of other files", 100 * gib, 0, 0, DerivedBytesMin},
	} {
		if got := deriveMaxBytes(80, tt.disk, tt.free, tt.log); got != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, got, tt.want)
		}
	}
}

// The files of the log count as room for the log: here they are as large as the disk.
func TestResolveMaxBytes(t *testing.T) {
	c := config.Storage{Path: t.TempDir()}
	diskBytes, _, err := statDisk(c.Path)
	expect.NoError(t, err)
	segment := filepath.Join(c.Path, "wal", "1.wal")
	expect.NoError(t, errors.Join(os.Mkdir(filepath.Dir(segment), 0o700), os.WriteFile(segment, nil, 0o600), os.Truncate(segment, diskBytes)))
	if got, err := ResolveMaxBytes(c); err != nil || int64(got) != deriveMaxBytes(80, diskBytes, diskBytes, 0) {
		t.Errorf("%s, %v; want 80 %% of a disk of %s", got, err, config.Bytes(diskBytes))
	}
	c.MaxBytes = 5
	if got, err := ResolveMaxBytes(c); err != nil || got != 5 {
		t.Errorf("%s, %v; want storage.max_bytes, which is set", got, err)
	}
}

func TestTimeToFull(t *testing.T) {
	s, wal, backlog := openStorage(t, 1<<40, 0)
	if got := checkDiskAt(t, s, 1001).TimeToFull; !math.IsInf(got, 1) {
		t.Fatalf("full in %v s though nothing grows", got)
	}
	for i := range int64(600) {
		*backlog += 1 << 20
		*wal += 1 << 20
		checkDiskAt(t, s, 1002+i)
	}
	state := s.State()
	room := math.Min(float64(1<<40-state.WALBytes), float64(state.FreeBytes))
	if want := room / (1 << 20); math.Abs(state.TimeToFull-want) > want/100 {
		t.Fatalf("full in %v s at 1 MiB/s, want about %v", state.TimeToFull, want)
	}
	for i := range int64(3600) { // the backlog was delivered, so the estimate must end
		*backlog = 0
		checkDiskAt(t, s, 2000+i)
	}
	if got := s.State().TimeToFull; !math.IsInf(got, 1) {
		t.Fatalf("full in %v s an hour after the backlog was drained", got)
	}
}

func TestWaitingForADeadlineIsNoGrowth(t *testing.T) {
	s, _, backlog := openStorage(t, 1<<40, 0)
	for i := range int64(130) {
		s.options.AwaitsDeadline = func() bool { return i < 120 }
		*backlog += 1 << 20
		if got := checkDiskAt(t, s, 1001+i).TimeToFull; i < 120 && !math.IsInf(got, 1) || i > 125 && math.IsInf(got, 1) {
			t.Fatalf("after %d s: full in %v s", i, got)
		}
	}
}

func TestSpareFile(t *testing.T) {
	s, _, _ := openStorage(t, math.MaxInt64, 8<<20)
	path := filepath.Join(s.options.Dir, "spare")
	allocated := func() int64 {
		var stat unix.Stat_t
		expect.NoError(t, unix.Stat(path, &stat))
		return stat.Blocks * 512
	}
	if got, want := allocated(), s.spareBytes(); got < want {
		t.Fatalf("spare file has %d bytes on disk, want %d", got, want)
	}
	s.resizeSpareFile(State{FreeBytes: 0})
	if got := allocated(); got != 0 {
		t.Fatalf("spare file keeps %d bytes of a disk without room", got)
	}
	s.resizeSpareFile(State{FreeBytes: s.spareBytes()}) // too little to take it again
	if got := allocated(); got != 0 {
		t.Fatalf("spare file has taken %d bytes of a disk that has hardly any room", got)
	}
	s.resizeSpareFile(State{FreeBytes: 5 * s.spareBytes()})
	if got, want := allocated(), s.spareBytes(); got < want {
		t.Fatalf("spare file has %d bytes on disk, want %d again", got, want)
	}
}

func TestOpensWithoutRoomForTheSpareFile(t *testing.T) {
	s, _, _ := openStorage(t, math.MaxInt64, 8<<20)
	for cause, opens := range map[unix.Errno]bool{unix.ENOSPC: true, unix.EDQUOT: true, unix.EIO: false} {
		_, err := open(s.options, time.Unix(1000, 0), func(*os.File, int64) error { return cause })
		expect.Equal(t, "opens after "+cause.Error(), err == nil, opens)
	}
}

func TestErrorNamesMissingStorageDirectory(t *testing.T) {
	s, _, _ := openStorage(t, math.MaxInt64, 0)
	expect.NoError(t, os.RemoveAll(s.options.Dir))
	if err := s.Check(time.Unix(1001, 0)); err == nil || !strings.Contains(err.Error(), s.options.Dir) {
		t.Fatalf("got %v, want an error that names %s", err, s.options.Dir)
	}
}

func TestWhetherABacklogOrOtherFilesTakeTheRoom(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, tt := range []struct {
		name       string
		state      State
		used       int64
		backlog    uint64
		wantOthers bool
	}{
		{"an empty log on a full disk", State{FreeBytes: 5 * mib}, 64 * mib, 100, true},
		{"an empty log, and no room for standbys", State{FreeBytes: gib + mib}, 64 * mib, 100, true},
		{"a backlog that is too small to help", State{FreeBytes: 5 * mib}, 200 * mib, 150 * mib, true},
		{"an empty log at a quota", State{FreeBytes: 500 * gib, Scarce: true}, 64 * mib, 100, true},
		{"a backlog that has filled the disk", State{FreeBytes: gib - mib}, 20 * gib, 20 * gib, false},
		{"a backlog at a quota", State{FreeBytes: 500 * gib, Scarce: true}, 20 * gib, 20 * gib, false},
		{"one tenant holds the whole log", State{FreeBytes: gib - mib}, 20 * gib, math.MaxUint64, false},
		{"a log at storage.max_bytes", State{FreeBytes: gib + mib}, 100 * gib, 100, false},
		{"a healthy node", State{FreeBytes: 50 * gib}, 64 * mib, 100, false},
	} {
		s := &Storage{options: Options{MinFreeBytes: gib, NeededBytes: func() uint64 { return tt.backlog }}}
		s.SetMaxBytes(100 * gib)
		expect.Equal(t, tt.name, s.isTakenByOthers(tt.state, tt.used), tt.wantOthers)
	}
}
