package port

import "net/http"

const WaitingMax = waitingMax

// WithPasswordCheck returns the handler of a port with this web configuration file. isRight replaces the toolkit, so that a test can delay
// a check.
func WithPasswordCheck(path string, next http.HandlerFunc, isRight func(password string) bool) http.Handler {
	c := newCredentials(path, next)
	c.toolkit = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); isRight(password) {
			notePassed(w, r)
		} else {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	return c
}
