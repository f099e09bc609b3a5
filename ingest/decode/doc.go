// Package decode decompresses and scans the bodies of write requests, within one budget of memory. Live and buffered
// requests are read by the same rules.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - budget: the limit on the memory of all requests in flight.
//   - to reserve, or to charge: to count memory against the budget. Buffer.charged is what a buffer has reserved.
package decode
