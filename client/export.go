package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Pair is one record of a bulk stream, as `consul kv export` writes it.
type Pair struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value []byte `json:"value"`
}

// Export calls fn for each key that starts with prefix, in ascending order, all
// at one revision: Meta.Index. A nil error means that fn saw all of them. An
// error of fn ends the stream and comes back unchanged.
//
// Another server is tried only as long as fn was not called.
func (c *Client) Export(ctx context.Context, prefix string, fn func(Pair) error, opts ...ReadOption) (Meta, error) {
	path, err := bulkPath(prefix)
	if err != nil {
		return Meta{}, err
	}
	r := read(opts).request(path)
	var (
		meta  Meta
		ended error // the stream's end, once fn was called
	)
	err = c.failover(ctx, r, func(s server) (bool, error) {
		ctx, dog := newWatchdog(ctx, c.timeout+r.wait)
		defer dog.stop()
		res, sent, err := c.send(ctx, s, r, dog)
		if err != nil {
			return sent, dog.cause(err)
		}
		defer func() { _ = res.Body.Close() }()
		meta = parseMeta(s, res.Header)
		started, stopped := false, false
		err = readPairs(s, res, watchedReader{res.Body, dog}, func(p Pair) error {
			started = true
			err := fn(p)
			stopped = err != nil
			return err
		})
		if err = dog.cause(err); err != nil && started {
			if ended = err; !stopped {
				ended = cutOffError(s, "export", err)
				c.skipServer(s)
			}
			return true, nil
		}
		return true, err
	})
	return meta, cmp.Or(err, ended)
}

// readPairs reads one JSON array to its end.
func readPairs(s server, res *http.Response, r io.Reader, fn func(Pair) error) error {
	d := json.NewDecoder(r)
	if t, err := d.Token(); isUnexpectedJSON(err) || err == nil && t != json.Delim('[') {
		return foreignError(s, res, "no array")
	} else if err != nil {
		return unexpectedEOF(err)
	}
	for d.More() {
		var p Pair
		if err := d.Decode(&p); err != nil {
			return unexpectedEOF(err)
		}
		if err := fn(p); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return unexpectedEOF(err)
}

func bulkPath(prefix string) (string, error) {
	if strings.HasPrefix(prefix, "/") {
		return "", leadingSlashError("prefix", prefix)
	}
	return "/v1/bulk/" + prefix, nil
}

// errStalled ends a stream on which nothing moved.
var errStalled = errors.New("nothing was transferred for too long")

// watchdog cancels a context when nothing moved for a while.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration
}

// newWatchdog returns a context that ends with errStalled once moved was not called
// for limit.
func newWatchdog(ctx context.Context, limit time.Duration) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &watchdog{
		ctx: ctx, cancel: cancel, limit: limit,
		timer: time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w (%v)", errStalled, limit)) }),
	}
}

func (w *watchdog) reset() { w.timer.Reset(w.limit) }

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// cause replaces an error that the watchdog brought about with its reason.
func (w *watchdog) cause(err error) error {
	if err != nil && errors.Is(context.Cause(w.ctx), errStalled) {
		return context.Cause(w.ctx)
	}
	return err
}

// watchedReader tells the watchdog, if there is one, of every byte that passes.
type watchedReader struct {
	io.Reader
	dog *watchdog
}

func (r watchedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if n > 0 && r.dog != nil {
		r.dog.reset()
	}
	return n, err
}
