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

// snapshotIdleTimeout is how long a snapshot download may be stalled. It is long because the server
// scans all of its data before it sends the first byte.
const snapshotIdleTimeout = 5 * time.Minute

// Snapshot starts the download of a snapshot file, which contains all keys, sessions and settings
// at revision Meta.Index and can be passed to [Client.Restore]. By default, the leader confirms
// that this is the current revision. With [Stale], the snapshot holds the responding server's state
// and needs no leader. Other options are not useful here.
//
// The caller must close the reader. The file is complete only if the reader returns [io.EOF]. ctx
// applies to the whole download. Snapshot fails over to another server only before the download has
// begun.
func (c *Client) Snapshot(ctx context.Context, opts ...ReadOption) (io.ReadCloser, Meta, error) {
	r := read(opts).request("/v1/snapshot")
	r.defaultMode = false // Without an option, every node saves a consistent state, or none.
	r.accept = "application/x-gzip, application/json"
	var (
		file *snapshotReader
		meta Meta
	)
	err := c.failover(ctx, r, func(s server) (bool, error) {
		if _, err := c.ping(ctx, s, c.timeout); err != nil {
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

// snapshotReader reads a snapshot file from a response body. It reports an interrupted download as
// an *Error.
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

// Restore replaces all keys and settings in the cluster with the contents of a snapshot file from
// [Client.Snapshot]. Current sessions survive and keep their locks, and all other keys are
// unlocked. On success, Meta.Index is the revision of the restore.
//
// Restore blocks until the restore is complete. It has no timeout as long as the server responds to
// health checks, so use ctx to limit it. It fails over to another server, and rereads the file from
// the start, only if the failed attempt certainly had no effect.
//
// It returns [ErrSnapshotFile] if the file was rejected and nothing has changed, and
// [ErrOutcomeUnknown] if the restore may have happened.
func (c *Client) Restore(ctx context.Context, archive io.ReadSeeker) (Meta, error) {
	r := request{method: http.MethodPut, path: "/v1/snapshot", stream: archive, contentType: "application/x-gzip", write: true}
	var meta Meta
	err := c.doLong(ctx, r, func(s server, res *http.Response) error {
		if meta = parseMeta(s, res.Header); meta.Index == 0 {
			return foreignError(s, res, "no X-Consul-Index header")
		}
		return nil
	})
	return meta, err
}

// doLong sends a request that may take arbitrarily long, and passes the response to a callback. The
// request has no timeout while the server responds to pings. It does not fail over once the
// callback has received a node's response.
func (c *Client) doLong(ctx context.Context, r request, use func(server, *http.Response) error) error {
	var used error
	err := c.failover(ctx, r, func(s server) (bool, error) {
		if _, err := c.ping(ctx, s, c.timeout); err != nil {
			return false, err
		}
		s.rivals = nil // the server has responded
		ctx, dog := newWatchdog(ctx, 2*c.timeout)
		defer dog.stop()
		go func() {
			for retry.Sleep(ctx, c.timeout/4) {
				if _, err := c.ping(ctx, s, c.timeout); err == nil {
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
		if apiErr, ok := errors.AsType[*Error](used); ok && apiErr.foreign {
			return true, used
		}
		if used != nil && failureOf(used) != final {
			c.skipServer(s)
		}
		return true, nil
	})
	return cmp.Or(err, used)
}
