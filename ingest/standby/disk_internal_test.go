package standby

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func (d *disk) mustWrite(t *testing.T, body []byte) bodyPosition {
	t.Helper()
	p, err := d.write(body)
	expect.NoError(t, err)
	return p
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
