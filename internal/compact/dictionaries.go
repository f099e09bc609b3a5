package compact

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"time"
)

const (
	// IdleMax is how long an unused session is kept. It is longer than the longest batch_send_deadline.
	IdleMax = 20 * time.Minute
	// clientBytesMax keeps the positions in a dictionary within 32 bits.
	clientBytesMax = 1 << 30
)

// Owner is who may use a session.
type Owner struct {
	Client string // as authenticated; all anonymous senders are one client
	Tenant string
}

// Dictionaries holds a receiver's sessions. One client gets at most half of the memory. When memory is short, nothing
// is evicted, and new definitions are not kept. It is safe for concurrent use.
type Dictionaries struct {
	mu       sync.Mutex // taken after a session's lock
	sessions map[sessionKey]*receivedSession
	byClient map[string]int64
	bytes    int64
	bytesMax int64
}

type sessionKey struct {
	Owner
	id uint64
}

type receivedSession struct {
	key      sessionKey
	lastUsed time.Time // guarded by Dictionaries.mu
	charged  int64     // guarded by Dictionaries.mu

	mu         sync.RWMutex
	generation uint64
	dictionary dictionary
}

// NewDictionaries returns an empty set of sessions that takes at most bytesMax of memory.
func NewDictionaries(bytesMax int64) *Dictionaries {
	return &Dictionaries{bytesMax: bytesMax, sessions: map[sessionKey]*receivedSession{}, byClient: map[string]int64{}}
}

// Decode restores the message of a body, in dst's memory if that is large enough, and learns its definitions. isFull
// reports that there was no memory for them. The error is ErrUnknownSeries, or wraps ErrDamaged.
func (ds *Dictionaries) Decode(dst []byte, b *Body, owner Owner) (message []byte, isFull bool, err error) {
	unused, err := newDecoder(b)
	if err != nil {
		return nil, false, err
	}
	d, key := unused, sessionKey{owner, b.session}
	message, err = ds.find(key).restore(dst, b, &d)
	if err != nil || d.idsEnd == 0 {
		return message, false, err
	}
	s := ds.findOrAdd(key)
	if s == nil {
		return message, true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.generation < s.generation { // the body was overtaken, and its sender has forgotten these ids
		return message, false, nil
	}
	if b.generation > s.generation {
		s.generation = b.generation
		s.dictionary = dictionary{}
	}
	hasRoom := ds.charge(s, s.dictionary.memoryAfter(b, &d))
	if hasRoom {
		s.dictionary.learn(unused)
	}
	ds.charge(s, s.dictionary.memory())
	return message, !hasRoom, nil
}

// restore decodes a body with the session's dictionary. s may be nil.
func (s *receivedSession) restore(dst []byte, b *Body, d *decoder) ([]byte, error) {
	if s != nil {
		s.mu.RLock()
		defer s.mu.RUnlock()
		if s.generation == b.generation {
			return d.restore(dst, b, &s.dictionary)
		}
	}
	return d.restore(dst, b, &dictionary{})
}

func (ds *Dictionaries) find(key sessionKey) *receivedSession {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	s := ds.sessions[key]
	if s != nil {
		s.lastUsed = time.Now()
	}
	return s
}

// findOrAdd returns nil if there is no memory for another session.
func (ds *Dictionaries) findOrAdd(key sessionKey) *receivedSession {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if s := ds.sessions[key]; s != nil {
		return s
	}
	s := &receivedSession{key: key, lastUsed: time.Now()}
	if !ds.hasRoom(key.Client, s.dictionary.memory()) {
		return nil
	}
	ds.sessions[key] = s
	ds.setCharged(s, s.dictionary.memory())
	return s
}

// charge sets the memory of a session. It returns false if that would exceed a limit, or the session has expired.
func (ds *Dictionaries) charge(s *receivedSession, bytes int64) bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.sessions[s.key] != s || !ds.hasRoom(s.key.Client, bytes-s.charged) {
		return false
	}
	ds.setCharged(s, bytes)
	return true
}

func (ds *Dictionaries) hasRoom(client string, more int64) bool {
	if more <= 0 {
		return true
	}
	return ds.bytes+more <= ds.bytesMax && ds.byClient[client]+more <= min(ds.bytesMax/2, clientBytesMax)
}

func (ds *Dictionaries) setCharged(s *receivedSession, bytes int64) {
	ds.bytes += bytes - s.charged
	ds.byClient[s.key.Client] += bytes - s.charged
	s.charged = bytes
	if ds.byClient[s.key.Client] == 0 {
		delete(ds.byClient, s.key.Client)
	}
}

// SetBytesMax changes the memory limit. A lower limit evicts nothing.
func (ds *Dictionaries) SetBytesMax(bytesMax int64) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.bytesMax = bytesMax
}

// ForgetIdle removes the sessions that have not been used for IdleMax.
func (ds *Dictionaries) ForgetIdle() {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for key, s := range ds.sessions {
		if time.Since(s.lastUsed) >= IdleMax {
			ds.setCharged(s, 0)
			delete(ds.sessions, key)
		}
	}
}

// Bytes returns the memory that all sessions take.
func (ds *Dictionaries) Bytes() int64 {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.bytes
}

// dictionary holds the keys of one generation of a session. Series share most of their labels, so each label is
// stored once. The zero value is empty.
type dictionary struct {
	starts  []uint32 // by id: the position of its key in keys, plus one; zero if the id is unknown
	keys    []byte   // each key is a count, followed by the numbers of that many labels, all as varints
	labels  labelList
	numbers map[uint32]uint32 // of the labels, by hash; after a collision, a label is merely stored twice
}

var labelSeed = maphash.MakeSeed()

func (k *dictionary) has(id int) bool { return id < len(k.starts) && k.starts[id] != 0 }

func (k *dictionary) writeKey(to *decoder, id int) {
	key := cursor{rest: k.keys[k.starts[id]-1:]}
	for range key.unsigned() {
		to.write(k.labels.get(uint32(key.unsigned())))
	}
}

// learn adds the definitions of a body that has been restored. d is an unused decoder of that body.
func (k *dictionary) learn(d decoder) {
	numbers := make([]uint32, len(d.labels.ends)) // in the dictionary, plus one
	for _, flags := range d.columns[colFlags].rest {
		id, _ := d.readIdentity(flags) // restore has checked it
		if id == noID || k.has(id) {
			continue
		}
		if id >= len(k.starts) {
			k.starts = append(k.starts, make([]uint32, id+1-len(k.starts))...)
		}
		k.starts[id] = uint32(len(k.keys)) + 1
		k.keys = binary.AppendUvarint(k.keys, uint64(len(d.key)))
		for _, label := range d.key {
			if numbers[label] == 0 {
				numbers[label] = k.intern(d.labels.get(label)) + 1
			}
			k.keys = binary.AppendUvarint(k.keys, uint64(numbers[label]-1))
		}
	}
}

func (k *dictionary) intern(label []byte) uint32 {
	hash := uint32(maphash.Bytes(labelSeed, label))
	if number, isKnown := k.numbers[hash]; isKnown && bytes.Equal(k.labels.get(number), label) {
		return number
	}
	if k.numbers == nil {
		k.numbers = map[uint32]uint32{}
	}
	number := uint32(len(k.labels.ends))
	k.numbers[hash] = number
	k.labels.text = append(k.labels.text, label...)
	k.labels.ends = append(k.labels.ends, uint32(len(k.labels.text)))
	return number
}

// memory returns the bytes that the dictionary takes.
func (k *dictionary) memory() int64 {
	return memoryOf(len(k.starts), len(k.labels.ends), int64(len(k.keys)+len(k.labels.text)))
}

// memoryAfter returns an upper bound of memory after learning from b, which d has restored.
func (k *dictionary) memoryAfter(b *Body, d *decoder) int64 {
	const numberBytesMax = 4
	content := int64(len(k.keys)+len(k.labels.text)+len(d.labels.text)) + numberBytesMax*int64(b.columns[colRefs])
	return memoryOf(max(len(k.starts), d.idsEnd), len(k.labels.ends)+len(d.labels.ends), content)
}

// memoryOf includes the quarter by which append grows a slice, and the free slots of the map.
func memoryOf(ids, labels int, content int64) int64 {
	const perSession, perMapEntry = 4 << 10, 20
	return perSession + (4*int64(ids+labels)+content)*5/4 + perMapEntry*int64(labels)
}
