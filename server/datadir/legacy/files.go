package legacy

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errChecksum means that a file is not what was once written.
var errChecksum = errors.New("wrong checksum")

// snapshotFile is a snapshot of 0.1.0:
//
//	"HLSNAP" | 1 | length of the metadata, 4 bytes | metadata, JSON | state | length of the state, 8 bytes | CRC32C
//
// Numbers are big endian. The checksum covers all bytes before it.
type snapshotFile struct {
	raft.SnapshotMeta
	path string
}

const snapshotMagic = "HLSNAP\x01"

// readSnapshots returns the intact snapshots of a data directory, oldest first.
func readSnapshots(dir string, logger *slog.Logger) (all []snapshotFile, err error) {
	names, err := snapshotNames(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		file := snapshotFile{path: filepath.Join(dir, snapshotsDir, name)}
		switch file.SnapshotMeta, _, err = readSnapshot(file.path); {
		case errors.Is(err, errChecksum):
			logger.Warn("skipping a damaged snapshot; the log and the other snapshots may replace it", "file", file.path)
		case err != nil:
			return nil, err
		default:
			all = append(all, file)
		}
	}
	slices.SortFunc(all, func(a, b snapshotFile) int { return cmp.Compare(a.Index, b.Index) })
	return slices.CompactFunc(all, func(a, b snapshotFile) bool { return a.Index == b.Index }), nil
}

func snapshotNames(dir string) (names []string, err error) {
	files, err := os.ReadDir(filepath.Join(dir, snapshotsDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".snap") {
			names = append(names, file.Name())
		}
	}
	return names, err
}

// readSnapshot reads a file in the format of snapshotFile. It returns errChecksum if the file is damaged, and another
// error if it is intact but has a different format.
func readSnapshot(path string) (meta raft.SnapshotMeta, state []byte, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return meta, nil, err
	}
	const header, trailer = len(snapshotMagic) + 4, 8 + crc32.Size
	end := len(data) - crc32.Size
	if len(data) < header+trailer || crc32.Checksum(data[:end], castagnoli) != binary.BigEndian.Uint32(data[end:]) {
		return meta, nil, fmt.Errorf("%s: %w", path, errChecksum)
	}
	s := scanner{data: data[header : len(data)-trailer]}
	text := s.take(uint64(binary.BigEndian.Uint32(data[len(snapshotMagic):])))
	if string(data[:len(snapshotMagic)]) != snapshotMagic || json.Unmarshal(text, &meta) != nil {
		return meta, nil, fmt.Errorf("%s is not a snapshot of 0.1.0", path)
	}
	return meta, s.data, nil
}

// The file of term and vote has two copies, each in a block of its own:
//
//	"HLVOTE" | 1, 2 bytes | sequence, 8 bytes | length, 4 bytes | CRC32C | values, JSON
//
// Numbers are big endian. The checksum covers the rest of the block. The intact copy with the higher sequence is valid.
const (
	voteMagic      = "HLVOTE\x00\x01"
	voteBlockBytes = 4096
)

// readVote reads the term and vote. adopted is true if 0.1.0 was started on the directory of a later release. It has
// then moved the values from raft.db into this file, including the checksums that they have in raft.db.
func readVote(dir string) (vote cluster.Vote, adopted bool, err error) {
	path := filepath.Join(dir, voteFile)
	data, err := os.ReadFile(path)
	if err != nil {
		return vote, false, err
	}
	var values map[string][]byte
	var newest uint64
	for block := range slices.Chunk(data, voteBlockBytes) {
		if sequence, found, whole := readVoteBlock(block); whole && (values == nil || sequence > newest) {
			values, newest = found, sequence
		}
	}
	if values == nil {
		return vote, false, fmt.Errorf("%s: %w", path, errChecksum)
	}
	adopted = len(values["CurrentTerm"]) == 8+crc32.Size
	value := func(key string) []byte {
		if adopted {
			return values[key][:max(0, len(values[key])-crc32.Size)]
		}
		return values[key]
	}
	number := func(key string) uint64 {
		if len(value(key)) != 8 {
			return 0 // it was never set
		}
		return binary.BigEndian.Uint64(value(key))
	}
	return cluster.Vote{
		Cluster: string(value("highlander.cluster")), Term: number("CurrentTerm"),
		VoteTerm: number("LastVoteTerm"), Candidate: value("LastVoteCand"),
	}, adopted, nil
}

// readVoteBlock decodes one of the two copies in the file "vote". whole is false if that copy is damaged, for example
// by a torn write. The copy with the higher sequence is the newer one.
func readVoteBlock(block []byte) (sequence uint64, values map[string][]byte, whole bool) {
	const sumAt, header = len(voteMagic) + 12, len(voteMagic) + 16
	if len(block) != voteBlockBytes || string(block[:len(voteMagic)]) != voteMagic {
		return 0, nil, false
	}
	sum := crc32.Update(crc32.Checksum(block[:sumAt], castagnoli), castagnoli, block[header:])
	s := scanner{data: block[header:]}
	text := s.take(uint64(binary.BigEndian.Uint32(block[sumAt-4:])))
	whole = sum == binary.BigEndian.Uint32(block[sumAt:]) && json.Unmarshal(text, &values) == nil
	return binary.BigEndian.Uint64(block[len(voteMagic):]), values, whole
}

// scanner reads the binary formats of 0.1.0. After the first error, every value is zero.
type scanner struct {
	data []byte
	err  error
}

// fail marks the input as malformed, and discards the rest of it, so that all later reads return zero values.
func (s *scanner) fail() {
	s.data, s.err = nil, errors.New("it is truncated or malformed")
}

// take consumes and returns the next n bytes, without copying them.
func (s *scanner) take(n uint64) []byte {
	if n > uint64(len(s.data)) {
		s.fail()
		return nil
	}
	taken := s.data[:n]
	s.data = s.data[n:]
	return taken
}

// uint reads an unsigned varint.
func (s *scanner) uint() uint64 {
	v, n := binary.Uvarint(s.data)
	if n <= 0 {
		s.fail()
		return 0
	}
	s.data = s.data[n:]
	return v
}

// int reads a signed varint, as binary.AppendVarint writes it.
func (s *scanner) int() int64 {
	zigzag := s.uint()
	return int64(zigzag>>1) ^ -int64(zigzag&1)
}

func (s *scanner) uint32() uint32 { return uint32(s.uint()) }

// flag reads a boolean, which is stored as the varint 0 or 1.
func (s *scanner) flag() bool { return s.uint() == 1 }

// text reads a string that is preceded by its length.
func (s *scanner) text() string { return string(s.take(s.uint())) }

// each reads the length of a list, and calls item for each element until there is an error. Every element consumes at
// least one byte, so a damaged length cannot cause an endless loop.
func (s *scanner) each(item func()) {
	for n := s.uint(); n > 0 && s.err == nil; n-- {
		item()
	}
}

// counts reads a list of names, each followed by its count.
func (s *scanner) counts() map[string]uint64 {
	counts := map[string]uint64{}
	s.each(func() {
		name := s.text()
		counts[name] = s.uint()
	})
	return counts
}
