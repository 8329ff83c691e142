package client

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// A wrong address may lead to some other web server, which may even respond with status 200. Each
// call therefore checks that the response has the form that a Holdfast node would send. Any other
// response is called foreign: the request had no effect, and the client tries the next server.

// foreignError returns the error for a response that cannot have come from a Holdfast node. The
// last argument briefly describes the response.
func foreignError(s server, res *http.Response, what string) error {
	e := &Error{
		Address: s.address, Status: res.StatusCode, foreign: true, Reason: command.ReleasedReason("", what),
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

// isMisconfigured reports whether err is an UnreachableError that a retry cannot fix, because every
// server is not Holdfast, does not speak TLS, or has an untrusted certificate.
func isMisconfigured(err error) bool {
	var unreachable *UnreachableError
	return errors.As(err, &unreachable) && !slices.ContainsFunc(unreachable.Tries, func(t Try) bool {
		var apiErr *Error
		var certificate *tls.CertificateVerificationError
		return !(errors.As(t.Err, &apiErr) && apiErr.foreign) && !errors.As(t.Err, &certificate) && !errors.Is(t.Err, http.ErrSchemeMismatch)
	})
}

// isUnexpectedJSON reports whether err is a JSON syntax or type error, as opposed to a truncated
// stream.
func isUnexpectedJSON(err error) bool {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	return errors.As(err, &syntax) || errors.As(err, &kind)
}
