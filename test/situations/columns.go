package situations

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
)

// ValuesForTinyColumns returns the values of a request with 36 series. In the log's column format, its 32 integers and
// its four floats become two blocks with the same bytes in a different order. For about a tenth of the seeds,
// klauspost/compress 1.20.3 encodes the second block with a Huffman table that is not in the frame.
func ValuesForTinyColumns(seed uint64) (values []float64) {
	random := rand.New(rand.NewPCG(seed, 0))
	largest := 4 + random.IntN(20)
	var varints []byte
	for range 32 {
		n := 1 + random.IntN(largest)
		values = append(values, float64(n))
		varints = binary.AppendVarint(varints, int64(n))
	}
	random.Shuffle(len(varints), func(i, k int) { varints[i], varints[k] = varints[k], varints[i] })
	for ; len(varints) > 0; varints = varints[8:] {
		values = append(values, math.Float64frombits(binary.LittleEndian.Uint64(varints)))
	}
	return values
}
