// Package proxy serves the HTTP API to the programs on one host, with the failover of the Go client. It adds two
// streams, which follow a prefix and hold a lock.
package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	nethttp "net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// warningInterval is the least time between two warnings of failed requests.
const warningInterval = 10 * time.Second

// Config holds the settings of a proxy.
type Config struct {
	// Client connects to the cluster. Its credentials, if it has any, serve the requests that bring no token.
	Client *client.Client
	// Names lists the host names under which programs may reach the proxy, besides localhost and IP addresses.
	Names []string
	Log   hclog.Logger
}

type proxy struct {
	callers    callers
	access     http.Access
	onLoopback bool
	log        hclog.Logger
	warnings   rate.Sometimes
	// locks counts the requests for a lock, until it has been released.
	locks sync.WaitGroup
}

// ServeHTTP implements http.Handler.
func (p *proxy) ServeHTTP(w nethttp.ResponseWriter, r *nethttp.Request) {
	err := p.serve(w, r)
	if err == nil {
		return
	}
	if errors.As(err, new(*client.UnreachableError)) || errors.Is(err, command.ErrOutcomeUnknown) {
		p.warnings.Do(func() { p.log.Warn("a request has failed", "error", err) })
	}
	client.WriteError(w, r, err)
}

// serve returns an error only if the response has not begun.
func (p *proxy) serve(w nethttp.ResponseWriter, r *nethttp.Request) error {
	if refusal := p.access.CheckSource(r, p.onLoopback); refusal != nil {
		return &client.Error{Status: refusal.Status, Code: refusal.Code, Message: refusal.Text, Hint: refusal.Hint}
	}
	if r.URL.Path == "/healthz" {
		_, _ = io.WriteString(w, "ok\n") // The caller may be gone.
		return nil
	}
	c, err := p.callers.clientFor(r)
	if err != nil {
		return err
	}

	rest, isOwn := strings.CutPrefix(r.URL.Path, "/v1/proxy/")
	switch route, argument, _ := strings.Cut(rest, "/"); {
	case !isOwn:
		return c.Forward(w, r)
	case route == "follow" && r.Method == nethttp.MethodGet:
		return follow(w, r, c, argument)
	case route == "lock" && r.Method == nethttp.MethodPost:
		return p.hold(w, r, c, argument)
	}
	return &client.Error{
		Status: nethttp.StatusNotFound, Code: "unknown_path", Message: "Invalid request: " + r.Method + " " + r.URL.Path,
		Hint: "the proxy's own routes are GET /v1/proxy/follow/PREFIX and POST /v1/proxy/lock/KEY",
	}
}

// parameters returns the query of a request for a stream. It rejects other parameters than the token and the given
// ones, because they may ask for a guarantee.
func parameters(r *nethttp.Request, known ...string) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	for name := range q {
		if name != "token" && !slices.Contains(known, name) {
			err = cmp.Or(err, fmt.Errorf("there is no parameter %q", name))
		}
	}
	if err != nil {
		return nil, badRequest("Invalid query: "+err.Error(), "the route takes "+strings.Join(known, ", "))
	}
	return q, nil
}

func badRequest(message, hint string) error {
	return &client.Error{Status: nethttp.StatusBadRequest, Code: "bad_request", Message: message, Hint: hint}
}
