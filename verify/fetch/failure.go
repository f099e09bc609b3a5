package fetch

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"

	"github.com/highlander-io/highlander/internal/auth"
)

// Failure is an error of a server or a storage.
type Failure struct {
	error
	// Summary contains the host and the kind of error. Unlike the error, it never quotes a file or a response.
	Summary string
	// IsDown is set if the endpoint is not running, is still starting, or is cut off.
	IsDown bool
}

func (f *Failure) Unwrap() error { return f.error }

// isDown returns Failure.IsDown. Unlike IsUnavailable, it excludes errors that the operator can fix in a setting, such
// as a wrong scheme or certificate.
func isDown(err error) bool {
	if failed, isOfNetwork := errors.AsType[*net.OpError](err); isOfNetwork {
		return failed.Op != "remote error" // a TLS alert
	}
	if failed, isOfRequest := errors.AsType[*url.Error](err); isOfRequest {
		return failed.Timeout() || errors.Is(err, io.EOF)
	}
	return hasStatus(err, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout)
}

// fail returns a Failure that wraps explained, the full message for the user. cause is the original error. The
// Failure's summary is derived from cause, and contains no secrets.
func (c *client) fail(cause, explained error) error {
	failure := c.failAs(kindOf(cause), explained)
	failure.IsDown = isDown(cause)
	return failure
}

// failAs wraps err in a Failure whose summary is the endpoint's host followed by kind.
func (c *client) failAs(kind string, err error) *Failure {
	return &Failure{error: err, Summary: c.base.Host + " " + kind}
}

// kindOf describes an error for Failure.Summary. It uses only fixed phrases and the status code, because the summary is
// shown on the web port, and the text of an error may contain a secret.
func kindOf(err error) string {
	var refused *statusError
	var certificate *tls.CertificateVerificationError
	var file *os.PathError
	var failed *url.Error
	switch {
	case IsLimit(err):
		return "refused a query because of a limit"
	case errors.As(err, &refused):
		return fmt.Sprint("responded with status ", refused.status)
	case errors.As(err, &certificate):
		return "had a certificate that is not trusted"
	case errors.As(err, &file):
		return "had credentials that cannot be read"
	case errors.As(err, new(auth.Error)):
		return "could not be queried, because the login failed"
	case errors.As(err, &failed) && failed.Timeout():
		return "timed out"
	case errors.As(err, &failed):
		return "was unreachable"
	case errors.Is(err, errTooLarge):
		return "sent a response that is too large"
	case errors.Is(err, errNoAPI):
		return "did not respond like the Prometheus API"
	}
	return "sent a partial or damaged response"
}
