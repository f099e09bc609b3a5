package api

import "github.com/highlander-io/highlander/cmd/internal/text"

// Link is what the leader has measured on the way to a destination. Each field is absent if it is zero or not known.
type Link struct {
	SamplesPerSecond int64 `json:"samples_per_second,omitzero"`
	// RequestsCut counts the requests of the last five minutes whose connection broke or fell silent.
	RequestsCut int `json:"requests_cut,omitzero"`
	// AcceptsRepeats says whether the storage accepts a request twice. Only then is a backlog regrouped by series.
	AcceptsRepeats *bool `json:"accepts_repeats,omitzero"`
}

// WindowAdvice says what an out-of-order window gains for a destination that refuses repeats.
const WindowAdvice = "With an out-of-order window of an hour or more, the storage would get a backlog regrouped by " +
	"series: about a tenth of the bytes, and many scrapes in each round trip."

// LinkText describes the way to a destination, for example "240 KiB/s, 12 requests cut in 5 min".
func (d DestinationStatus) LinkText() string {
	sentence := text.Size(d.BytesPerSecond) + "/s"
	if d.RequestsCut > 0 {
		sentence += ", " + text.Count(d.RequestsCut, "request") + " cut in 5 min"
	}
	return sentence
}
