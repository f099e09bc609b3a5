// Package wire reads and writes remote-write bodies without unmarshalling them into structs: 1.0, which is prometheus.WriteRequest, and
// 2.0, which is io.prometheus.write.v2.Request.
//
// # Flow
//
//	body ─▶ Decompress ─▶ Request.Scan ─▶ counts, times, identities, and why a series is rejected
//	                          ├─▶ Request.SeriesHash, Times and DropUpTo: the cutoffs of a switchover
//	                          └─▶ the body as it came, or Request.Parts where it must be written anew
//	stored bodies ─▶ MergeV1, MergeV2, Index, WrittenHash, Relabel, JoinExemplars, ToV1, ToV2 ─▶ request to a destination
//
// Most bodies are stored as they came. Parts rewrites a body if a replica label must be removed, labels are out of order or empty, or
// something of it is rejected or dropped. It also cuts bodies that mix sources or exceed an entry. It copies unchanged parts of the old
// body.
//
// scan.go reads a body into a Request, and usual.go is its fast path. parts.go and writer.go write new bodies.
//
// # Invariants
//
//   - WIRE-1: a body is accepted exactly if the generated decoder of its protocol accepts it. DECISIONS.md lists the exceptions.
//     Counts, labels, times and samples are what that decoder finds.
//   - WIRE-2: each sample, histogram, exemplar and metadata entry of a good series is written bit for bit, NaN payloads and unknown
//     fields included. ToV1 and ToV2 leave out what the other protocol does not have.
//     Exemplars and references of metadata that Scan rejected are left out.
//   - WIRE-3: no series that Scan rejected is ever written. Every other series is, unless only rejected exemplars were left of it.
//   - WIRE-4: a part is never longer than asked for. Scan rejects what cannot be cut to that size, so Parts cannot fail afterwards.
//   - WIRE-5: Parts writes the labels of each series in order, and none without a value: some storages refuse a series otherwise. In
//     2.0 it writes each symbol once, the empty one first, and no series with both samples and histograms.
//   - WIRE-6: Scan, SeriesHash, Times and DropUpTo allocate nothing once the buffers of their Request have grown.
//   - WIRE-7: no memory is allocated for a declared length before the data is there. Memory is a multiple of the size of the body (limits.go), and
//     Request.Reserve is asked before it is taken.
//   - WIRE-8: the stored parts of a request are a multiple of its size as well, and so is a request of 1.0 that is made of them. A
//     short 2.0 body may refer to a long text a thousand times. A stored body stays below 16 MiB as 1.0.
package wire
