package http

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// requestStore adds to a Store all that depends on the request, except for permissions and root prefixes, which
// package guard applies. It embeds nothing, so a new method of Store does not compile until it is handled here.
type requestStore struct {
	x      *Exchange
	next   guard.Store
	checks storeChecks
	// withReason records the author of each write although ACLs are off. With ACLs, the token does that.
	withReason bool
	// dryRun rejects all writes.
	dryRun bool
	// listing is set if the request lists keys at an edge.
	listing *subsetListing
	// basis is set by Exchange.ContinueFrom.
	basis *readBasis
}

// storeChecks says who authorizes the calls of a requestStore.
type storeChecks uint8

const (
	// untilEnforced is for a request that began while ACLs were off. It can neither read nor write once they are
	// on, for example because a new node has received its first state while the request was waiting.
	untilEnforced storeChecks = iota
	// byGuard means that the next store is the request's guard.
	byGuard
	// byHandler is for a handler that checks the token's permissions itself. Only writes are checked again.
	byHandler
	// byCaller is for a store below one that checks, and for the routes that need no token.
	byCaller
)

// checkMode returns an error if ACLs were turned on during the request.
func (r *requestStore) checkMode() error {
	if r.checks != untilEnforced {
		return nil
	}
	return r.x.s.errIfEnforcing()
}

// Propose implements guard.Store.
func (r *requestStore) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	switch {
	case r.dryRun && c.Kind() != command.KindDryRun:
		return command.Result{}, errUnreviewed
	case r.checks == byGuard:
		return r.x.proposeShared(ctx, c, func() (command.Result, error) { return r.next.Propose(ctx, c) })
	case r.checks == byHandler:
		return r.x.proposeShared(ctx, c, func() (command.Result, error) {
			if err := r.x.token.mayStillWrite(c); err != nil {
				return command.Result{}, err
			}
			return r.next.Propose(ctx, c)
		})
	case r.withReason:
		a, err := r.x.Author(nil)
		if err != nil {
			return command.Result{}, err
		}
		ctx = provenance.WithAuthor(ctx, &a)
	}
	if err := r.checkMode(); err != nil {
		return command.Result{}, err
	}
	return r.next.Propose(ctx, c)
}

// Read implements guard.Store.
func (r *requestStore) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (info command.ReadInfo, err error) {
	switch {
	case r.x.refusesRead(o):
		err = command.ErrNoLeader
	case r.checks == byGuard:
		info, err = r.x.token.read(ctx, o, fn)
	case r.listing != nil:
		info, err = r.listing.read(ctx, r.next, o, fn)
	default:
		info, err = r.next.Read(ctx, o, fn)
	}
	if err == nil {
		err = r.basis.check(r.x, &info)
	}
	return info, cmp.Or(r.checkMode(), err)
}

// WriteSnapshot implements guard.Store.
func (r *requestStore) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	var refused error
	err := r.next.WriteSnapshot(ctx, func(revision uint64) io.Writer {
		if refused = r.checkMode(); refused != nil {
			return io.Discard
		}
		return begin(revision)
	})
	return cmp.Or(refused, err)
}

// Restore implements guard.Store. uploadBody repeats the check while the file arrives, and the node afterwards.
func (r *requestStore) Restore(ctx context.Context, snapshotFile io.Reader) (uint64, error) {
	if r.dryRun {
		return 0, errUnreviewed
	}
	if err := r.checkMode(); err != nil {
		return 0, err
	}
	return r.next.Restore(ctx, snapshotFile)
}

// RenewSession implements guard.Store.
func (r *requestStore) RenewSession(ctx context.Context, id string) (command.Session, error) {
	if err := r.checkMode(); err != nil {
		return command.Session{}, err
	}
	if r.x.goesElsewhere() {
		return command.Session{}, command.ErrNoLeader
	}
	return r.next.RenewSession(ctx, id)
}

// Waiters implements guard.Store.
func (r *requestStore) Waiters(ctx context.Context) nodestatus.Waiters {
	all := r.next.Waiters(ctx)
	if r.checkMode() != nil {
		all.ByKey = nil
	}
	return all
}

// AwaitWrite implements guard.Store. Like Watch and NoteWaiter, it neither reveals nor changes data.
func (r *requestStore) AwaitWrite(ctx context.Context, res command.Result) bool {
	return r.next.AwaitWrite(ctx, res)
}

// Watch implements guard.Store.
func (r *requestStore) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return r.next.Watch(t)
}

// NoteWaiter implements guard.Store.
func (r *requestStore) NoteWaiter(key string, w nodestatus.Waiter) func(time.Duration) {
	return r.next.NoteWaiter(key, w)
}
