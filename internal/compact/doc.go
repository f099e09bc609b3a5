// Package compact encodes remote write 1.0 requests for the link between two highlander clusters. The labels of a
// series cross the link once, and later requests refer to them by a number. Decoding restores the protobuf message
// byte for byte, whatever it contains. The package does no I/O.
//
//	message ─▶ Session.Encode ─▶ body ─▶ Parse ─▶ Dictionaries.Decode ─▶ message
//
// FORMAT.md specifies the body and the HTTP exchange, and DECISIONS.md explains the design.
//
// # Invariants
//
//  1. Decode returns a message, and learns from a body, only if the message has the checksum that the body declares.
//  2. Within one generation of a session, an id never changes its key. Bodies may be lost, repeated or reordered.
//  3. A body defines each of its keys until the receiver has acknowledged a body with that definition.
//  4. Either end may forget everything at any time. That costs bytes, but no samples.
package compact
