package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// Pair is one record of an import or export. Its JSON form is the same as in the output of "consul
// kv export".
type Pair struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value []byte `json:"value"`
	// TTL is a duration such as "60s", or empty if the key does not expire. Consul has no such field.
	TTL string `json:"ttl,omitempty"`
	// Ephemeral is set if the key ends with the session that holds it. An import leaves such a key out.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// MaybeEphemeral is set if an edge has exported the key, and does not know the session that holds it. An
	// import writes such a key as a permanent one.
	MaybeEphemeral bool `json:"maybe_ephemeral,omitempty"`
}

// LockedKeys returns up to 1,000 of the keys that start with prefix and are held by a session.
func (c *Client) LockedKeys(ctx context.Context, prefix string, opts ...ReadOption) ([]string, Meta, error) {
	response, meta, err := c.listLocks(ctx, prefix, opts)
	var keys []string
	for _, lock := range response.Locks {
		if !lock.Retained {
			keys = append(keys, lock.Key)
		}
	}
	return keys, meta, err
}

// Export streams all keys that start with prefix, and calls fn for each in ascending key order. The
// keys form a consistent snapshot at revision Meta.Index. A nil error means that fn received every
// key. If fn returns an error, Export stops and returns that error unchanged.
//
// Export fails over to another server only before the first call to fn. It returns
// [ErrForbidden] if the token cannot read all of the keys, unless [Partial] is given.
func (c *Client) Export(ctx context.Context, prefix string, fn func(Pair) error, opts ...ReadOption) (Meta, error) {
	path, err := keyPath("/v1/bulk/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	r := read(opts).request(path)
	r.accept = acceptExport
	var (
		meta  Meta
		ended error // an error after the first call to fn, which must not cause failover
	)
	err = c.failover(ctx, r, func(s server) (bool, error) {
		started, stopped := false, false
		sent, err := c.receive(ctx, s, r, c.timeout+r.wait, func(res *http.Response, body io.Reader) error {
			meta = parseMeta(s, res.Header)
			return readPairs(s, res, body, func(p Pair) error {
				started = true
				err := fn(p)
				stopped = err != nil
				return err
			})
		})
		if err != nil && started {
			ended = err
			if !stopped {
				ended = cutOffError(s, "export", err)
				c.skipServer(s)
			}
			return true, nil
		}
		return sent, err
	})
	return meta, cmp.Or(err, ended)
}

// readPairs decodes a list of pairs in either encoding from r and calls fn for each.
func readPairs(s server, res *http.Response, r io.Reader, fn func(Pair) error) error {
	if res.Header.Get("Content-Type") == compact.ContentType {
		return readCompactPairs(r, fn)
	}
	d := json.NewDecoder(r)
	if t, err := d.Token(); isUnexpectedJSON(err) || (err == nil && t != json.Delim('[')) {
		return foreignError(s, res, "not a JSON array")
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

func readCompactPairs(r io.Reader, fn func(Pair) error) error {
	items := eventReader{r: bufio.NewReaderSize(r, 16<<10)}
	for {
		if head, err := items.r.Peek(compact.SizeLen); err != nil || binary.BigEndian.Uint32(head) == 0 {
			return unexpectedEOF(err)
		}
		if err := items.readItem(); err != nil {
			return unexpectedEOF(err)
		}
		var rec command.Record
		if err := compact.DecodeRecord(items.data, &rec); err != nil {
			return err
		}
		if err := fn(pairOf(&rec)); err != nil {
			return err
		}
	}
}

// pairOf returns the pair that the JSON form of an exported record decodes to.
func pairOf(r *command.Record) Pair {
	p := Pair{Key: r.Key, Flags: r.Flags, Value: r.Value}
	p.Ephemeral, p.MaybeEphemeral = r.Session == command.EphemeralSession, r.Session == command.UnknownSession
	if p.Value == nil {
		p.Value = []byte{}
	}
	if r.TTL != 0 {
		p.TTL = command.FormatTTL(r.TTL)
	}
	return p
}

// errStalled is the cause with which a watchdog cancels a stalled stream.
var errStalled = errors.New("timed out because no data was transferred")

// watchdog implements an idle timeout: it cancels a context unless it is reset regularly.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration
}

// newWatchdog returns a watchdog and its context. The context is canceled with errStalled if reset
// is not called for the duration limit.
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

// cause returns the watchdog's timeout error in place of a non-nil err if the watchdog has fired.
// Otherwise it returns err.
func (w *watchdog) cause(err error) error {
	if err != nil && errors.Is(context.Cause(w.ctx), errStalled) {
		return context.Cause(w.ctx)
	}
	return err
}

// receive sends r to s, and calls read with the response and its body. It fails if the server sends nothing for the
// duration limit.
func (c *Client) receive(ctx context.Context, s server, r request, limit time.Duration, read func(*http.Response, io.Reader) error) (sent bool, _ error) {
	ctx, dog := newWatchdog(ctx, limit)
	defer dog.stop()
	res, sent, err := c.send(ctx, s, r, dog)
	if err != nil {
		return sent, dog.cause(err)
	}
	defer func() { _ = res.Body.Close() }()
	return true, dog.cause(read(res, watchedReader{res.Body, dog}))
}

// watchedReader resets dog, if it is not nil, whenever a read returns data.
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
