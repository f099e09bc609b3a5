// Package gaps finds the periods of sample time in which no samples of a group were accepted, and records them in the
// replicated list of gaps.
//
// If a group has `up`, its times are used, because exporters' own timestamps would hide gaps. A sender without a
// regular interval has no gaps.
//
// The state has each group's interval and provisional gaps, so a healthy group costs no entry in the log. The next
// leader resumes from these, at the group's newest accepted sample.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - gap: a time between two scrapes of a group that is longer than fsm.GapThreshold for its interval.
//   - interval: a group's usual scrape interval, in milliseconds. It is 0 while none is known.
//   - idle period: a time without scrapes after all watched series have ended. It becomes a gap only if one of them
//     comes back.
//   - to narrow a gap: to shorten or split it, because a scrape inside it has arrived.
//   - silence: a time in which a group sends no requests although they would be accepted. It is recorded as a
//     provisional gap without an end.
//   - watched series: one of the few series from which a group's interval is learned.
//   - ended series: a watched series that has had a stale marker.
package gaps
