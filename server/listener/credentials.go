package listener

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"hash/maphash"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/ingest"
)

// credentials checks the password and the certificate of each request against the web configuration file. bcrypt takes long for each
// password. So the results are remembered, by keyed hashes, until the file changes.
//
// Prometheus' toolkit does not check the passwords: it reads the file by itself, and lets everybody pass while `cp` rewrites that.
type credentials struct {
	files      *webFiles
	next       http.Handler
	probePaths []string
	key        []byte
	matches    func(hash, password string) bool

	// Each client address belongs to one of these queues. Passwords that are not remembered are checked one at a time in each queue. So a
	// flood of them delays only the addresses of one queue.
	queues [256]passwordQueue
	seed   maphash.Seed
}

func newCredentials(files *webFiles, next http.Handler) *credentials {
	var oneCore sync.Mutex
	matches := func(hash, password string) bool {
		oneCore.Lock()
		defer oneCore.Unlock()
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	}
	return &credentials{files: files, next: next, key: []byte(rand.Text()), matches: matches, seed: maphash.MakeSeed()}
}

// ServeHTTP serves a request, and tells ingest who the client is: the user whose password was correct, and the names in the verified
// certificate.
func (c *credentials) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	file, broken := c.files.readFile()
	for name, value := range file.HTTP.Headers {
		w.Header().Set(name, value)
	}
	if !file.allowsCertificate(r.TLS) {
		rejectRequest(w, http.StatusForbidden, "client_allowed_sans no longer names this certificate")
		return
	}
	var client ingest.Client
	if len(file.Users) > 0 || broken != nil { // a broken file may be meant to add the first user
		if c.isProbe(r) {
			c.next.ServeHTTP(statusOnly{w}, r)
			return
		}
		switch isRight, isKnown := c.checkPassword(file, r); {
		case !isRight && broken != nil: // after a 401 the sender would drop its samples
			rejectRequest(w, http.StatusServiceUnavailable, "the web configuration file has an error; try again")
			return
		case !isKnown:
			rejectRequest(w, http.StatusServiceUnavailable, "too many passwords to check; try again")
			return
		case !isRight:
			w.Header().Set("WWW-Authenticate", "Basic")
			rejectRequest(w, http.StatusUnauthorized, "Unauthorized")
			return
		}
		client.User, _, _ = r.BasicAuth()
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		certificate := r.TLS.VerifiedChains[0][0]
		if name := certificate.Subject.CommonName; name != "" {
			client.Certificates = append(client.Certificates, name)
		}
		client.Certificates = append(client.Certificates, certificate.DNSNames...)
	}
	c.next.ServeHTTP(w, r.WithContext(ingest.WithClient(r.Context(), client)))
}

// isProbe says whether a request without a password asks for one of the probe paths, in its plain spelling.
func (c *credentials) isProbe(r *http.Request) bool {
	isRead := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0
	return isRead && r.Header.Get("Authorization") == "" && slices.Contains(c.probePaths, r.URL.EscapedPath())
}

// statusOnly leaves out the body of a response, which may name nodes and errors.
type statusOnly struct{ http.ResponseWriter }

func (statusOnly) Write(body []byte) (int, error) { return len(body), nil }

// rejectRequest answers with an error. net/http first waits for the request's body: a stranger must not hold a connection that way.
func rejectRequest(w http.ResponseWriter, status int, text string) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second)) // it fails only if the connection is closed
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, text, status)
}

// checkPassword says whether the password of a request is right. isKnown is false if too many passwords wait for their check.
func (c *credentials) checkPassword(file *webFile, r *http.Request) (isRight, isKnown bool) {
	user, password, given := r.BasicAuth()
	if !given {
		return false, true
	}
	mac := hmac.New(sha256.New, c.key)
	_, _ = mac.Write([]byte(user + ":" + password)) // this text is unique, because no name of a user has a colon
	login := loginHash(mac.Sum(nil))
	if isRight, isKnown = file.recallLogin(user, login); isKnown {
		return isRight, true
	}
	queue := &c.queues[maphash.String(c.seed, hostOf(r.RemoteAddr))%uint64(len(c.queues))]
	if !queue.enter() {
		return false, false
	}
	defer queue.leave()
	if isRight, isKnown = file.recallLogin(user, login); isKnown || r.Context().Err() != nil {
		return isRight, isKnown // the same password was checked meanwhile, or the client has stopped waiting
	}
	hash, isUser := file.Users[user]
	if !isUser {
		hash = file.anyHash // the answer to an unknown user takes as long as any other, so it does not show which users exist
	}
	isRight = c.matches(hash, password) && isUser
	file.rememberLogin(user, login, isRight)
	return isRight, true
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// passwordQueue lets one password be checked at a time, while the others wait.
type passwordQueue struct {
	mu      sync.Mutex
	waiting atomic.Int32 // passwords that wait, and the one that is being checked
}

// waitingMax bounds the passwords in a queue. More would use up the connections of the web port.
const waitingMax = 64

// enter waits until no other password of the queue is being checked. If too many wait already, it returns false at once.
func (q *passwordQueue) enter() bool {
	if q.waiting.Add(1) > waitingMax {
		q.waiting.Add(-1)
		return false
	}
	q.mu.Lock()
	return true
}

// leave ends the check of a password and lets the next one begin.
func (q *passwordQueue) leave() {
	q.mu.Unlock()
	q.waiting.Add(-1)
}
