package standby

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"
)

// A node without other voters has the only copy of its buffer. It saves the buffer in a file when it stops, and loads
// the file when it next leads. The file begins with savedMagic. Each request follows as a frame (frame.go) and the
// checksum of that frame's data, so a file that ends early still has its first requests.
const (
	savedName  = "standby-buffer.saved"
	savedMagic = "HLSB\x01"
)

func (b *Buffer) savedPath() string { return filepath.Join(b.deps.Dir, savedName) }

// Save writes the buffered requests to a file for Load, unless other voters have copies. It stops early if ctx is done
// or disk space is low, and keeps what it has written so far.
func (b *Buffer) Save(ctx context.Context) (err error) {
	b.mu.Lock()
	items := slices.Collect(b.index.allRequests())
	b.mu.Unlock()
	if len(items) == 0 || len(b.otherVoters()) > 0 {
		return nil
	}
	f, err := os.OpenFile(b.savedPath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("save the standby buffer: %w", err)
	}
	// The newest requests come first: they are the ones that the current source may not have delivered.
	slices.SortFunc(items, func(x, y *Item) int { return cmp.Compare(y.Arrived, x.Arrived) })
	w := bufio.NewWriterSize(f, copyBytesMax)
	if err := errors.Join(b.writeRequests(ctx, w, items), w.Flush(), f.Close()); err != nil {
		return fmt.Errorf("save the standby buffer: %w", err)
	}
	return nil
}

// writeRequests writes the contents of the file that Save creates: savedMagic, and then each request with its checksum.
// It stops with an error if ctx is done or the disk is short of space.
func (b *Buffer) writeRequests(ctx context.Context, w *bufio.Writer, items []*Item) error {
	if _, err := w.WriteString(savedMagic); err != nil {
		return err
	}
	var frame []byte
	for _, it := range items {
		err := errors.Join(ctx.Err(), b.deps.Room())
		if err != nil {
			return err
		}
		if frame, err = b.appendRequestFrame(frame[:0], it); err != nil {
			continue // the request has left the buffer, or its body is damaged
		}
		frame = binary.BigEndian.AppendUint64(frame, xxh3.Hash(frame[frameHeadBytes:]))
		if _, err = w.Write(frame); err != nil {
			return err
		}
	}
	return nil
}

// Load adds the requests that Save has written to the buffer, and removes the file. Call it before Lead. After an error
// the buffer has the requests that could be read.
func (b *Buffer) Load() (requests int, err error) {
	f, err := os.Open(b.savedPath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("load the standby buffer: %w", err)
	}
	items, err := b.readRequests(bufio.NewReaderSize(f, copyBytesMax))
	b.changeIndex(func() (unneeded []*Item) {
		for _, saved := range slices.Backward(items) {
			if b.index.byID[saved.ID] != nil {
				unneeded = append(unneeded, saved.Item)
				continue
			}
			b.index.add(saved.source, saved.Item)
			b.latest = max(b.latest, saved.Arrived)
		}
		return unneeded
	})
	if err = errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		err = fmt.Errorf("load the standby buffer from %s: %w", f.Name(), err)
	}
	return len(items), err
}

// savedItem is a request whose body is stored again, and which is not in the index yet.
type savedItem struct {
	*Item
	source Source
}

// readRequests reads a file that Save has written, and copies each body into the buffer. It does not add
// the requests to the index. At a damaged or incomplete request, it returns the earlier ones with an error.
func (b *Buffer) readRequests(file io.Reader) (items []savedItem, err error) {
	magic := make([]byte, len(savedMagic))
	if _, err := io.ReadFull(file, magic); err != nil || string(magic) != savedMagic {
		return nil, fmt.Errorf("the file begins with %q, want %q", magic, savedMagic)
	}
	var frame []byte
	for {
		if frame, err = readFrame(file, frame); errors.Is(err, io.EOF) {
			return items, nil
		}
		var sum [8]byte
		if err == nil {
			_, err = io.ReadFull(file, sum[:])
		}
		if err != nil || binary.BigEndian.Uint64(sum[:]) != xxh3.Hash(frame) {
			return items, fmt.Errorf("request %d is incomplete or damaged", len(items)+1)
		}
		r, arrived, err := decodeRequestFrame(frame)
		if err != nil {
			return items, err
		}
		place, err := b.writeBody(r.Body)
		if err != nil {
			return items, err
		}
		items = append(items, savedItem{&Item{ID: r.ID, Protocol: r.Protocol, Arrived: arrived, place: place}, r.Source})
	}
}
