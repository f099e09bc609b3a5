// Package profile knows what a storage allows. A Profile collects what the storage's responses have shown, and Decide
// combines that with what the configuration declares. Decide is pure. Other packages act on its result, and do not ask
// which program the storage is.
//
// To support a quirk of a program, add its evidence to Shown, and derive a field of Allowed from that. Package client
// sets the evidence with Profile.Record, and payload or send acts on the field.
package profile

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// SpanMax is the longest time between two samples of one series in a request.
	SpanMax = 15 * time.Minute
	// victoriaRetention is the default retention of VictoriaMetrics, within which it accepts samples in any order.
	victoriaRetention = 30 * 24 * time.Hour
)

// Fact is an answer that may not be known yet.
type Fact uint8

// The answers.
const (
	Unknown Fact = iota
	No
	Yes
)

// Known returns Yes or No.
func Known(isTrue bool) Fact {
	if isTrue {
		return Yes
	}
	return No
}

// Product is the program that a destination's start page names.
type Product uint8

// The products.
const (
	UnknownProduct  Product = iota // such as a proxy that passes on only writes
	VictoriaMetrics                // the single node, or the vminsert of a cluster
	VMAgent
)

// Declared is what the configuration says about a storage.
type Declared struct {
	Protocol       wire.Protocol
	Window         time.Duration // out_of_order_time_window; zero: not known; negative: the storage has none
	AcceptsRepeats Fact
	NewestFirst    bool
	HasCompression bool // the operator has chosen one
	IsOneDatabase  bool // all samples go to the same tenant
}

// Shown is what the responses of a storage have shown.
type Shown struct {
	// NamesHost is whether the last response had the header X-Server-Hostname. VictoriaMetrics and vmagent send it, but
	// vmauth also adds it in front of any storage.
	NamesHost Fact
	// ShakesHands is whether it has returned the handshake of VictoriaMetrics and vmagent. It is asked before native
	// histograms are sent, and before a window is tested if the start page names no product.
	ShakesHands     Fact
	Product         Product
	StreamDedupFlag string
	IsHighlander    Fact // whether the destination's own response came from a highlander
	RefusesV2       bool // it has refused remote write 2.0, and has not confirmed a request in it since
	ConfirmsV2      bool // it has confirmed a request in remote write 2.0, and has not refused one since
	// HasContradiction says that ContradictsWindow is true for some tenant.
	HasContradiction bool

	// These are about one tenant, because each may have its own limits.
	RepeatedAge       time.Duration // the highest age at which a sample was accepted a second time
	RefusesRepeats    bool
	ContradictsWindow bool // it has refused a repeat within the declared window
}

// IsIdentified reports whether more than the header shows that the storage is VictoriaMetrics or vmagent.
func (s Shown) IsIdentified() bool { return s.Product != UnknownProduct || s.ShakesHands == Yes }

// Allowed is how a storage may be used.
type Allowed struct {
	Repeats
	Order
	// IsOnlyV1 says that the storage gets only remote write 1.0, and so custom buckets of 2.0 as classic series.
	IsOnlyV1 bool
	// NeedsV2ForHistograms says that a 1.0 request with native histograms must be sent as 2.0.
	NeedsV2ForHistograms bool
	CustomBuckets        CustomBuckets
	// MayAskHandshake says that the handshake can settle CustomBuckets, also if the request for the header has failed.
	MayAskHandshake bool
	// ReadsZstd says that zstd can be advised, because the storage reads it and the operator has made no choice.
	ReadsZstd bool
	// StreamDedupFlag is the flag with which the storage keeps only one sample of a series per interval of arrival.
	StreamDedupFlag string
	// RemembersMetadata says that metadata need not come with the samples that it describes. Vector, which may be behind
	// a vmagent, takes a sample's type from the same request.
	RemembersMetadata bool
}

// Repeats says how much sample time a request may span per series. A request whose response is lost is sent again, and
// a storage without an out-of-order window then refuses all but the newest sample of each series.
type Repeats struct {
	// Span is the most that may be planned. Zero means one sample per series.
	Span time.Duration
	// SafeSpan is the most that may be sent without a further test, at any age.
	SafeSpan time.Duration
	// TestedAge is the highest age at which the storage has accepted a repeat.
	TestedAge time.Duration
	// TrustsWindow says that a request within the declared window needs no test.
	TrustsWindow bool
	// MayTestRepeats says that sending a sample again could show more.
	MayTestRepeats bool
	// AreRuledOut says that the configuration forbids repeats, whatever an earlier leader has found.
	AreRuledOut bool
}

// Order describes how far newer samples may be sent ahead of older ones.
type Order struct {
	// Reach is how far new samples may get ahead of a backlog. Reason says why that is trusted, or else why it is zero.
	Reach  time.Duration
	Reason string
	// MayTestWindow says that sending samples again can confirm the declared window.
	MayTestWindow bool
	// MayReorder says that a live request need not wait for earlier ones with the same series.
	MayReorder bool
}

// CustomBuckets says what is done with histograms with custom buckets that a source has sent by remote write 1.0.
// VictoriaMetrics confirms them, and stores false buckets.
type CustomBuckets uint8

// The values of CustomBuckets.
const (
	AskForHeader    CustomBuckets = iota // first send an empty request
	AskForHandshake                      // first send the handshake
	Keep
	ConvertForHeader
	ConvertForHandshake
)

// IsConverted reports whether the histograms become classic series.
func (c CustomBuckets) IsConverted() bool { return c >= ConvertForHeader }

// Reliable returns the part of an out-of-order window that is relied on: nine tenths.
func Reliable(window time.Duration) time.Duration { return window - window/10 }

// Decide returns what a storage allows.
func Decide(d Declared, s Shown) Allowed {
	if s.NamesHost != Yes { // another program responds now
		s.Product = UnknownProduct
		s.StreamDedupFlag = ""
	}
	// VictoriaMetrics and vmagent refuse no sample for its time, so a test would only store copies. A declared window
	// goes untested only if more than the header says so, because a wrong one can lose a backlog.
	acceptsAnyAge := s.NamesHost == Yes && (!d.reliesOnWindow() || s.IsIdentified())
	// If all sources send 1.0, only the handshake shows that VictoriaMetrics does not read 2.0. GreptimeDB returns the
	// handshake too, but confirms 2.0, and accepts native histograms only in that protocol.
	needsV2 := d.Protocol == wire.V2 && s.ShakesHands == Yes && s.ConfirmsV2
	isOnlyV1 := d.Protocol == wire.V1 || s.RefusesV2 || s.ShakesHands == Yes && !needsV2
	customBuckets := decideCustomBuckets(s, isOnlyV1)
	return Allowed{
		Repeats:         decideRepeats(d, s, acceptsAnyAge),
		Order:           decideOrder(d, s, acceptsAnyAge),
		IsOnlyV1:        isOnlyV1,
		CustomBuckets:   customBuckets,
		MayAskHandshake: s.ShakesHands == Unknown && !customBuckets.IsConverted(),
		// A highlander behind vmauth has the header too.
		ReadsZstd:         !d.HasCompression && (s.NamesHost == Yes || s.ShakesHands == Yes) && s.IsHighlander != Yes,
		StreamDedupFlag:   s.StreamDedupFlag,
		RemembersMetadata: s.Product == VictoriaMetrics,

		NeedsV2ForHistograms: needsV2,
	}
}

// reliesOnWindow reports whether repeats are expected to be accepted because of the declared window.
func (d Declared) reliesOnWindow() bool { return d.Window > 0 && d.AcceptsRepeats != No }

func decideRepeats(d Declared, s Shown, acceptsAnyAge bool) Repeats {
	const unlimited = time.Duration(math.MaxInt64)
	switch {
	case d.AcceptsRepeats == Yes && d.Window <= 0:
		return Repeats{Span: SpanMax, SafeSpan: unlimited}
	case d.AcceptsRepeats == No, d.Window < 0: // a batch that has several samples of a series is sent as it came
		return Repeats{SafeSpan: unlimited, AreRuledOut: true}
	case s.RefusesRepeats:
		return Repeats{}
	}
	r := Repeats{
		SafeSpan:       s.RepeatedAge * 5 / 4, // the requests of one backlog differ a little in their spans
		TestedAge:      s.RepeatedAge,
		TrustsWindow:   d.Window > 0 && !s.ContradictsWindow,
		MayTestRepeats: !acceptsAnyAge,
	}
	// A vmagent forwards samples to a storage that may have no out-of-order window.
	if acceptsAnyAge && (s.Product != VMAgent || d.Window > 0) {
		r.SafeSpan = unlimited
	}
	if r.SafeSpan > 0 || r.TrustsWindow {
		r.Span = SpanMax
	}
	// Two requests may be unfinished at once, and the older one must still be within the window when it is retried.
	if d.Window > 0 {
		r.Span = min(r.Span, d.Window/2)
	}
	return r
}

func decideOrder(d Declared, s Shown, acceptsAnyAge bool) Order {
	o := Order{MayTestWindow: d.Window > 0 && !acceptsAnyAge}
	switch {
	case !d.NewestFirst:
		o.Reason = "newest_first is not set"
	case d.Window < 0:
		o.Reason = "out_of_order_time_window says that the storage has no window"
	case s.HasContradiction:
		o.Reason = "the storage does not have the window that is set in out_of_order_time_window"
	case o.MayTestWindow:
		o.Reach = Reliable(d.Window)
		o.Reason = "repeats were accepted"
	case d.Window > 0:
		o.Reach = Reliable(d.Window)
		o.Reason = "as configured; this destination accepts every sample, so the window cannot be confirmed"
	case s.Product == VictoriaMetrics:
		o.Reach = Reliable(victoriaRetention)
		o.Reason = "the default retention of VictoriaMetrics"
	case s.Product == VMAgent:
		o.Reason = "this is a vmagent; set out_of_order_time_window to the window of the storage behind it"
	default:
		o.Reason = "the storage's window is not known; set out_of_order_time_window"
	}
	// Reordering can send samples twice. The manual asks for deduplication only if no window is declared.
	o.MayReorder = o.Reach > 0 && s.Product == VictoriaMetrics && d.Window == 0
	return o
}

// decideCustomBuckets heeds the header only for a storage that gets 1.0: vmauth may be in front of one that reads 2.0.
func decideCustomBuckets(s Shown, isOnlyV1 bool) CustomBuckets {
	switch {
	case isOnlyV1 && s.ShakesHands == Yes:
		return ConvertForHandshake
	case isOnlyV1 && s.NamesHost == Unknown:
		return AskForHeader
	case isOnlyV1 && s.NamesHost == Yes:
		return ConvertForHeader
	case s.ShakesHands == Unknown:
		return AskForHandshake
	}
	return Keep
}
