package sitelink

import "time"

// TooOldIn has the seconds until waiting samples are too old, by the setting that limits their age. A field is nil if
// that setting is missing, and 0 if they are too old already.
type TooOldIn struct {
	// Window applies only if another sender advances the newest sample of the tenant, from which the storage measures it.
	Window   *uint64 `json:"out_of_order_time_window,omitempty"`
	AgeLimit *uint64 `json:"sample_age_limit,omitempty"`
}

// After returns the times that are left once the samples have waited longer.
func (t TooOldIn) After(waited time.Duration) TooOldIn {
	shorten := func(seconds *uint64) *uint64 {
		if seconds == nil {
			return nil
		}
		return new(*seconds - min(*seconds, uint64(max(waited, 0)/time.Second)))
	}
	return TooOldIn{shorten(t.Window), shorten(t.AgeLimit)}
}

// Within returns the times that end within some seconds. It omits a window that ends no sooner than the age limit,
// because the storage never gets such samples.
func (t TooOldIn) Within(seconds float64) TooOldIn {
	if t.Window != nil && (float64(*t.Window) > seconds || t.AgeLimit != nil && *t.AgeLimit <= *t.Window) {
		t.Window = nil
	}
	if t.AgeLimit != nil && float64(*t.AgeLimit) > seconds {
		t.AgeLimit = nil
	}
	return t
}

// Min returns the shorter time of each setting.
func (t TooOldIn) Min(other TooOldIn) TooOldIn {
	shorter := func(a, b *uint64) *uint64 {
		if a == nil || b != nil && *b < *a {
			return b
		}
		return a
	}
	return TooOldIn{shorter(t.Window, other.Window), shorter(t.AgeLimit, other.AgeLimit)}
}
