package listener

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/prometheus/exporter-toolkit/web"
	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/config"
)

// webFiles follows the changes of a web configuration file.
type webFiles struct {
	path string

	mu   sync.Mutex
	good *webFile // the last version without an error
}

// readFile returns the present version of the file. With an error, it returns the last good version.
func (f *webFiles) readFile() (*webFile, error) {
	content, err := os.ReadFile(f.path)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || f.good != nil && bytes.Equal(f.good.content, content) {
		return f.good, err
	}
	next, err := parseWebFile(content)
	switch {
	case err != nil:
	case f.good != nil && len(f.good.Users) > 0 && len(next.Users) == 0: // a file is empty for a moment while it is rewritten
		err = errors.New("it no longer has basic_auth_users: turning passwords off needs a restart")
	case f.good != nil && f.good.HasTLS() != next.HasTLS():
		err = errors.New("turning TLS on or off needs a restart")
	default:
		f.good = next
	}
	return f.good, err
}

// webFile is one version of the web configuration file, with the passwords that were checked against it.
type webFile struct {
	*config.WebFile
	content []byte
	anyHash string // the hash of one user's password

	mu    sync.Mutex
	right map[string]loginHash // by user
	wrong map[loginHash]bool
}

// loginHash is a keyed hash of a user and a password.
type loginHash [sha256.Size]byte

// wrongLoginsMax bounds the remembered wrong passwords. A sender with a wrong password repeats it in each request.
const wrongLoginsMax = 1000

func parseWebFile(content []byte) (*webFile, error) {
	parsed, err := config.ParseWebFile(content)
	if err == nil {
		err = parsed.CheckAllowedNames()
	}
	if err != nil {
		return nil, err
	}
	f := &webFile{WebFile: parsed, content: content, right: map[string]loginHash{}, wrong: map[loginHash]bool{}}
	for user, hash := range f.Users {
		if _, err := bcrypt.Cost([]byte(hash)); err != nil {
			return nil, fmt.Errorf("expected a bcrypt hash as the password of user %q", user)
		}
		f.anyHash = hash
	}
	return f, nil
}

func (f *webFile) recallLogin(user string, login loginHash) (isRight, isKnown bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isRight = f.right[user] == login
	return isRight, isRight || f.wrong[login]
}

func (f *webFile) rememberLogin(user string, login loginHash, isRight bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if isRight {
		f.right[user] = login
		return
	}
	if len(f.wrong) == wrongLoginsMax {
		clear(f.wrong)
	}
	f.wrong[login] = true
}

// allowsCertificate checks client_allowed_sans. The toolkit does that only in a full handshake, so not for an open connection or a resumed
// session. It also follows a new version of the file that is refused here, so the certificate may not have been verified.
func (f *webFile) allowsCertificate(state *tls.ConnectionState) bool {
	if f.TLS.AllowedNames == nil || state == nil {
		return true
	}
	toolkit := web.TLSConfig{ClientAllowedSans: f.TLS.AllowedNames}
	return len(state.VerifiedChains) > 0 && toolkit.VerifyPeerCertificate([][]byte{state.PeerCertificates[0].Raw}, nil) == nil
}
