// Package decode decompresses and scans the bodies of write requests, within one budget of memory. Live and buffered
// requests are read by the same rules.
//
//	budget.go       Budget and Buffer: memory is reserved before it is allocated
//	request.go      Request: the body of one source, with its id
//	scan.go         Request.Decode, and Scan, its result
//	rejections.go   the bad series of a scan, by reason
//	in_order.go     InOrder: many bodies on all cores, used in their order
//
// # Terms
//
//   - source: one Prometheus server, or another remote-write sender. A group is the sources that scrape the same
//     targets.
//   - buffered request: a request that was kept on disk, in the standby buffer, because its source was not the one
//     whose samples are stored. A live request has just arrived.
//   - scan: to parse a decompressed body and validate its series; also the result of that.
//   - bad series: a series that the scan has rejected. The other series of its request are still stored.
//   - budget: the limit on the memory of all requests in flight.
//   - to reserve, or to charge: to count memory against the budget. Buffer.charged is what a buffer has reserved.
//   - batch: an entry of the Raft log with samples of one request.
package decode
