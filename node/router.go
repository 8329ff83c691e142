package node

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// router sends requests to the leader, and repeats them while there is none. Components hold it
// as a concrete type, because a closure passed through an interface would be allocated for every
// read and write.
type router struct {
	*env
	transport    Caller
	cluster      *clusterView
	pauser       interface{ Paused() bool }
	fence        interface{ fencedOff() error }
	availability interface{ currentProblem() problem }

	leaderCtx leaderContext
	deadlines deadline.Source
}

// withLeader runs do against the leader, and again when it turns out that
// nothing was done because there is another one, or none yet. It gives up after
// Config.Wait, and at once while this copy is paused.
func (rt *router) withLeader(ctx context.Context, do func(ctx context.Context, leader string) error) error {
	return rt.withLeaderFor(ctx, 0, do)
}

// withLeaderFor is withLeader for a request that takes some more round trips from a remote site.
func (rt *router) withLeaderFor(ctx context.Context, moreTrips int, do func(ctx context.Context, leader string) error) error {
	ctx, cancel := rt.deadlines.WithTimeoutCause(ctx, rt.cluster.remoteTimeout(rt.cfg.Wait, 3+moreTrips), command.ErrNoLeader)
	defer cancel()
	var last error
	for {
		changed := rt.cluster.changes()
		if err := rt.fence.fencedOff(); err != nil {
			return err
		}
		if rt.pauser.Paused() {
			return command.ErrPaused
		}
		if leader := rt.cluster.leaderID(); leader != "" {
			last = do(ctx, leader)
			if last == nil || !tryElsewhere(last) {
				return last
			}
		}
		select {
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), command.ErrNoLeader) {
				if p := rt.availability.currentProblem(); p.kind != noProblem {
					return command.ErrNoLeader.With("%s", p.text)
				}
				if last != nil && !errors.Is(last, command.ErrNotLeader) {
					return command.ErrNoLeader.With("%v", last)
				}
				return command.ErrNoLeader
			}
			return ctx.Err()
		case <-rt.ctx.Done():
			return command.ErrStopping
		}
	}
}

// atLeader runs do on the leader: here, or there as a call. Nothing happened when
// it fails with an error that tryElsewhere accepts.
func (rt *router) atLeader(ctx context.Context, method uint8, req []byte, do handler) (answer []byte, err error) {
	err = rt.withLeader(ctx, func(ctx context.Context, leader string) error {
		answer, err = rt.callOn(ctx, leader, method, req, do)
		if isQuery(method) && errors.Is(err, command.ErrOutcomeUnknown) {
			return askAgain(err)
		}
		return err
	})
	return answer, err
}

// callOn runs do on a node: here, or there as a call.
func (rt *router) callOn(ctx context.Context, id string, method uint8, req []byte, do handler) ([]byte, error) {
	if id == rt.id {
		return do(ctx, req)
	}
	return rt.callMember(ctx, id, method, req)
}

// isQuery reports whether a call of atLeader changes nothing, and so may be made again when its answer is lost.
func isQuery(method uint8) bool {
	return method == methodHealth || method == methodReplicas || method == methodJournals || method == methodTasks
}

// tryElsewhere reports whether an error means that nothing was done and that
// another try, perhaps with another leader, may do it.
func tryElsewhere(err error) bool {
	var coded *command.Error
	if !errors.As(err, &coded) {
		// Of the transport, which names every request that left: this one did
		// not, for want of a connection or an address.
		return !errors.Is(err, context.Canceled)
	}
	for _, again := range []error{command.ErrNotLeader, command.ErrNoLeader, command.ErrStopping} {
		if errors.Is(err, again) {
			return true
		}
	}
	return false
}

// askAgain makes a lost answer one that withLeader asks for again. It is for requests
// that may be made twice.
func askAgain(err error) error {
	if errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, command.ErrPeer) {
		return command.ErrNotLeader.With("%v", err)
	}
	return err
}

// leaderContext ends what waits for the answer of a leader that is known to have been followed
// by another: one that fell silent would keep it waiting.
type leaderContext struct {
	mu     sync.Mutex
	leader string             // guarded by mu; the last one known
	ctx    context.Context    // guarded by mu; ends when there is another
	end    context.CancelFunc // guarded by mu
}

// of gives a context that ends when another leader than that one is known.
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

// callLeader asks the leader. It fails with command.ErrNotLeader when another one is
// known before it has answered, so that request must be one that may be made twice.
func (rt *router) callLeader(ctx context.Context, leader string, method uint8, req []byte) ([]byte, error) {
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	leading := rt.leaderCtx.of(leader)
	defer context.AfterFunc(leading, cancel)()
	answer, err := rt.transport.Call(short, leader, method, req)
	if err != nil && leading.Err() != nil && ctx.Err() == nil {
		return nil, command.ErrNotLeader.With("%s leads no longer", leader)
	}
	return answer, err
}

// followLeader cancels the calls of callLeader that wait for any other leader.
func (rt *router) followLeader(leader string) { rt.leaderCtx.of(leader) }

// askLeaderBriefly asks the leader once, decodes its response into answer, and reports whether that
// succeeded. It does not ask if this node is the leader or is paused.
func (rt *router) askLeaderBriefly(ctx context.Context, method uint8, answer any) bool {
	leader := rt.cluster.leaderID()
	if leader == "" || leader == rt.id || rt.pauser.Paused() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rt.cluster.remoteTimeout(2*surveyTimeout, 2)) // the leader may ask others in turn
	defer cancel()
	b, err := rt.transport.Call(ctx, leader, method, mustEncode(nil))
	return err == nil && json.Unmarshal(b, answer) == nil
}
