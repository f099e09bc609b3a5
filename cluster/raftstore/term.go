package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// termFileBytes is the size of the file of term and vote. The size never changes. Bolt writes each change to free pages, and the file has
// enough of them from the beginning. So a full disk cannot stop a vote.
const termFileBytes = 64 << 10

const pageBytes = 4096

// The keys of the values in the file. Raft has chosen the first three.
var (
	keyTerm          = []byte("CurrentTerm")
	keyVoteTerm      = []byte("LastVoteTerm")
	keyVoteCandidate = []byte("LastVoteCand")
	keyCluster       = []byte("highlander.cluster") // UUID of the cluster to which term and vote belong
	// keyPadding has a value that is never read. It only makes bolt's bucket larger. Bolt copies a small bucket to Go's heap, and could
	// read past the copy if a length in it is damaged. A large bucket stays in the memory map, where callBolt turns such a read into an
	// error.
	keyPadding = []byte("highlander.padding")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// TermStore keeps Raft's term and vote in a bolt file. It implements raft.StableStore.
//
// Bolt's pages have no checksums, so each value has its own. All values are written when the file is made. A value that is missing later is
// damage.
type TermStore struct {
	path  string
	bolt  *raftboltdb.BoltStore
	fatal func(error) // ends the node; called when a write fails or hangs

	mayWait func() bool // see Options.MayWaitForDisk; may be nil

	mu      sync.Mutex
	failure error // why bolt must not be called any more: it has panicked and may still hold its locks
}

// openOrCreateTermStore opens the file of term and vote. lastTerm is the term of the log's last entry. held says that the node has had an
// entry of the cluster. If it has not, a missing file is made, and the file of another cluster is replaced.
func openOrCreateTermStore(path, cluster string, held bool, lastTerm uint64) (*TermStore, error) {
	store, err := openTermStore(path)
	switch {
	case errors.Is(err, os.ErrNotExist) && held:
		return nil, fmt.Errorf("%w: %s is missing: this node could vote twice in one term", ErrDamaged, path)
	case errors.Is(err, os.ErrNotExist):
		return createTermStore(path, cluster, 0)
	case err != nil:
		return nil, err
	}
	of, err := store.Get(keyCluster)
	term, err2 := store.GetUint64(keyTerm)
	switch err = errors.Join(err, err2); {
	case err != nil:
	case string(of) != cluster && held:
		err = fmt.Errorf("%s belongs to cluster %s, the directory to %s; if a recover was interrupted, run it again", path, of, cluster)
	case string(of) != cluster:
		if err := store.Close(); err != nil {
			return nil, err
		}
		return createTermStore(path, cluster, 0)
	case term < lastTerm:
		err = fmt.Errorf("%w: %s: the term is %d, but the log has an entry of term %d: this node could vote twice in one term", ErrDamaged, path, term, lastTerm)
	}
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return store, nil
}

// createTermStore makes or replaces the file of term and vote, and opens it. The file has all its values, no vote, and space for changes.
func createTermStore(path, cluster string, term uint64) (*TermStore, error) {
	draft := path + ".draft"
	_ = os.Remove(draft) // a crash may have left the draft
	defer func() { _ = os.Remove(draft) }()
	bolt, err := openBolt(draft)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", draft, err)
	}
	err = errors.Join(
		bolt.Set(keyTerm, appendChecksum(keyTerm, uint64Bytes(term))),
		bolt.Set(keyVoteTerm, appendChecksum(keyVoteTerm, uint64Bytes(0))),
		bolt.Set(keyVoteCandidate, appendChecksum(keyVoteCandidate, nil)),
		bolt.Set(keyCluster, appendChecksum(keyCluster, []byte(cluster))),
		bolt.Set(keyPadding, make([]byte, pageBytes/4)),
		bolt.Close(),
	)
	whole := make([]byte, termFileBytes) // bolt's file has holes without disk space; the copy has none
	if err == nil {
		var image []byte
		image, err = os.ReadFile(draft)
		copy(whole, image)
	}
	if err == nil {
		err = ReplaceFile(path, whole)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return openTermStore(path)
}

// ReplaceTerm replaces term and vote of a stopped node, for another cluster. The votes in the old cluster do not matter any more, because
// none of its nodes talks to this one.
func ReplaceTerm(dir, cluster string, term uint64) error {
	store, err := createTermStore(filepath.Join(dir, TermFile), cluster, term)
	if err != nil {
		return err
	}
	return store.Close()
}

// openTermStore opens and checks an existing file. The error wraps os.ErrNotExist if the file is missing, and ErrDamaged if it is damaged.
func openTermStore(path string) (*TermStore, error) {
	image, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	s := &TermStore{path: path, fatal: func(error) {}}
	if err = checkPages(image); err == nil {
		err = s.callBolt(func() (err error) { s.bolt, err = openBolt(path); return err })
	}
	for _, key := range [][]byte{keyTerm, keyVoteTerm, keyVoteCandidate, keyCluster} {
		if err == nil {
			_, err = s.Get(key)
		}
	}
	if err == nil {
		return s, nil
	}
	if s.bolt != nil {
		err = errors.Join(err, s.Close())
	}
	var system syscall.Errno
	if errors.Is(err, bolterrors.ErrTimeout) || errors.As(err, &system) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
}

// checkPages checks two numbers in each page that bolt uses without a check. The first 8 bytes are the page's own number. The 4 bytes from
// byte 12 on count its overflow pages, which this small file never has. With a damaged count, bolt would free billions of pages. The byte
// order is that of the machine.
func checkPages(image []byte) error {
	if len(image) != termFileBytes {
		return fmt.Errorf("%d bytes, want %d", len(image), termFileBytes)
	}
	for number := range uint64(termFileBytes / pageBytes) {
		page := image[number*pageBytes:][:pageBytes]
		stored, overflow := binary.NativeEndian.Uint64(page), binary.NativeEndian.Uint32(page[12:])
		if stored != number && stored != 0 || overflow != 0 {
			return fmt.Errorf("page %d says that it is page %d with %d overflow pages", number, stored, overflow)
		}
	}
	return nil
}

func openBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{Timeout: time.Second, PageSize: pageBytes}})
}

// appendChecksum returns the value with a checksum of key and value at its end, in 4 bytes, big endian.
func appendChecksum(key, value []byte) []byte {
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
	return binary.BigEndian.AppendUint32(append([]byte{}, value...), sum)
}

func uint64Bytes(value uint64) []byte { return binary.BigEndian.AppendUint64(nil, value) }

// callBolt calls bolt and returns its panics as errors. Bolt panics on a damaged page. If the disk cannot read a page, the access to bolt's
// memory map fails, which is also a panic here.
func (s *TermStore) callBolt(call func() error) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return s.failure
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if reason := recover(); reason != nil {
			s.failure = fmt.Errorf("%w: bolt cannot read its file: %v", ErrDamaged, reason)
			err = s.failure
		}
	}()
	return call()
}

// Set implements raft.StableStore. After an error, the file may have the old or the new value, so the node must stop.
func (s *TermStore) Set(key, value []byte) error {
	written := make(chan struct{})
	go failIfWriteHangs(written, s.mayWait, s.fatal)
	err := s.callBolt(func() error { return s.bolt.Set(key, appendChecksum(key, value)) })
	close(written)
	if err != nil {
		err = fmt.Errorf("term and vote: %s: %w", s.path, err)
		s.fatal(err)
	}
	return err
}

// failIfWriteHangs ends the node if a write hangs, because Raft would wait for ever. It waits in several steps: one long timer would also
// end a process that was suspended for a while.
func failIfWriteHangs(written <-chan struct{}, mayWait func() bool, fatal func(error)) {
	const steps, limit = 5, 5 * time.Second
	for step := 0; step < steps || mayWait != nil && mayWait(); step++ {
		select {
		case <-written:
			return
		case <-time.After(limit / steps):
		}
	}
	fatal(fmt.Errorf("term and vote: the disk hangs: a write has not returned for %s", limit))
}

// SetUint64 stores a number as the value of a key. It implements raft.StableStore.
func (s *TermStore) SetUint64(key []byte, value uint64) error { return s.Set(key, uint64Bytes(value)) }

// Get implements raft.StableStore. If a value was never set, the error has the text with which Raft compares it.
func (s *TermStore) Get(key []byte) (value []byte, err error) {
	var sealed []byte
	if err := s.callBolt(func() (err error) { sealed, err = s.bolt.Get(key); return err }); err != nil {
		return nil, err
	}
	value = sealed[:max(0, len(sealed)-4)]
	if string(appendChecksum(key, value)) != string(sealed) {
		return nil, fmt.Errorf("the value %s has a wrong checksum", key)
	}
	return value, nil
}

// GetUint64 returns the value of a key as a number. It implements raft.StableStore.
func (s *TermStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

// Close closes the file. After a panic in bolt it does nothing, because bolt could wait for ever.
func (s *TermStore) Close() error {
	err := s.callBolt(func() error { return s.bolt.Close() })
	if s.failure != nil {
		return nil
	}
	return err
}
