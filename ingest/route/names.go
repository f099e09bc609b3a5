package route

import (
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"
)

const nameBytesMax = 256 // longest name of a tenant, group or source

var (
	errNameUTF8    = errors.New("not valid UTF-8")
	errNameControl = errors.New("holds a control character or an invisible one")
)

// CheckName returns an error if a text cannot be the name of a tenant, group or source. Names become metric labels, log fields, table cells
// and, for tenants, headers.
func CheckName(s string) error {
	if len(s) > nameBytesMax {
		return fmt.Errorf("longer than %d bytes", nameBytesMax)
	}
	if !utf8.ValidString(s) {
		return errNameUTF8
	}
	for _, c := range s {
		if unicode.IsControl(c) || unicode.In(c, unicode.Cf, unicode.Zl, unicode.Zp) { // invisible characters are not allowed: two names must not look alike
			return errNameControl
		}
	}
	return nil
}
