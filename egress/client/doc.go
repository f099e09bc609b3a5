// Package client sends remote-write requests to one endpoint, one attempt at a time, and classifies the result. Its caller reads
// Answer.Outcome, and decides whether the request is sent again.
//
//	Request ─▶ bandwidth limit ─▶ MaySend ─▶ HTTP: credentials, signature, proxy ─▶ classify ─▶ Answer
//
// classify.go holds the one table from an answer to an outcome, and the words by which receivers refuse samples.
//
// # What receivers do with a request that is wrong in part
//
//   - Prometheus, remote write 1.0: it stores nothing of the request and answers 400 with the first fault. Series without a name or with
//     wrong labels it leaves out silently. "out of bounds" is any sample older than half a block's time (an hour) before the newest sample
//     that it has of any series. Native histograms that it does not take it answers 500.
//   - Prometheus, 2.0: it stores the good samples, counts them, and answers 400 with one line for each fault.
//   - Mimir, Grafana Cloud, Cortex, Amazon Managed Service for Prometheus: they store the good samples and answer 400 with the first fault
//     alone. The same samples sent again are accepted, except that a series' older ones are out of order by then.
//   - Thanos Receive: it stores the good samples and answers 409 with one line for all faults.
//   - Thanos and Prometheus before 2.54 take samples from the future by default. Then every sample before that time is "out of bounds", the
//     newest ones included, until the time has come.
//   - VictoriaMetrics: it answers 204. What is outside of its retention it drops silently. It does not speak 2.0: it reads such a request
//     as an empty one, and answers 204 without counts.
//
// # Decisions
//
//   - A refusal is about time only if each of its lines is. Samples that are refused for their time are given up, so words in the labels of
//     a series must not decide it: what follows a brace or a quotation mark does not count.
//   - A sample from the future is no old sample, although Prometheus says "out of bounds" to both. Else one source with a wrong clock could
//     make the caller skip good samples.
//   - A 400 with counts that confirm all samples is a success: an exemplar was refused.
//   - A request may travel as zstd, as vmagent sends it to VictoriaMetrics. There is no question beforehand: an endpoint that answers 400,
//     415 or 500 gets the same request with Snappy at once, and only Snappy from then on if it takes that. After zstd has
//     worked, this must happen twice in a row.
//   - A request waits for bandwidth before it leaves, so that the time-out counts for the answer alone.
//   - Credentials for AWS are looked up with the first request, not by New: if their server does not answer, the request is sent again
//     later.
package client
