package client

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/tlsfiles"
)

// A wrong address may lead to some other web server, which may even respond with status 200. Each
// call therefore checks that the response has the form that a Holdfast node would send. Any other
// response is called foreign: the request had no effect, and the client tries the next server.

// foreignError returns the error for a response that cannot have come from a Holdfast node. The
// last argument briefly describes the response.
func foreignError(s server, res *http.Response, what string) error {
	e := &Error{
		Address: s.address, Status: res.StatusCode, foreign: true,
		Message: "not a Holdfast node: it responded with " + res.Status,
		Hint:    "use the address of a node's client port",
	}
	switch {
	// A node's HTTPS port also sends this text.
	case strings.Contains(what, "HTTP request to an HTTPS server"):
		e.Message, e.Hint = "the server requires TLS", "put https:// before the address"
		if strings.HasPrefix(s.address, "unix://") {
			e.Hint = "use https+" + s.address
		}
	case res.StatusCode == http.StatusRequestEntityTooLarge:
		e.Message = "a proxy rejected the request with " + res.Status
		e.Hint = "raise the proxy's limit on request bodies, such as client_max_body_size in nginx, or connect to a node directly"
	case slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired}, res.StatusCode):
		e.Message = "a proxy or another server rejected the request with " + res.Status
		e.Hint = "check the proxy's access rules, HTTP_PROXY and NO_PROXY, or use the address of a node's client port"
	case !strings.HasSuffix(res.Status, what):
		e.Message += fmt.Sprintf(", %.80s", what)
	}
	return e
}

// isMisconfigured reports whether err is an UnreachableError that a retry cannot fix.
func isMisconfigured(err error) bool {
	unreachable, ok := errors.AsType[*UnreachableError](err)
	return ok && unreachable.Misconfigured()
}

// Misconfigured reports whether a retry cannot help, because every server is not Holdfast, does not
// speak TLS, has an untrusted certificate, or requires a certificate of a client that has none.
func (e *UnreachableError) Misconfigured() bool {
	return !slices.ContainsFunc(e.Tries, func(t Try) bool {
		apiErr, _ := errors.AsType[*Error](t.Err)
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](t.Err)
		_, anonymous := errors.AsType[noCertificateError](t.Err)
		wrongServer := (apiErr != nil && apiErr.foreign) || errors.Is(t.Err, http.ErrSchemeMismatch)
		return !wrongServer && !untrusted && !anonymous
	})
}

// noCertificateError is a server's demand for a client certificate, if the client has none that could be renewed.
type noCertificateError struct{ error }

func (e noCertificateError) Unwrap() error { return e.error }

// failedTry returns the record of an attempt at s that no node has responded to.
func (c *Client) failedTry(s server, err error) Try {
	conf := c.cfg.TLS
	mayHaveOne := c.cfg.HTTP != nil || (conf != nil && (len(conf.Certificates) > 0 || conf.GetClientCertificate != nil))
	if !mayHaveOne && strings.Contains(alertOf(err), "certificate") {
		err = noCertificateError{err}
	}
	if alertOf(err) != "" || errors.As(err, new(*tls.CertificateVerificationError)) {
		if why := tlsfiles.Ignored(conf); why != nil {
			err = fmt.Errorf("%w; the client uses the earlier contents of a TLS file: %v", err, why)
		}
	}
	return Try{Address: s.address, Err: err}
}

// alertOf returns the text of the TLS alert with which a server has ended a connection, or "".
func alertOf(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return op.Err.Error()
	}
	return ""
}

// isUnexpectedJSON reports whether err is a JSON syntax or type error, as opposed to a truncated
// stream.
func isUnexpectedJSON(err error) bool {
	return errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError))
}
