package client

import (
	"context"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Behavior says what becomes of the keys a session holds when it ends.
type Behavior = command.Behavior

// Session is what a lock belongs to.
type Session struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
	// Node defaults to the name of the server that is asked.
	Node string `json:",omitempty"`
	// LockDelay is for how long the keys it held cannot be locked after its end:
	// 15 s when nil, at most 60 s.
	LockDelay *Duration `json:",omitempty"`
	Behavior  Behavior  `json:",omitempty"` // "release" when empty
	// TTL, a Go duration, is for how long the session lives without a renewal: not
	// shorter, and up to twice as long. Empty is until it is destroyed.
	TTL         string `json:",omitempty"`
	CreateIndex uint64 `json:",omitempty"`
}

// wireSession is a session as the API shows it.
type wireSession struct {
	Session
	LockDelay int64 // nanoseconds
}

func (w *wireSession) session() Session {
	s := w.Session
	s.LockDelay = new(Duration(w.LockDelay))
	return s
}

// CreateSession makes a session and returns its ID. It is made once, however often
// the request has to be sent. On return it is on the disks of a majority of the
// voters.
func (c *Client) CreateSession(ctx context.Context, s Session, opts ...WriteOption) (id string, meta Meta, err error) {
	s.ID, s.CreateIndex = "", 0
	o := write(opts)
	if o.idempotencyKey == "" {
		o.idempotencyKey = newIdempotencyKey()
	}
	r := o.request(http.MethodPut, nil)
	r.path, r.contentType = "/v1/session/create", "application/json"
	created, meta, err := callJSON[struct{ ID string }](ctx, c, r, s)
	return created.ID, meta, err
}

// DestroySession ends a session: its keys are released or deleted, and cannot be
// locked for its lock-delay. Ending an unknown one succeeds.
func (c *Client) DestroySession(ctx context.Context, id string) (Meta, error) {
	return c.DestroySessionWith(ctx, id)
}

// DestroySessionWith is DestroySession with options, such as Journaled or Await.
func (c *Client) DestroySessionWith(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	o := write(opts)
	// A second try changes nothing, so it is sent like a read.
	return c.doMeta(ctx, request{method: http.MethodPut, path: "/v1/session/destroy/" + id, query: o.query, wait: o.wait}, new(bool))
}

// RenewSession starts a session's TTL anew and returns it;
// command.ErrSessionNotFound when it has ended.
func (c *Client) RenewSession(ctx context.Context, id string) (Session, Meta, error) {
	return c.oneSession(ctx, request{method: http.MethodPut, path: "/v1/session/renew/" + id})
}

// Session returns a session, or command.ErrSessionNotFound.
func (c *Client) Session(ctx context.Context, id string, opts ...ReadOption) (Session, Meta, error) {
	return c.oneSession(ctx, read(opts).request("/v1/session/info/"+id))
}

func (c *Client) oneSession(ctx context.Context, r request) (Session, Meta, error) {
	list, meta, err := c.sessions(ctx, r)
	switch {
	case err != nil:
		return Session{}, meta, err
	case len(list) == 0:
		return Session{}, meta, command.ErrSessionNotFound
	default:
		return list[0], meta, nil
	}
}

// Sessions lists all sessions, in the order of their IDs.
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

// renewPeriodically renews a session until ctx ends. It returns nil then, and
// command.ErrSessionNotFound when the session has ended. A server that cannot say
// is asked again: the session is as alive as its keeper may believe for its TTL
// after the last renewal, and after that keepSession returns the last error.
func (c *Client) renewPeriodically(ctx context.Context, id string, ttl time.Duration) error {
	renewed := time.Now()
	for next := ttl / 3; retry.Sleep(ctx, next); {
		sent := time.Now()
		// A server that hangs must leave time for the next.
		bounded, cancel := context.WithTimeout(ctx, min(ttl/3, ttl-time.Since(renewed)))
		_, _, err := c.RenewSession(bounded, id)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			renewed, next = sent, ttl/3
		case time.Since(renewed) >= ttl || !isTemporary(err):
			return err
		default:
			next = min(ttl/10, time.Second) - time.Since(sent)
		}
	}
	return nil
}
