package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// revisionTracker records the highest revision that the client has read or written. Servers lag by
// different amounts, so the client uses it to keep default reads from returning older data.
type revisionTracker struct{ revision atomic.Uint64 }

func (s *revisionTracker) note(revision uint64) {
	for {
		old := s.revision.Load()
		if revision <= old || s.revision.CompareAndSwap(old, revision) {
			return
		}
	}
}

// isDefaultMode reports whether q contains no parameter that selects a consistency mode.
func isDefaultMode(q query) bool {
	return !slices.ContainsFunc([]string{"stale", "consistent", "max_stale", "min_index", "rev"}, q.Has)
}

// send is like sendOnce, but ensures monotonic reads (see tryMonotonic).
func (c *Client) send(ctx context.Context, s server, r request, dog *watchdog) (res *http.Response, sent bool, err error) {
	err = c.tryMonotonic(ctx, s, &r, func() (Meta, error) {
		if res != nil {
			// Drain the body so that the connection can be reused. A body of unknown length may be a
			// stream that never ends.
			if res.ContentLength >= 0 {
				_, _ = io.CopyN(io.Discard, res.Body, maxErrorBody)
			}
			_ = res.Body.Close()
		}
		if res, sent, err = c.sendOnce(ctx, s, r, dog); err != nil {
			return Meta{}, err
		}
		return parseMeta(s, res.Header), nil
	})
	if (err == errOtherCluster || err == errReplaced) && res != nil {
		_ = res.Body.Close()
		res = nil
	}
	return res, sent, err
}

// fetch is like send, but reads the whole response body, into buf if it fits.
func (c *Client) fetch(ctx context.Context, s server, r request, buf []byte) (res response, sent bool, err error) {
	err = c.tryMonotonic(ctx, s, &r, func() (Meta, error) {
		res.Answer, sent, err = c.fetchOnce(ctx, s, r, buf)
		res.responseInfo = parseFields(s, res.Fields)
		return res.meta, err
	})
	return res, sent, err
}

// tryMonotonic makes one attempt of r by calling the given function, and records the revisions in
// the response. If a read without a consistency option returns an older state than the client has
// already seen, tryMonotonic repeats it as a consistent read. If that state is also older, the
// cluster must have been rebuilt, and the recorded revision is lowered to match.
func (c *Client) tryMonotonic(ctx context.Context, s server, r *request, try func() (Meta, error)) error {
	if s.stale {
		r.query.Set("stale", "")
	}

	revisions := func() (index, applied uint64, err error) {
		meta, err := try()
		if missing := notFoundMeta(err); missing != nil {
			meta = *missing
		} else if err != nil {
			return 0, 0, err
		}

		mayFailOver := r.scope == anyServer && r.only == nil
		if meta.WrongCluster && r.defaultMode && mayFailOver && !c.cluster.isKnown() {
			if later := c.revisionElsewhere(ctx, *r, meta.Address); later > meta.Applied {
				return 0, 0, errReplaced
			}
		}
		if follows := r.follows && r.reads; meta.cluster != "" && (follows || r.isProbe) {
			if err := c.cluster.note(meta, follows); err != nil {
				return 0, 0, err
			}
		}
		c.learnSite(meta)
		c.returnIfDue(r, meta)
		if r.forwards {
			c.leaveIfStale(r, meta)
		}
		return meta.Index, meta.Applied, err
	}

	seen := c.seen.revision.Load()
	index, applied, err := revisions()
	if r.defaultMode && 0 < applied && applied < seen {
		r.query.Del("stale")
		r.query.Set("consistent", "")
		had := applied
		if index, applied, err = revisions(); 0 < applied && applied < seen {
			c.seen.revision.CompareAndSwap(seen, applied)
		} else if failed, ok := errors.AsType[*Error](err); ok && errors.Is(err, command.ErrNoLeader) {
			failed.Message += fmt.Sprintf(" (the read needed the leader because %s is at revision %d, and this client has seen revision %d)",
				failed.Address, had, seen)
			failed.response = nil // WriteError would send the node's own text.
		}
	}

	c.seen.note(index)
	if r.reads {
		c.seen.note(applied)
	}
	return err
}
