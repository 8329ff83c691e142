package guard

import (
	"context"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// Store gives access to keys, sessions and settings. Neither Guard nor the result of WithRoot embeds
// it, so a new method does not compile until both handle it.
type Store interface {
	command.ViewReader
	// Propose commits a write through the leader, and waits a few seconds for a leader if there is
	// none. The caller must not modify the command afterwards.
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	// AwaitWrite waits until reads on this node reflect a result of Propose. It returns false if that
	// does not happen soon.
	AwaitWrite(ctx context.Context, res command.Result) bool
	// Watch returns a channel that is closed at the first change of t after the call, or when the
	// whole state is replaced. A caller that reads after Watch and then waits misses no change. The
	// caller must call stop once.
	Watch(t command.Target) (changed <-chan struct{}, stop func())
	// WriteSnapshot calls begin with a revision, and writes a snapshot file of the state at that revision
	// to the writer that begin returns.
	WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error
	// Restore receives and verifies a whole snapshot file, and then replaces the state of all nodes
	// with it. It returns the revision of the restore.
	Restore(ctx context.Context, snapshotFile io.Reader) (revision uint64, err error)
	// RenewSession restarts the TTL of a session and returns the session, or
	// command.ErrSessionNotFound.
	RenewSession(ctx context.Context, id string) (command.Session, error)
	// NoteWaiter records that a client waits for the lock on key. The caller calls the returned
	// function when the wait ends, and passes the time for which the client should remain listed.
	NoteWaiter(key string, w nodestatus.Waiter) (done func(linger time.Duration))
	// Waiters lists the clients that wait for locks, on all nodes that respond.
	Waiters(ctx context.Context) nodestatus.Waiters
}

// Propose implements Store.
func (g *Guard) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := g.Client.Identify(); err != nil {
		return command.Result{}, err
	}
	if err := g.MayPropose(ctx, c); err != nil {
		return command.Result{}, err
	}
	return g.Client.Submit(ctx, c)
}

// Read implements Store.
func (g *Guard) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if err := g.Client.Identify(); err != nil {
		return command.ReadInfo{}, err
	}
	r := guardedReads.Get().(*guardedRead)
	r.view.g, r.fn = g, fn
	info, err := g.Unguarded.Read(ctx, o, r.run)
	r.view, r.fn = guardedView{}, nil
	guardedReads.Put(r)
	return info, err
}

// guardedRead is pooled, so that a read does not allocate a view and a closure.
type guardedRead struct {
	view    guardedView
	fn, run func(command.View) error // run calls fn with the guarded view
}

var guardedReads = sync.Pool{New: func() any {
	r := &guardedRead{}
	r.run = func(v command.View) error {
		r.view.viewMetadata, r.view.view = v, v
		return r.fn(&r.view)
	}
	return r
}}

// WriteSnapshot implements Store. It requires acl:write, because a snapshot file contains all data,
// including the tokens.
func (g *Guard) WriteSnapshot(ctx context.Context, begin func(uint64) io.Writer) error {
	if err := g.Need(acl.Write, acl.ACL, ""); err != nil {
		return err
	}
	return g.Unguarded.WriteSnapshot(ctx, func(revision uint64) io.Writer { return guardedWriter{begin(revision), g} })
}

type guardedWriter struct {
	to io.Writer
	g  *Guard
}

func (w guardedWriter) Write(b []byte) (int, error) {
	if err := w.g.Client.Identify(); err != nil {
		return 0, err
	}
	if err := w.g.Need(acl.Write, acl.ACL, ""); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}

// Restore implements Store.
func (g *Guard) Restore(ctx context.Context, snapshotFile io.Reader) (uint64, error) {
	if err := g.Need(acl.Write, acl.ACL, ""); err != nil {
		return 0, err
	}
	return g.Unguarded.Restore(ctx, snapshotFile)
}

// AwaitWrite implements Store. It needs no check, because it only waits for an authorized write.
func (g *Guard) AwaitWrite(ctx context.Context, res command.Result) bool {
	return g.Unguarded.AwaitWrite(ctx, res)
}

// Watch implements Store. It needs no check, because the caller learns what has changed only from Read.
func (g *Guard) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return g.Unguarded.Watch(t)
}

// NoteWaiter implements Store. It needs no check, because it reveals nothing and changes no data.
func (g *Guard) NoteWaiter(key string, w nodestatus.Waiter) func(time.Duration) {
	return g.Unguarded.NoteWaiter(key, w)
}

// Waiters implements Store. It omits the keys that the token may not read.
func (g *Guard) Waiters(ctx context.Context) nodestatus.Waiters {
	all := g.Unguarded.Waiters(ctx)
	all.ByKey = maps.Clone(all.ByKey)
	maps.DeleteFunc(all.ByKey, func(key string, _ []nodestatus.Waiter) bool { return !g.MayRead(key) })
	return all
}
