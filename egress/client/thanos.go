package client

import (
	"regexp"
	"strconv"
)

// thanosCount matches a fault of Thanos Receive that has a number: "add 3 samples: out of bounds".
var thanosCount = regexp.MustCompile(`\badd ([0-9]{1,9}) (samples|exemplars): [^:]+$`)

// thanosAbsent matches the error for an unreachable replica. The other replicas must have refused the samples, or the
// status would not be 409.
var thanosAbsent = regexp.MustCompile(`: target not available$|: rpc error: code = (Unavailable|DeadlineExceeded|Canceled) `)

// countThanosFaults parses the errors in a 409 from Thanos, and returns those that are not about exemplars. Thanos
// lists all errors, so one about exemplars cannot hide another.
//
// If every error has a count, and all errors about samples concern their timestamps, isCounted is true and refused is
// the number of refused samples. With replication each replica reports its own count, so refused may be too high. If a
// replica was unreachable, isCounted is false: identical errors are listed once, so refused could be too low.
func countThanosFaults(faults []string) (others []string, refused uint64, isCounted bool) {
	isCounted = true
	for _, fault := range faults {
		m := thanosCount.FindStringSubmatch(fault)
		if m != nil && m[2] == "exemplars" {
			continue
		}
		if m == nil && thanosAbsent.MatchString(fault) {
			isCounted = false
			continue
		}
		others = append(others, fault)
		if _, reason := classifyFault(fault); m == nil || !reason.AboutTime() {
			isCounted = false
			continue
		}
		n, _ := strconv.ParseUint(m[1], 10, 64) // the pattern allows only numbers that fit
		refused += n
	}
	return others, refused, isCounted
}
