package client

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Behavior determines what happens to the keys that a session has locked when the session expires
// or is destroyed. [BehaviorRelease] unlocks them, and [BehaviorDelete] deletes
// them.
type Behavior = command.Behavior

// Session is a Consul-style session, which is similar to a lease in etcd. A session holds locks on
// keys (see [Acquire]), and loses them when it expires or is destroyed. The server sets ID and
// CreateIndex.
type Session struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
	// Node is the node name that the session is associated with. It defaults to the name of the
	// server that receives the request.
	Node string `json:",omitempty"`
	// LockDelay is how long the keys that the session held cannot be locked after it expires or is
	// destroyed. Nil means 15 seconds, and the maximum is 60 seconds. A positive delay of less than a
	// microsecond is rounded up to that.
	LockDelay *Duration `json:",omitempty"`
	Behavior  Behavior  `json:",omitempty"` // "release" when empty
	// TTL is a duration such as "30s". A session that is not renewed lives for at least TTL and for
	// up to twice as long. If TTL is empty, the session lives until it is destroyed.
	TTL         string `json:",omitempty"`
	CreateIndex uint64 `json:",omitempty"`
	// Owner names the token or login subject that created the session. Members set it in lists for a token with operator:read.
	Owner string `json:",omitempty"`
}

// wireSession is the JSON form of a Session in responses.
type wireSession struct {
	Session
	LockDelay int64 // nanoseconds
}

func (w *wireSession) session() Session {
	s := w.Session
	s.LockDelay = new(Duration(w.LockDelay))
	return s
}

// CreateSession creates a session and returns its ID. It ignores s.ID and s.CreateIndex. If the
// session has a TTL, the caller must call [Client.RenewSession] regularly.
//
// The request always has an idempotency key (see [Once]), so retries do not create extra sessions.
// On success, the session is on disk on a majority of the voters.
func (c *Client) CreateSession(ctx context.Context, s Session, opts ...WriteOption) (id string, meta Meta, err error) {
	s.ID, s.CreateIndex = "", 0
	o := write(opts)
	if o.idempotencyKey == "" {
		o.idempotencyKey = newIdempotencyKey()
	}
	return c.createSession(ctx, o.request(http.MethodPut, nil), s)
}

// createSession sends r as a request to create the session s.
func (c *Client) createSession(ctx context.Context, r request, s Session) (id string, meta Meta, err error) {
	r.path, r.contentType = "/v1/session/create", "application/json"
	created, meta, err := callJSON[struct{ ID string }](ctx, c, r, s.forRequest())
	return created.ID, meta, err
}

// forRequest returns s as a request to create it must state it.
func (s Session) forRequest() Session {
	// Like Consul, a node takes a delay of less than 1000 nanoseconds for that many seconds.
	if d := s.LockDelay; d != nil && *d > 0 && *d < Duration(time.Microsecond) {
		s.LockDelay = new(Duration(time.Microsecond))
	}
	s.Owner = "" // s may come from a list
	return s
}

// DestroySession destroys a session. The keys that it holds are unlocked or deleted, according to
// its Behavior, and cannot be locked again until its lock delay has passed. Destroying a session
// that does not exist succeeds.
func (c *Client) DestroySession(ctx context.Context, id string) (Meta, error) {
	return c.DestroySessionWith(ctx, id)
}

// DestroySessionWith is like [Client.DestroySession], but accepts options such as [Journaled] and
// [Await].
func (c *Client) DestroySessionWith(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	return c.endSession(ctx, "/v1/session/destroy/"+id, opts)
}

// RevokeSession destroys the session of another client, which may still be running. Its locks and semaphores
// stay unavailable for its TTL plus its lock delay, so that the client can notice.
func (c *Client) RevokeSession(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	return c.endSession(ctx, "/v1/session/revoke/"+id, opts)
}

// OnlyQueued makes [Client.RevokeSession] wait for the TTL only if the session has used a lock queue, as those
// of [Client.Lock] do. Any other session is destroyed as in Consul.
func OnlyQueued() WriteOption {
	return func(o *writeOptions) { o.query.Set("match", "queued") }
}

// RetainedLocks returns the sessions, by key, for which locks under prefix are kept although the key was deleted
// or the session was revoked. A put with [Release] frees such a lock. An edge lists none. If there are too many
// locks to list, RetainedLocks returns an error along with those that it has found.
func (c *Client) RetainedLocks(ctx context.Context, prefix string, opts ...ReadOption) (map[string]string, Meta, error) {
	list, meta, err := c.listLocks(ctx, prefix, opts)
	sessions := map[string]string{}
	for _, lock := range list.Locks {
		if lock.Retained {
			sessions[lock.Key] = lock.Session
		}
	}
	if list.More {
		err = fmt.Errorf("the cluster lists only the first %d locks", len(list.Locks))
	}
	return sessions, meta, err
}

// lockList is the response of GET /v1/locks.
type lockList struct {
	Locks []struct {
		Key, Session string
		Retained     bool
	}
	More bool
}

func (c *Client) listLocks(ctx context.Context, prefix string, opts []ReadOption) (lockList, Meta, error) {
	path, err := keyPath("/v1/locks/", "prefix", prefix)
	if err != nil {
		return lockList{}, Meta{}, err
	}
	return call[lockList](ctx, c, read(opts).request(path))
}

func (c *Client) endSession(ctx context.Context, path string, opts []WriteOption) (Meta, error) {
	o := write(opts)
	// The request is idempotent, so it is not marked as a write and fails over like a read.
	return c.doMeta(ctx, request{method: http.MethodPut, path: path, query: o.query, wait: o.wait}, new(bool))
}

// RenewSession restarts the TTL of a session and returns the session. It returns
// [ErrSessionNotFound] if the session has expired or was destroyed, or if it must expire because
// a recovery may have lost its locks.
func (c *Client) RenewSession(ctx context.Context, id string) (Session, Meta, error) {
	return c.oneSession(ctx, renewal(id, ""))
}

// renewal returns the request that renews a session. lockKey is as in request.
func renewal(id, lockKey string) request {
	return request{method: http.MethodPut, path: renewalPath + id, lockKey: lockKey}
}

// Session returns the session with the given ID, or [ErrSessionNotFound].
func (c *Client) Session(ctx context.Context, id string, opts ...ReadOption) (Session, Meta, error) {
	return c.oneSession(ctx, read(opts).request("/v1/session/info/"+id))
}

func (c *Client) oneSession(ctx context.Context, r request) (Session, Meta, error) {
	list, meta, err := c.sessions(ctx, r)
	if err != nil {
		return Session{}, meta, err
	}
	if len(list) == 0 {
		return Session{}, meta, command.ErrSessionNotFound
	}
	return list[0], meta, nil
}

// Sessions returns all sessions, sorted by ID.
func (c *Client) Sessions(ctx context.Context, opts ...ReadOption) ([]Session, Meta, error) {
	return c.sessions(ctx, read(opts).request("/v1/session/list"))
}

func (c *Client) sessions(ctx context.Context, r request) ([]Session, Meta, error) {
	wire, meta, err := call[[]wireSession](ctx, c, r)
	if err != nil {
		return nil, meta, err
	}
	list := make([]Session, len(wire))
	for i := range wire {
		list[i] = wire[i].session()
	}
	return list, meta, nil
}
