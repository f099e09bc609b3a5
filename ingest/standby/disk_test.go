package standby_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/highlander-io/highlander/test/expect"
)

// openBufferFile opens the nameless file that has the node's buffered requests.
func (n *node) openBufferFile() *os.File {
	for _, link := range expect.Value(filepath.Glob("/proc/self/fd/*")) {
		if name, _ := os.Readlink(link); strings.HasPrefix(name, expect.Value(filepath.EvalSymlinks(n.dir))) {
			f := expect.Value(os.OpenFile(link, os.O_RDWR, 0))
			n.c.Cleanup(func() { f.Close() })
			return f
		}
	}
	n.c.Fatalf("%s has no open file", n.name)
	return nil
}

// A source that keeps its requests for long does not keep the disk space of dropped requests between them.
func TestSpaceIsGivenBack(t *testing.T) {
	run(t, 1, func(c *cluster) {
		n := c.nodes[0]
		n.fillMemory()
		var staying []string
		for i := range 1000 {
			name, text := "dropped", fmt.Sprintf("%10000d", i) // three blocks
			if i%100 == 0 {
				name, staying = "staying", append(staying, text)
			}
			n.mustAdd(name, text)
		}
		file := n.openBufferFile()
		expectBlocks := func(least, most int64) {
			expect.NoError(c, file.Sync())
			if blocks := expect.Value(file.Stat()).Sys().(*syscall.Stat_t).Blocks * 512 / 4096; blocks < least || blocks > most {
				c.Fatalf("%d blocks are taken, want %d to %d", blocks, least, most)
			}
		}
		expectBlocks(3000, 3010)
		n.TakeBefore(source("dropped"), math.MaxInt64)
		expectBlocks(30, 40)
		n.mustHave("staying", staying...)
		expect.Equal(c, "files with a name", len(expect.Value(os.ReadDir(n.dir))), 0)
	})
}

// SBY-6: one changed byte is noticed. The node ends only if another voter may have a copy.
func TestDamagedBodyIsNoticed(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		run(t, nodes, func(c *cluster) {
			n := c.nodes[0]
			n.fillMemory()
			n.mustAdd("b", "damaged")
			n.mustAdd("c", "whole")
			synctest.Wait()
			expect.Value(n.openBufferFile().WriteString("D"))
			_, err := n.Read(n.List(source("b"))[0])
			expect.Error(c, err, nil, "wrong checksum")
			expect.Equal(c, "the process ends", n.fatal != nil, nodes > 1)
			n.mustHave("c", "whole")
		})
	}
}
