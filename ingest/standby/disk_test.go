package standby

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func (d *disk) mustWrite(t *testing.T, body []byte) bodyPosition {
	t.Helper()
	p, err := d.write(body)
	expect.NoError(t, err)
	return p
}

// A source that keeps its requests for long does not keep the disk space of dropped requests between them.
func TestSpaceIsGivenBack(t *testing.T) {
	d := disk{dir: filepath.Join(t.TempDir(), "new")}
	bodyOf := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 10_000) } // three blocks
	expectBlocks := func(least, most int64) {
		t.Helper()
		expect.NoError(t, d.tail.Sync())
		info, err := d.tail.Stat()
		expect.NoError(t, err)
		if n := info.Sys().(*syscall.Stat_t).Blocks * 512 / blockBytes; n < least || n > most {
			t.Fatalf("%d blocks are taken, want %d to %d", n, least, most)
		}
	}
	var places []bodyPosition
	for i := range 1000 {
		places = append(places, d.mustWrite(t, bodyOf(i)))
	}
	expectBlocks(3000, 3010)
	for i, p := range places {
		if i%100 != 0 {
			d.freeBody(p)
		}
	}
	expectBlocks(30, 40)
	for i := 0; i < len(places); i += 100 {
		if body, err := places[i].appendBody(nil); err != nil || !bytes.Equal(body, bodyOf(i)) {
			t.Errorf("body %d has changed, or cannot be read: %v", i, err)
		}
	}
	if names, err := os.ReadDir(d.dir); err != nil || len(names) > 0 {
		t.Errorf("the directory holds %v, %v", names, err)
	}
}

// A file is closed when no buffered request is in it any more.
func TestFilesAreClosed(t *testing.T) {
	d := disk{dir: t.TempDir()}
	first, second := d.mustWrite(t, []byte("first")), d.mustWrite(t, []byte("second"))
	d.tail.size = fileBytesMax
	if third := d.mustWrite(t, []byte("third")); third.file == first.file {
		t.Fatal("no other file was begun")
	}
	d.freeBody(second)
	if _, err := first.appendBody(nil); err != nil {
		t.Errorf("the file was closed too early: %v", err)
	}
	d.freeBody(first)
	if _, err := first.appendBody(nil); err == nil {
		t.Error("the file is still open")
	}
}
