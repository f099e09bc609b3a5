package listener

import (
	"net/http"

	"github.com/highlander-io/highlander/test/expect"
)

const WaitingMax = waitingMax

// WithPasswordCheck returns the handler of a port with this web configuration file. isRight replaces bcrypt, so that a test can delay a
// check.
func WithPasswordCheck(path string, next http.HandlerFunc, isRight func(password string) bool) http.Handler {
	c := newCredentials(&webFiles{path: path}, next)
	expect.Value(c.files.readFile())
	c.matches = func(_, password string) bool { return isRight(password) }
	return c
}
