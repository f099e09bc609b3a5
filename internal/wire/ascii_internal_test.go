package wire

import "testing"

func TestASCII(t *testing.T) {
	for n := range 80 {
		b := make([]byte, n)
		if !isASCII(b) {
			t.Fatalf("%d zeros", n)
		}
		for i := range b {
			b[i] = 0x80
			if isASCII(b) {
				t.Fatalf("byte %d of %d", i, n)
			}
			b[i] = 0x7f
		}
	}
}
