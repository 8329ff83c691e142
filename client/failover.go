package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// failure classifies an error by whether the request should fail over.
type failure int

const (
	// final means that every server would respond in the same way.
	final failure = iota
	// elsewhere means that the request had no effect, and another server may succeed.
	elsewhere
	// uncertain means that the server failed and a write may have taken effect. The request fails
	// over only if it is safe to repeat.
	uncertain
)

// failures lists the error codes that only the HTTP API has, unless they are final.
var failures = map[string]failure{
	"too_many_connections": elsewhere,
	codeUnreachable:        elsewhere,
	"request_stalled":      elsewhere,
	"request_cancelled":    uncertain,
	"internal":             uncertain,
}

// failure classifies e by its code, or by its status if it has no known code.
func (e *Error) failure() failure {
	if f, ok := failures[e.Code]; ok {
		return f
	}
	switch {
	case command.ClassUncertain.HasCode(e.Code):
		return uncertain
	case command.ClassesElsewhere.HasCode(e.Code), e.local, e.foreign, e.throttled():
		return elsewhere
	case e.fromProxy(), e.Code == codeCutOff, e.Status == http.StatusServiceUnavailable:
		return uncertain
	}
	return final
}

// failureOf classifies the error of one attempt. Network errors and other errors without a response
// are uncertain.
func failureOf(err error) failure {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		return apiErr.failure()
	}
	return uncertain
}

// mayHaveHappened reports whether a write that failed with err may have been carried out.
func mayHaveHappened(err error) bool {
	apiErr, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	return ok && apiErr.failure() == uncertain
}

// scope says which servers may respond to a request.
type scope int

const (
	// anyServer is for requests about the cluster, which fail over normally.
	anyServer scope = iota
	// firstReached is for requests about the responding server, whose error responses are final.
	firstReached
	// firstSeed is for requests that must go to the first server in Config.Addresses and no other.
	firstSeed
)

// tryServers is like tryEach, but waits and starts again if the request ends at a rate limit. It gives
// up if the waits would exceed the client's timeout or the deadline of ctx.
func (c *Client) tryServers(ctx context.Context, r request, try func(server) (sent bool, err error)) error {
	if o := effectsOf(ctx, &r); o != nil && o.dryRun {
		r.write = false // It changes nothing, so it fails over like a read.
	}
	for waited := time.Duration(0); ; {
		err := c.tryEach(ctx, r, try)
		limited, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
		if !ok || limited.retryAfter == 0 {
			return err
		}
		waited += limited.retryAfter
		deadline, bounded := ctx.Deadline()
		if waited > c.timeout || (bounded && time.Until(deadline) <= limited.retryAfter) || !retry.Sleep(ctx, limited.retryAfter) {
			return err
		}
	}
}

// tryEach attempts a request at each server in turn by calling the given function, starting with
// the current server. It stops when an attempt succeeds, fails with an error that every server
// would return, or leaves the outcome of a write unknown. The current server advances past each
// server that fails, so later requests do not try that server first.
func (c *Client) tryEach(ctx context.Context, r request, try func(server) (sent bool, err error)) error {
	if ctx.Err() != nil {
		return context.Cause(ctx) // Do not count this as a server's failure.
	}

	var (
		plan      = c.newAttempts(ctx, &r)
		unreached []Try
		rejection error // the last error response of a node
	)
	for first := true; plan.remain(); first = false {
		began := time.Now()
		s, wrote, err := plan.next(ctx, func(s server) (bool, error) {
			if r.scope != firstSeed && c.cluster.skips(s) {
				return false, errOtherCluster
			}
			sent, err := c.tryLearningSite(s, try)
			return r.write && sent, err
		})
		if err == nil {
			plan.served(s)
			return nil
		}

		if ctx.Err() != nil {
			if first && r.wait == 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				// The server may be hanging. A caller whose deadline is shorter than Config.Timeout
				// would otherwise never fail over.
				c.skipServer(s)
				c.endpoint(s).discardIfSilent(time.Since(began))
			}
			// Report the context's cause instead of the error that the cancellation produced.
			if wrote {
				return outcomeUnknownError(s, context.Cause(ctx))
			}
			return context.Cause(ctx)
		}

		apiErr, _ := errors.AsType[*Error](err)
		fromNode, failed := apiErr != nil && !apiErr.foreign && !apiErr.fromProxy(), failureOf(err)
		if fromNode && c.RootSite() != "" && r.query.Has("rev") && errors.Is(err, command.ErrCompacted) {
			rejection = err // The client's own site may be cut off, and still have that revision.
			continue
		}
		if fromNode && apiErr.lacksRoute() && r.scope == anyServer && !r.forwards {
			rejection = cmp.Or(rejection, err) // During an upgrade, another node may have the route.
			continue
		}
		if fromNode && (failed == final || r.scope != anyServer) {
			plan.served(s)
			return err
		}
		if fromNode && apiErr.local {
			// The node is healthy, so later requests start there again.
			rejection = c.preferredRefusal(rejection, apiErr)
			continue
		}

		plan.failed(s, err)
		switch unsafe := wrote && failed == uncertain; {
		case unsafe && fromNode:
			return err
		case unsafe:
			return outcomeUnknownError(s, err)
		case fromNode:
			rejection = err
		case !slices.ContainsFunc(unreached, func(t Try) bool { return t.Address == s.address }):
			unreached = append(unreached, c.failedTry(s, err))
		}
	}

	if refusal, ok := rejection.(*Error); ok && refusal.local && len(unreached) > 0 {
		refusal.unreached = &UnreachableError{Tries: unreached}
		if r.isLogin {
			// The client's own site is down, which callers must not take for a rejected JWT.
			return siteDownError{refusal}
		}
	}
	if rejection != nil {
		return rejection
	}
	return &UnreachableError{Tries: unreached}
}

// siteDownError reports a local refusal as an outage of the servers that might have accepted the request.
type siteDownError struct{ refusal *Error }

func (e siteDownError) Error() string {
	_, tries, _ := strings.Cut(e.refusal.unreached.Error(), ": ")
	return fmt.Sprintf("cannot reach %s; %s is up, but does not serve this client (%s)", tries, e.refusal.Address, e.refusal.Message)
}

func (e siteDownError) Unwrap() error { return e.refusal.unreached }

// preferredRefusal chooses between an earlier error, which may be nil, and a local refusal. The refusal of
// a node that has served the client says more than that of a node which may be at another site.
func (c *Client) preferredRefusal(earlier error, refusal *Error) error {
	if earlier == nil || (c.isStrangersRefusal(earlier) && !c.isStrangersRefusal(refusal)) {
		return refusal
	}
	return earlier
}

// isStrangersRefusal reports whether err is the local refusal of a node that has never served a tracker,
// or that serves the client only the keys that their sites share.
func (c *Client) isStrangersRefusal(err error) bool {
	e, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	if !ok || !e.local {
		return false
	}
	served, _ := c.cluster.state(e.Address)
	return !served || e.Reason == command.ReasonOtherSite
}
