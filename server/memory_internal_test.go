package server

import (
	"math"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRegroupingGetsOnlySpareMemory(t *testing.T) {
	const none = math.MaxInt64 >> 20
	for name, mib := range map[string]struct{ limit, machine, fills, want int64 }{
		"a container of 1 GiB and the fills": {1152, 65536, 256, 128},
		"the same with large fills":          {2764, 65536, 2048, 0},
		"a container of 5 GiB":               {4608, 65536, 256, 3584},
		"a machine of 5 GiB":                 {none, 5120, 256, 1024},
		"a limit above the machine's memory": {8192, 5120, 256, 1024},
		"a small machine":                    {none, 1024, 256, 0},
		"an unknown machine":                 {none, 0, 256, 0},
	} {
		var c config.Config
		c.Web.MaxBodyBytes = 32 * config.MiB
		c.Sources.FillMaxBytes = config.Bytes(mib.fills << 20)
		expect.Equal(t, name, spareMemory(&c, mib.limit<<20, mib.machine<<20)>>20, mib.want)
	}
}
