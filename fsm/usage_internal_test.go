package fsm

import (
	"fmt"
	"testing"
)

func TestUsageHasFewPeriodsAndForgetsThem(t *testing.T) {
	const batches = 60_000 // 3 GB
	var u usage
	for i := range uint64(batches) {
		u.addBatch(i+1, GroupID{Name: fmt.Sprint(i % 500)}, []uint64{90_000, 10_000}[i%2])
	}
	if n := len(u.periods); n > 3*usagePrecision {
		t.Errorf("%d periods", n)
	}
	if u.forgetUpTo(batches / 2); u.bytes < 1.45e9 || u.bytes > 1.55e9 {
		t.Errorf("%d bytes are left of the second half, want 1.5 GB", u.bytes)
	}
	if u.forgetUpTo(batches); u.bytes != 0 || len(u.periods) != 0 {
		t.Errorf("%d bytes in %d periods are left when all is delivered", u.bytes, len(u.periods))
	}
}
