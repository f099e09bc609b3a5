package web

import (
	"math"
	"regexp"
	"strconv"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// luminance returns the relative luminance, as WCAG defines it, of a colour with three or six hexadecimal digits.
func luminance(hex string) (sum float64) {
	digits := len(hex) / 3
	for i, weight := range []float64{0.2126, 0.7152, 0.0722} {
		value := float64(expect.Value(strconv.ParseUint(hex[i*digits:][:digits], 16, 8))) / (math.Pow(16, float64(digits)) - 1)
		if value <= 0.04045 {
			sum += weight * value / 12.92
		} else {
			sum += weight * math.Pow((value+0.055)/1.055, 2.4)
		}
	}
	return sum
}

func TestTextHasEnoughContrast(t *testing.T) {
	schemes := regexp.MustCompile(`:root \{[^}]*\}`).FindAllString(pageStyle, -1)
	expect.Equal(t, "colour schemes", len(schemes), 2)
	for _, scheme := range schemes {
		colour := func(name string) string {
			return regexp.MustCompile("--" + name + `: #(\w+)`).FindStringSubmatch(scheme)[1]
		}
		for _, text := range []string{"text", "dim", "good", "warn", "bad", "plot"} {
			for _, background := range []string{"page", "card"} {
				a, b := luminance(colour(text))+0.05, luminance(colour(background))+0.05
				if ratio := max(a, b) / min(a, b); ratio < 4.5 {
					t.Errorf("--%s #%s on #%s has a contrast of %.2f, want 4.5", text, colour(text), colour(background), ratio)
				}
			}
		}
	}
}
