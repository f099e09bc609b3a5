package standby_test

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

func megabyte(i int) string { return fmt.Sprintf("%8d", i) + strings.Repeat("x", 1<<20-8) }

// fillMemory makes the next bodies go to disk.
func (n *node) fillMemory() (texts []string) {
	for i := range 16 {
		texts = append(texts, megabyte(i))
		n.mustAdd("ballast", texts[i])
	}
	return texts
}

func TestSmallBufferNeedsNoFile(t *testing.T) {
	run(t, 1, func(c *cluster) {
		n := c.nodes[0]
		expect.NoError(c, os.Remove(n.dir))
		for range 2 {
			n.mustHave("ballast", n.fillMemory()...)
			oneMore := standby.Request{Source: source("b"), Body: []byte("x")}
			expect.Error(c, n.Add(c.Context(), oneMore, func() error { return nil }), os.ErrNotExist, "open a file")
			_, err := n.Read(n.TakeBefore(source("ballast"), math.MaxInt64)[0])
			expect.Error(c, err, nil, "not buffered any more")
		}
	})
}

func TestRestartSavesBodiesInMemoryAndOnDisk(t *testing.T) {
	run(t, 1, func(c *cluster) {
		n := c.nodes[0]
		inMemory := n.fillMemory()
		n.mustAdd("b", "on disk")
		expect.NoError(c, n.Save(c.Context()))
		n.restart()
		expect.Equal(c, "requests", expect.Value(n.Load()), len(inMemory)+1)
		n.mustHave("ballast", inMemory...)
		n.mustHave("b", "on disk")
	})
}
