package harness

import (
	"bytes"
	"io"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// WriteTo sends one remote-write request to a URL, again and again until it is accepted.
func WriteTo(t testing.TB, address string, points ...Point) {
	t.Helper()
	expect.Eventually(t, "a write to "+address, func() error {
		response, err := webClient.Post(address, ContentV1, bytes.NewReader(EncodeV1(points)))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return expect.ErrorUnless(response.StatusCode/100 == 2, "%s: %s", response.Status, body)
	})
}
