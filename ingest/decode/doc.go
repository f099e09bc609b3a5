// Package decode decompresses and scans the bodies of write requests, within one budget of memory. Live and buffered
// requests are read by the same rules.
//
//	budget.go       Budget and Buffer: memory is reserved before it is allocated
//	request.go      Request: the body of one source, with its id
//	scan.go         Request.Decode, and Scan, its result
//	turn.go         how many new requests are decoded at once
//	rejections.go   the bad series of a scan, by reason
//	in_order.go     InOrder: many bodies on all cores, used in their order
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - budget: the limit on the memory of all requests in flight.
//   - to reserve, or to charge: to count memory against the budget. Buffer.charged is what a buffer has reserved.
package decode
