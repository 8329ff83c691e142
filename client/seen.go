package client

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"sync/atomic"
)

// seen is the newest revision that any server has shown a client, or made for it.
// Servers differ in how far they are; a read that names no mode is not to go back
// behind it.
type seen struct{ revision atomic.Uint64 }

func (s *seen) note(revision uint64) {
	for {
		old := s.revision.Load()
		if revision <= old || s.revision.CompareAndSwap(old, revision) {
			return
		}
	}
}

// plainRead reports whether a query leaves it to the server how new its answer is.
func plainRead(q url.Values) bool {
	for _, mode := range []string{"stale", "consistent", "max_stale", "min_index", "rev"} {
		if q.Has(mode) {
			return false
		}
	}
	return true
}

// send makes one try, as sendOnce does. A plain read that is answered from a state older
// than what this client has seen is made again of the newest one. If that is older too, the
// cluster was built anew, and what was seen before counts no longer.
func (c *Client) send(ctx context.Context, s server, r request, dog *watchdog) (*http.Response, bool, error) {
	return freshest(c, r, func(r request) (*http.Response, bool, error) { return c.sendOnce(ctx, s, r, dog) }, func(res *http.Response) header {
		return res.Header
	}, func(res *http.Response) {
		_, _ = io.CopyN(io.Discard, res.Body, maxErrorBody) // so that the connection serves on
		_ = res.Body.Close()
	})
}

// fetch is send for an answer that is read as a whole.
func (c *Client) fetch(ctx context.Context, s server, r request) (*reply, bool, error) {
	return freshest(c, r, func(r request) (*reply, bool, error) { return c.fetchOnce(ctx, s, r) }, func(res *reply) header { return &res.Fields }, func(*reply) {})
}

// freshest makes one try, and a second one where the answer is too old. drop is called with an answer that does not count.
func freshest[T any](c *Client, r request, try func(request) (*T, bool, error), headerOf func(*T) header, drop func(*T)) (res *T, sent bool, err error) {
	revisions := func(res *T, err error) (index, applied uint64) {
		if missing := absent(err); missing != nil {
			return missing.Index, missing.Applied
		}
		if err != nil {
			return 0, 0
		}
		h := headerOf(res)
		return number(h, "X-Consul-Index"), number(h, "X-Holdfast-Applied")
	}
	seen := c.seen.revision.Load()
	res, sent, err = try(r)
	index, applied := revisions(res, err)
	if r.plain && 0 < applied && applied < seen {
		if res != nil {
			drop(res)
		}
		r.query = maps.Clone(r.query)
		if r.query == nil {
			r.query = url.Values{}
		}
		r.query.Set("consistent", "")
		res, sent, err = try(r)
		index, applied = revisions(res, err)
		if 0 < applied && applied < seen {
			c.seen.revision.CompareAndSwap(seen, applied)
		}
	}
	c.seen.note(index)
	if r.reads {
		c.seen.note(applied)
	}
	return res, sent, err
}
