package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// snapshotIdleTimeout is how long an archive may stand still. A server looks through
// all it has before it sends the first byte.
const snapshotIdleTimeout = 5 * time.Minute

// Snapshot returns an archive of all keys, sessions and settings as they are at one
// revision, Meta.Index, which the leader confirms to be the newest; with Stale, as
// the server that is asked has them, which needs no leader. The other options are
// of no use here. The reader must be closed. Only when it ends with io.EOF has all
// of the archive come.
//
// Another server is tried only as long as nothing was sent.
func (c *Client) Snapshot(ctx context.Context, opts ...ReadOption) (io.ReadCloser, Meta, error) {
	r := read(opts).request("/v1/snapshot")
	r.accept = "application/x-gzip, application/json"
	var (
		file *snapshotReader
		meta Meta
	)
	err := c.failover(ctx, r, func(s server) (bool, error) {
		if err := c.ping(ctx, s); err != nil {
			return false, err
		}
		ctx, dog := newWatchdog(ctx, snapshotIdleTimeout)
		res, sent, err := c.send(ctx, s, r, dog)
		if err != nil {
			err = dog.cause(err)
			dog.stop()
			return sent, err
		}
		file, meta = &snapshotReader{watchedReader{res.Body, dog}, res.Body, c, s}, parseMeta(s, res.Header)
		return true, nil
	})
	if err != nil {
		return nil, Meta{}, err
	}
	return file, meta, nil
}

// snapshotReader is an archive on its way.
type snapshotReader struct {
	watchedReader
	body   io.Closer
	client *Client
	from   server
}

func (s *snapshotReader) Read(b []byte) (int, error) {
	n, err := s.watchedReader.Read(b)
	if err != nil && err != io.EOF {
		err = cutOffError(s.from, "snapshot", s.dog.cause(err))
		s.client.skipServer(s.from)
	}
	return n, err
}

func (s *snapshotReader) Close() error {
	s.dog.stop()
	return s.body.Close()
}

// Restore puts an archive in the place of all keys and settings of the cluster. Sessions
// stay as they are, and so do the keys they hold; all others are free. When it returns nil, the nodes have done so, at revision Meta.Index. It
// takes as long as the cluster needs, while the server gives a sign of life: bound it by
// the context.
//
// command.ErrArchive says that the archive is refused and nothing has changed;
// command.ErrOutcomeUnknown that it may have been restored. Another server is tried
// only if the one before certainly did nothing; the archive is then read anew.
func (c *Client) Restore(ctx context.Context, file io.ReadSeeker) (Meta, error) {
	r := request{method: http.MethodPut, path: "/v1/snapshot", stream: file, contentType: "application/x-gzip", write: true}
	var meta Meta
	err := c.doLong(ctx, r, func(s server, res *http.Response) error {
		if meta = parseMeta(s, res.Header); meta.Index == 0 {
			return foreignError(s, res, "no index")
		}
		return nil
	})
	return meta, err
}

// doLong makes a request that takes as long as the cluster needs, while the server gives a sign of life. No other server is
// tried once use has the answer of a node.
func (c *Client) doLong(ctx context.Context, r request, use func(server, *http.Response) error) error {
	var used error
	err := c.failover(ctx, r, func(s server) (bool, error) {
		if err := c.ping(ctx, s); err != nil {
			return false, err
		}
		ctx, dog := newWatchdog(ctx, 2*c.timeout)
		defer dog.stop()
		go func() {
			for retry.Sleep(ctx, c.timeout/4) {
				if c.ping(ctx, s) == nil {
					dog.reset()
				}
			}
		}()
		res, sent, err := c.send(ctx, s, r, nil)
		if err != nil {
			return sent, dog.cause(err)
		}
		defer res.Body.Close()
		used = use(s, res)
		if apiErr := new(Error); errors.As(used, &apiErr) && apiErr.foreign {
			return true, used
		}
		if used != nil && failureOf(used) != final {
			c.skipServer(s)
		}
		return true, nil
	})
	return cmp.Or(err, used)
}

// ping returns nil when the server gives a sign of life. What takes minutes is not to
// be waited for from one that hangs, and no archive is to go to a stranger.
func (c *Client) ping(ctx context.Context, s server) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	res, _, err := c.send(ctx, s, getRequest("/healthz"), nil)
	if apiErr, ok := errors.AsType[*Error](err); ok && !apiErr.foreign && !apiErr.fromProxy() {
		return nil // any answer of a node will do
	}
	if err != nil {
		return err
	}
	return res.Body.Close()
}
