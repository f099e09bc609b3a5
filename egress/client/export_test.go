package client

import "time"

const (
	TextBytesMax = textBytesMax
	WordBytesMax = wordBytesMax
)

// SetConnAgeMax changes the age at which connections are renewed, until restore is called.
func SetConnAgeMax(age time.Duration) (restore func()) {
	before := connAgeMax
	connAgeMax = age
	return func() { connAgeMax = before }
}
