package client

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
)

// revisionTracker is the newest revision that any server has shown a client, or made for it.
// Servers differ in how far they are; a read that names no mode is not to go back
// behind it.
type revisionTracker struct{ revision atomic.Uint64 }

func (s *revisionTracker) note(revision uint64) {
	for {
		old := s.revision.Load()
		if revision <= old || s.revision.CompareAndSwap(old, revision) {
			return
		}
	}
}

// isDefaultMode reports whether a query leaves it to the server how new its answer is.
func isDefaultMode(q query) bool {
	for _, mode := range []string{"stale", "consistent", "max_stale", "min_index", "rev"} {
		if q.Has(mode) {
			return false
		}
	}
	return true
}

// send is sendOnce for an answer that is fresh enough.
func (c *Client) send(ctx context.Context, s server, r request, dog *watchdog) (res *http.Response, sent bool, err error) {
	err = c.tryMonotonic(&r, func() (Meta, error) {
		if res != nil {
			_, _ = io.CopyN(io.Discard, res.Body, maxErrorBody) // so that the connection serves on
			_ = res.Body.Close()
		}
		if res, sent, err = c.sendOnce(ctx, s, r, dog); err != nil {
			return Meta{}, err
		}
		return parseMeta(s, res.Header), nil
	})
	return res, sent, err
}

// fetch is send for an answer that is read as a whole, into room if it fits.
func (c *Client) fetch(ctx context.Context, s server, r request, buf []byte) (res response, sent bool, err error) {
	err = c.tryMonotonic(&r, func() (Meta, error) {
		res.Answer, sent, err = c.fetchOnce(ctx, s, r, buf)
		res.responseInfo = parseFields(s, res.Fields)
		return res.meta, err
	})
	return res, sent, err
}

// tryMonotonic makes one try of r. A plain read that is answered from a state older
// than what this client has seen is made again of the newest one. If that is older too, the
// cluster was built anew, and what was seen before counts no longer.
func (c *Client) tryMonotonic(r *request, try func() (Meta, error)) error {
	revisions := func() (index, applied uint64, err error) {
		meta, err := try()
		if err == nil {
			return meta.Index, meta.Applied, nil
		}
		if missing := notFoundMeta(err); missing != nil {
			return missing.Index, missing.Applied, err
		}
		return 0, 0, err
	}
	seen := c.seen.revision.Load()
	index, applied, err := revisions()
	if r.defaultMode && 0 < applied && applied < seen {
		r.query.Set("consistent", "")
		if index, applied, err = revisions(); 0 < applied && applied < seen {
			c.seen.revision.CompareAndSwap(seen, applied)
		}
	}
	c.seen.note(index)
	if r.reads {
		c.seen.note(applied)
	}
	return err
}
