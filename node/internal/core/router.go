package core

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Router sends requests to the leader, and repeats them while there is none. Components hold it
// as a concrete type, because a closure passed through an interface would be allocated for every
// read and write.
type Router struct {
	*Env
	transport    Caller
	cluster      *ClusterView
	pauser       *Pauser
	availability *Availability

	leaderCtx leaderContext
	deadlines deadline.Source
}

// WithLeader calls the function do with the leader's ID. It waits while there is no leader, and
// retries if the function returns a retryable error (see IsRetryable). It returns
// command.ErrNoLeader after Config.Wait, and fails immediately if this node is paused or fenced.
func (rt *Router) WithLeader(ctx context.Context, do func(ctx context.Context, leader string) error) error {
	return rt.withLeader(ctx, 0, false, do)
}

// WithLeaderForWrite is like WithLeader, but allows for a write of the given size that has to reach
// another site. The time for its upload extends the attempts, but not the wait for a leader. It obeys provenance.WithGiveUp.
func (rt *Router) WithLeaderForWrite(ctx context.Context, bytes int, do func(ctx context.Context, leader string) error) error {
	return rt.withLeader(ctx, bytes, true, do)
}

func (rt *Router) withLeader(parent context.Context, bytes int, mayGiveUp bool, do func(ctx context.Context, leader string) error) error {
	timeout := rt.cluster.RemoteTimeout(rt.Cfg.Wait, 3+slowStartTrips(bytes))
	ctx, cancel := rt.deadlines.WithTimeoutCause(parent, timeout, command.ErrNoLeader)
	defer cancel()
	attempts := ctx
	if upload := retry.UploadTime(bytes); upload > 0 {
		var stop context.CancelFunc
		attempts, stop = context.WithTimeoutCause(parent, timeout+upload, command.ErrNoLeader)
		defer stop()
	}

	var last error
	for {
		changed := rt.cluster.Changes()
		leader := rt.cluster.LeaderID()
		if l := rt.newLeaderFor(ctx); l != nil {
			leader = l.ID
		} else if err := rt.Facts.FencedOff(); err != nil {
			return err
		}
		if rt.pauser.Paused() {
			return command.ErrPaused
		}

		if leader != "" {
			last = do(attempts, leader)
			if last == nil || !IsRetryable(last) {
				return last
			}
		}

		if mayGiveUp && provenance.GivesUp(parent) {
			return command.ErrNoLeader
		}
		select {
		case <-changed:
		case <-time.After(RetryInterval):
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), command.ErrNoLeader) {
				if p := rt.availability.CurrentProblem(); p.Kind != NoProblem {
					return p.err()
				}
				if last != nil && !errors.Is(last, command.ErrNotLeader) {
					return command.ErrNoLeader.With("%v", last)
				}
				return command.ErrNoLeader
			}
			return ctx.Err()
		case <-rt.Ctx.Done():
			return command.ErrStopping
		}
	}
}

// AtLeader runs a request on the leader. If this node leads, it calls the given handler. Otherwise
// it sends the request to the leader under the given method number. A retryable error (see
// IsRetryable) means that the request had no effect.
func (rt *Router) AtLeader(ctx context.Context, method uint8, req []byte, do handler) (answer []byte, err error) {
	err = rt.WithLeader(ctx, func(ctx context.Context, leader string) error {
		answer, err = rt.CallOn(ctx, leader, method, req, do)
		if isIdempotent(method) && errors.Is(err, command.ErrOutcomeUnknown) {
			return RetryIfLost(err)
		}
		return err
	})
	return answer, err
}

// call sends a request to the member with the given ID, which may be the new leader of a detached learner.
func (rt *Router) call(ctx context.Context, id string, method uint8, req []byte) ([]byte, error) {
	if l := rt.newLeaderFor(ctx); l != nil && l.ID == id {
		return rt.transport.CallNewestEpoch(ctx, l.Addr, method, req)
	}
	return rt.transport.Call(ctx, id, method, req)
}

// LeaderTerm returns the term of the leader to which WithLeader sends the requests with ctx.
func (rt *Router) LeaderTerm(ctx context.Context) uint64 {
	if l := rt.newLeaderFor(ctx); l != nil {
		return l.Term
	}
	return rt.cluster.leaderTerm()
}

// CallOn runs a request on the member with the given ID. If that member is this node, it calls the
// given handler. Otherwise it sends the request under the given method number.
func (rt *Router) CallOn(ctx context.Context, id string, method uint8, req []byte, do handler) ([]byte, error) {
	if id == rt.ID {
		return do(ctx, req)
	}
	return rt.CallMember(ctx, id, method, req)
}

// isIdempotent reports whether a method that is sent with AtLeader is safe to repeat, and can
// therefore be retried if its response is lost.
func isIdempotent(method uint8) bool {
	switch method {
	case peerproto.MethodHealth, peerproto.MethodReplicas, peerproto.MethodJournals, peerproto.MethodTasks, peerproto.MethodAckJournal,
		peerproto.MethodReadRollouts, peerproto.MethodRequired, peerproto.MethodSendReports, peerproto.MethodListReports:
		return true
	}
	return false
}

// IsRetryable reports whether err means that a request had no effect, and that a retry, perhaps
// with another leader, may succeed.
func IsRetryable(err error) bool {
	if _, coded := errors.AsType[*command.Error](err); !coded {
		// The transport returns a command.Error for every request that it has sent. So this request
		// was never sent, for lack of a connection or an address.
		return !errors.Is(err, context.Canceled)
	}
	return command.ClassLeaderless.Has(err)
}

// RetryIfLost converts the error for a lost response into one that makes WithLeader retry. Use it only
// for idempotent requests.
func RetryIfLost(err error) error {
	if errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, command.ErrPeer) {
		return command.ErrNotLeader.With("%v", err)
	}
	return err
}

// leaderContext cancels the requests to a leader as soon as a different leader is known. Otherwise
// they would keep waiting for a leader that has gone silent.
type leaderContext struct {
	mu     sync.Mutex
	leader string             // guarded by mu; the last known leader
	ctx    context.Context    // guarded by mu; canceled when leader changes
	end    context.CancelFunc // guarded by mu
}

// The of method returns the context for requests to the given leader. The context is canceled when
// the method is next called with a different leader.
func (r *leaderContext) of(leader string) context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != leader || r.ctx == nil {
		if r.end != nil {
			r.end()
		}
		r.leader = leader
		r.ctx, r.end = context.WithCancel(context.Background())
	}
	return r.ctx
}

// CallLeader sends a request to the leader. It returns command.ErrNotLeader if a different leader
// becomes known before the response arrives, so the request must be idempotent.
func (rt *Router) CallLeader(ctx context.Context, leader string, method uint8, req []byte) ([]byte, error) {
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	leading := rt.leaderCtx.of(leader)
	defer context.AfterFunc(leading, cancel)()
	answer, err := rt.call(short, leader, method, req)
	if err != nil && leading.Err() != nil && ctx.Err() == nil {
		return nil, command.ErrNotLeader.With("%s is no longer the leader", rt.cluster.NameOf(leader))
	}
	return answer, err
}

// FollowLeader records a new leader, and cancels the CallLeader requests that are still waiting for
// a different one.
func (rt *Router) FollowLeader(leader string) { rt.leaderCtx.of(leader) }

// SurveyTimeout is the timeout for fetching information from another node that is only used for
// display.
const SurveyTimeout = time.Second

// AskLeaderBriefly asks the leader once, decodes its response into answer, and reports whether that
// succeeded. It does not ask if this node is the leader or is paused.
func (rt *Router) AskLeaderBriefly(ctx context.Context, method uint8, answer any) bool {
	leader := rt.cluster.LeaderID()
	if leader == "" || leader == rt.ID || rt.pauser.Paused() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rt.cluster.RemoteTimeout(2*SurveyTimeout, 2)) // the leader may ask others in turn
	defer cancel()
	b, err := rt.transport.Call(ctx, leader, method, bytesutil.MustJSON(nil))
	return err == nil && json.Unmarshal(b, answer) == nil
}
