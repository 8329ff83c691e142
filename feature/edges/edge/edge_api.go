package edge

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// writeWait is how long AwaitWrite waits, in addition to two round trips.
	writeWait = time.Second
	// retryPause is the time between two attempts of a call.
	retryPause = 50 * time.Millisecond
)

// Read serves a read in the given consistency mode. See readreplica.Reader.Read.
func (e *Edge) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	var history uint64
	var deferred edgedb.Deferred
	info, err := e.reader.Read(ctx, o, func(v command.View) error {
		view := v.(*edgedb.View)
		deferred = view.Deferred()
		history = min(e.rewritten.Load(), view.State().Generation)
		if o.Held {
			view.AllowPartial()
		}
		return fn(v)
	})
	info.History = history
	if deferred.Until > 0 {
		info.Replay = new(deferred)
	}
	return info, err
}

// HoldBack is as readreplica.Reader.HoldBack.
func (e *Edge) HoldBack(o command.ReadOptions, info command.ReadInfo, index uint64) (ended <-chan struct{}) {
	return e.reader.HoldBack(o, info, index)
}

// View opens a view of the replica.
func (e *Edge) View() (command.View, error) {
	v, err := e.cfg.Replica.View()
	if err != nil {
		return nil, err
	}
	return v, nil
}

// Proof returns the time as of which the replica is proven to be up to date.
func (e *Edge) Proof() (node.Instant, bool) { return e.reader.Proof() }

// withUpstream calls do with a link that has a path to a member, and repeats that while do reports
// that its call may be repeated. It gives up after node.DefaultWait, and at once if the edge has been
// cut off for that long.
func (e *Edge) withUpstream(ctx context.Context, do func(*uplink) (again bool, err error)) error {
	began := time.Now()
	var last error
	for {
		rerouted := e.rerouted.Wait()
		if e.Paused() {
			return command.ErrPaused
		}
		if u := e.upstream.Load(); u != nil && u.currentRoute().Home {
			again, err := do(u)
			if !again || ctx.Err() != nil {
				return err
			}
			// Once an attempt may have had an effect, no later failure can deny that.
			if !errors.Is(last, command.ErrOutcomeUnknown) {
				last = err
			}
		}
		if max(time.Since(began), e.status.cutOffFor()) >= node.DefaultWait+2*e.RoundTrip() {
			if _, coded := errors.AsType[*command.Error](last); coded {
				return last
			}
			cutOff := command.ErrNoLeader.With("%s", e.status.whyCutOff())
			if refusalIn(e.status.lastFailure()) == "" {
				cutOff.Reason = command.ReasonCutOff
			}
			return cutOff
		}
		if !retry.SleepOr(ctx, retryPause, rerouted) {
			return errors.Join(ctx.Err(), last)
		}
		if e.ctx.Err() != nil {
			return command.ErrStopping
		}
	}
}

// call makes a call that is safe to repeat. If the edge changes its upstream meanwhile, call repeats
// it at the new one.
func (e *Edge) call(ctx context.Context, method uint8, req []byte) (response []byte, err error) {
	err = e.withUpstream(ctx, func(u *uplink) (bool, error) {
		if method == protocol.MethodConfirm && !u.placed.Load() {
			return true, command.ErrBehind.With("this edge is still fetching its keys")
		}
		// A former upstream may now follow this edge, and wait for the very call that waits for it.
		current, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(u.followed, cancel)()
		response, err = u.link.Call(current, method, req, 0)
		if errors.Is(err, command.ErrOutcomeUnknown) && ctx.Err() == nil {
			return true, nil
		}
		return err != nil && (wasNotSent(err) || errors.Is(err, command.ErrBehind)), err
	})
	return response, err
}

// wasNotSent reports whether the error of a call proves that it had no effect, and that another
// upstream may succeed.
func wasNotSent(err error) bool {
	return (!isRefusal(err) && !errors.Is(err, command.ErrOutcomeUnknown)) || errors.Is(err, command.ErrStopping)
}

// ask sends a query to a member.
func (e *Edge) ask(ctx context.Context, q protocol.Query) ([]byte, error) {
	return e.call(ctx, protocol.MethodQuery, bytesutil.MustJSON(q))
}

// ReadIndex asks the upstream for a revision that has every acknowledged write. Concurrent callers
// share one request. The result's Index is that revision.
func (e *Edge) ReadIndex(ctx context.Context) (node.ReadIndex, error) {
	return e.confirms.Do(ctx, func() (p node.ReadIndex, err error) {
		p.AsOf = node.Now(e.Clock())
		b, err := e.call(e.ctx, protocol.MethodConfirm, nil)
		if err != nil {
			return p, err
		}
		var n int
		if p.Index, n = binary.Uvarint(b); n <= 0 {
			return p, command.ErrPeer.With("the upstream sent an invalid revision")
		}
		return p, nil
	})
}

// Await waits until the replica has reached the result of ReadIndex.
func (e *Edge) Await(ctx context.Context, p node.ReadIndex) error {
	return e.cfg.Replica.WaitRevision(ctx, p.Index)
}

// Propose forwards a write to the leader. Its errors are those of node.Node.Propose. If the link
// fails while the write is under way, the outcome is unknown unless the write has an idempotency key.
func (e *Edge) Propose(ctx context.Context, c command.Command) (res command.Result, err error) {
	if err := command.Validate(c); err != nil {
		return res, err
	}
	req := command.AppendProposal(protocol.AppendForwarded(ctx, nil, e.cfg.Self.Name), &command.Proposal{Author: provenance.AuthorOf(ctx), Command: c})
	repeatable, unknown := command.TraitsOf(c).OnceKey != "", error(nil)
	err = e.withUpstream(ctx, func(u *uplink) (bool, error) {
		b, err := u.link.Call(ctx, protocol.MethodPropose, req, 0)
		if err == nil {
			if res, err = command.DecodeResult(b); err == nil {
				return false, nil
			}
			err = command.ErrPeer.With("%v", err)
		}
		if errors.Is(err, command.ErrPeer) {
			err = command.ErrOutcomeUnknown.With("%v", err)
		}
		if errors.Is(err, command.ErrOutcomeUnknown) {
			unknown = err
			return repeatable, err
		}
		return wasNotSent(err), err
	})
	if err != nil && unknown != nil {
		return res, unknown
	}
	return res, err
}

// AwaitWrite waits until reads at this edge reflect a result of Propose. It returns false if that
// does not happen within about a second.
func (e *Edge) AwaitWrite(ctx context.Context, res command.Result) bool {
	if u := e.upstream.Load(); u == nil || !u.placed.Load() {
		return false // the edge's revisions may be those of a lost history
	}
	ctx, cancel := context.WithTimeout(ctx, writeWait+2*e.RoundTrip())
	defer cancel()
	return e.cfg.Replica.WaitRevision(ctx, res.Revision) == nil
}

// RenewSession restarts the TTL of one of the site's sessions.
func (e *Edge) RenewSession(ctx context.Context, id string) (command.Session, error) {
	r, err := protocol.FromJSON[protocol.Renewed](e.call(ctx, protocol.MethodRenew, append(protocol.AppendForwarded(ctx, nil, e.cfg.Self.Name), id...)))
	r.Session.CreateRevision = r.CreateRevision
	return r.Session, err
}

// CheckSession is called for a session that the edge does not hold. It returns nil if the session
// does not exist at another site either.
func (e *Edge) CheckSession(ctx context.Context, id string) error {
	_, err := e.ask(ctx, protocol.Query{Kind: protocol.QuerySession, Arg: id})
	if errors.Is(err, command.ErrNoLeader) || errors.Is(err, command.ErrPaused) {
		return command.ErrOutsideSubset.With("the session is not one of this site's, and whether another site has it is unknown while this edge is cut off")
	}
	return err
}

// Login passes a login or a logout to the leader. If a response is lost, the request is repeated,
// which at worst leaves a token whose secret no client has.
func (e *Edge) Login(ctx context.Context, l provenance.Login) (json.RawMessage, error) {
	return e.ask(ctx, protocol.Query{Kind: protocol.QueryLogin, Arg: string(bytesutil.MustJSON(l))})
}

// Watch returns a channel that is closed at the next change of t. The caller must call stop once.
func (e *Edge) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return e.cfg.Replica.Watch(t)
}

// SettingsChanged returns a counter that increases whenever a setting may have changed.
func (e *Edge) SettingsChanged() uint64 { return e.cfg.Replica.SettingsChanged() }

// NoteWaiter records that a client of this edge waits for the lock on key.
func (e *Edge) NoteWaiter(key string, w nodestatus.Waiter) (done func(linger time.Duration)) {
	w.Node = e.cfg.Self.Name
	return e.waiters.Note(key, w, e.Clock().Monotonic)
}

// Waiters lists the clients of this edge that wait for locks. It knows nothing of other nodes' clients.
func (e *Edge) Waiters(context.Context) nodestatus.Waiters {
	all := e.waiters.List(e.Clock().Monotonic())
	all.Partial = true
	return all
}

// Edges returns the status of the edges of the sites that match a pattern.
func (e *Edge) Edges(ctx context.Context, sites string) (command.Edges, error) {
	return protocol.FromJSON[command.Edges](e.ask(ctx, protocol.Query{Kind: protocol.QueryEdges, Arg: sites}))
}

// Replicas returns the leader's view of each learner.
func (e *Edge) Replicas(ctx context.Context) ([]command.Replica, error) {
	return protocol.FromJSON[[]command.Replica](e.ask(ctx, protocol.Query{Kind: protocol.QueryReplicas}))
}

// Health returns the leader's view of the members.
func (e *Edge) Health(ctx context.Context) (nodestatus.Health, error) {
	return protocol.FromJSON[nodestatus.Health](e.ask(ctx, protocol.Query{Kind: protocol.QueryHealth}))
}

// notOnEdge returns the error for a request that only a member can serve.
func notOnEdge(action string) error {
	return command.ErrNotOnEdge.With("only a member can %s", action)
}

// WriteSnapshot fails, because a snapshot file of a subset would look like one of the whole store.
func (e *Edge) WriteSnapshot(context.Context, func(uint64) io.Writer) error {
	return notOnEdge("save a snapshot file")
}

// Restore fails on an edge.
func (e *Edge) Restore(context.Context, io.Reader) (uint64, error) {
	return 0, notOnEdge("restore a snapshot file")
}

// LocalHealth fails on an edge.
func (e *Edge) LocalHealth() (nodestatus.Health, error) {
	return nodestatus.Health{}, notOnEdge("describe Raft's configuration")
}

// TransferLeader fails on an edge.
func (e *Edge) TransferLeader(context.Context, string) error { return notOnEdge("transfer leadership") }

// RemovePeer fails on an edge.
func (e *Edge) RemovePeer(context.Context, string, string) error { return notOnEdge("remove a member") }
