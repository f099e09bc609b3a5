package egress

import (
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
)

// Reasons for which samples are dropped: keys of fsm.CursorMove.Dropped and values of the label `reason`.
const (
	// DroppedRelabel: samples that were dropped by write_relabel_configs.
	DroppedRelabel = payload.DroppedRelabel
	// DroppedTooOld: samples that were older than sample_age_limit when their request was prepared, or older than the destination takes.
	DroppedTooOld = "too_old"
	// DroppedOutOfOrder: samples that the destination refused because their series has a newer sample.
	DroppedOutOfOrder = string(client.OutOfOrder)
	// DroppedSkipped: samples that were passed over by an operator's `destination skip`.
	DroppedSkipped = "skipped"
	// DroppedFull: samples that made room under `when_full: drop_oldest`.
	DroppedFull = "full"
	// DroppedRefused: samples that the destination refused, and that could not become dead letters. There was no room, or the answer did
	// not say which samples it means.
	DroppedRefused = payload.DroppedRefused
	// DroppedUnconfirmed: samples of a request that the destination refused in part, without saying how much. Most of them
	// may be stored.
	DroppedUnconfirmed = payload.DroppedUnconfirmed
	// DroppedDisabled: native histograms for a destination with `send_native_histograms: false`.
	DroppedDisabled = payload.DroppedDisabled
	// DroppedInvalid: samples that became invalid by relabelling, and cannot be sent.
	DroppedInvalid = payload.DroppedInvalid
	// DroppedUnsendable: samples of a batch whose body cannot be read, or not be written in the destination's protocol.
	DroppedUnsendable = payload.DroppedUnsendable
)
