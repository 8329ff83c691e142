package netdial

import (
	"context"
	"errors"
	"iter"
	"net"
	"slices"
	"time"
)

// A Queue orders the attempts of a request that may go to any of several servers, for callers that dial only if they
// have no open connection. A server that is slow to accept a connection goes to the end if another accepts one. The
// request itself is never at two servers at once.
type Queue struct {
	left   Rivals
	failed map[string]error // by address
}

// Rivals lists the servers that a request has not tried.
type Rivals []rival

type rival struct {
	index   int
	address string
}

var lone = Rivals{{}}

// NewQueue returns a Queue of n servers that begins with the server first. address returns the host and port of a server.
func NewQueue(n, first int, address func(int) string) Queue {
	if n == 1 {
		return Queue{left: lone}
	}
	left := make(Rivals, n)
	for i := range left {
		left[i] = rival{(first + i) % n, address((first + i) % n)}
	}
	return Queue{left: left}
}

// Try makes the attempt at the next server, and returns the server's index and the attempt's result. It may be called
// once for each server. The attempt must dial with Race and a context from [Rivals.In]. It reports whether the server may
// have received a request that must not be repeated.
func (q *Queue) Try(attempt func(i int, rivals Rivals) (sent bool, err error)) (i int, sent bool, err error) {
	next := q.left[0]
	q.left = q.left[1:]
	if q.failed[next.address] != nil {
		return next.index, false, q.failed[next.address]
	}
	sent, err = attempt(next.index, q.left)
	lost, ok := errors.AsType[*lostRace](err)
	if !ok || sent {
		return next.index, sent, err
	}
	q.failed = lost.failed
	at := slices.IndexFunc(q.left, func(r rival) bool { return r.address == lost.winner })
	if at < 0 {
		return next.index, false, err
	}
	winner := q.left[at]
	q.left = slices.Concat(q.left[at+1:], Rivals{next}, q.left[:at])
	sent, err = attempt(winner.index, nil)
	return winner.index, sent, err
}

// HasReordered reports whether a server was slow or dead, so that later requests should not begin there.
func (q *Queue) HasReordered() bool { return q.failed != nil }

// AskEach yields the outcome of ask for each address, in the order of a [Queue]. Unlike [InTurn], it never runs two
// calls of ask at once. ask must dial with [Race] and the context that it is given, and must be safe to repeat.
func AskEach[T any](ctx context.Context, addresses []string, ask func(context.Context, string) (T, error)) iter.Seq[Attempt[T]] {
	return func(yield func(Attempt[T]) bool) {
		queue := NewQueue(len(addresses), 0, func(i int) string { return addresses[i] })
		for range addresses {
			var result T
			i, _, err := queue.Try(func(i int, rivals Rivals) (_ bool, err error) {
				result, err = ask(rivals.In(ctx), addresses[i])
				return false, err
			})
			if !yield(Attempt[T]{addresses[i], result, err}) {
				return
			}
		}
	}
}

type rivalsKey struct{}

// In returns a context in which Race also dials the rivals.
func (r Rivals) In(ctx context.Context) context.Context {
	if len(r) == 0 {
		return ctx
	}
	return context.WithValue(ctx, rivalsKey{}, r)
}

// lostRace is the error of a dial during which its rivals were dialed too.
type lostRace struct {
	error
	winner string // empty if all have failed
	failed map[string]error
}

func (e *lostRace) Unwrap() error { return e.error }

// HasLostRace reports whether err makes [Queue.Try] go on to other servers, so that the attempt should end.
func HasLostRace(err error) bool {
	_, ok := errors.AsType[*lostRace](err)
	return ok
}

var errSlow = errors.New("another server has accepted a connection first")

// Race connects to address. It fails early if that is slow, and one of the Rivals in ctx accepts a connection.
func Race(ctx context.Context, address string, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	rivals, _ := ctx.Value(rivalsKey{}).(Rivals)
	if len(rivals) == 0 {
		return dial(ctx, address)
	}
	addresses := []string{address}
	for _, r := range rivals {
		addresses = append(addresses, r.address)
	}
	began, lost := time.Now(), &lostRace{error: errSlow, failed: map[string]error{}}
	for a := range InTurn(ctx, addresses, Preference, dial, closeConn) {
		switch own := a.Address == address; {
		case own && (a.Err == nil || time.Since(began) < headStart):
			return a.Result, a.Err
		case a.Err == nil:
			closeConn(a.Result)
			lost.winner = a.Address
			return nil, lost
		case own:
			lost.error = a.Err
		}
		lost.failed[a.Address] = a.Err
	}
	return nil, lost
}

func closeConn(c net.Conn) { _ = c.Close() }
