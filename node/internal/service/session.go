package service

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/sessiontimer"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Sessions renews and expires sessions, advances the queues of locks, and tracks the clients that
// wait for locks.
type Sessions struct {
	*core.Env
	state      core.StateReader
	fsm        core.FSM
	transport  core.MonitoredCaller
	cluster    *core.ClusterView
	guard      *storage.StateGuard
	reads      *request.Reader
	gate       *request.WriteGate
	authorizer *request.Authorizer
	router     *core.Router

	Timers      *sessiontimer.Timers // run only while this node leads
	LockWaiters WaiterList           // this node's own clients
}

// newSessionTimers returns session timers that are connected to this node's state.
func (ss *Sessions) newSessionTimers() *sessiontimer.Timers {
	return sessiontimer.New(sessiontimer.Config{
		Now: func() time.Duration {
			now, _ := ss.cluster.Stamp()
			return time.Duration(now)
		},
		Stored: ss.state.SessionDeadline,
		Store: func(term uint64, deadlines []command.SessionDeadline) error {
			return ss.gate.SetSessionDeadlines(ss.Ctx, term, deadlines...)
		},
		Sessions: func(fn func(command.Session) bool) error {
			view, err := ss.state.View()
			if err != nil {
				return err
			}
			defer view.Close()
			return view.Sessions(fn)
		},
		Gone: func(id string) bool {
			// Bypass the guard. The state machine calls this function while it holds the guard's
			// lock.
			view, err := ss.state.View()
			if err != nil {
				return false
			}
			defer view.Close()
			_, err = view.Session(id)
			return errors.Is(err, command.ErrSessionNotFound)
		},
		// An expiry must never be forwarded to another leader, which has its own timers.
		Destroy: ss.gate.ExpireSession,
	})
}

// RenewSession restarts a session's timer on the leader and returns the session, which will then
// not expire for at least its TTL. A renewal writes nothing to the log. A session without a TTL is
// only looked up.
//
// RenewSession returns command.ErrSessionNotFound if the session has expired or was destroyed, and
// command.ErrNoLeader if no leader was found. If ctx names an edge, the renewal is authorized like
// a write in request.Proposer.Propose.
func (ss *Sessions) RenewSession(ctx context.Context, id string) (command.Session, error) {
	var session command.Session
	err := ss.router.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		if leader == ss.ID {
			if provenance.EdgeIn(ctx) != nil { // only this node's own clients have passed its guard
				if err := ss.authorizer.AuthorizeCall(ctx, ss.Self(), peerproto.MethodRenew, []byte(id)); err != nil {
					return err
				}
			}
			session, err = ss.renew(ctx, id)
			return err
		}
		answer, err := ss.router.CallMember(ctx, leader, peerproto.MethodRenew, []byte(id))
		if err == nil {
			session, err = decodeSession(answer)
		}
		return core.RetryIfLost(err) // a renewal is idempotent
	})
	return session, err
}

// renew implements RenewSession on the leader.
func (ss *Sessions) renew(ctx context.Context, id string) (command.Session, error) {
	for {
		term := ss.fsm.Term()
		if !ss.cluster.Leads(term) {
			return command.Session{}, command.ErrNotLeader
		}

		restoring := ss.gate.IsRestoring()
		session, missing := ss.session(id)
		if missing != nil && (restoring || ss.gate.IsRestoring()) {
			return command.Session{}, command.ErrNotLeader.With("sessions are being carried over a restore")
		}
		if missing == nil {
			missing = ss.gate.CheckRenewable(session)
		}
		if missing != nil && !errors.Is(missing, command.ErrSessionNotFound) {
			return command.Session{}, missing
		}

		if missing == nil {
			busy, err := ss.Timers.Restart(id, session.Lifetime())
			if err != nil {
				return command.Session{}, err
			}
			if busy != nil {
				select {
				case <-busy:
					continue
				case <-ctx.Done():
					return command.Session{}, command.ErrNotLeader.With("a change of the session is still being committed")
				}
			}
			// The session may have expired between the lookup and the restart of its timer.
			if !ss.state.HasSession(id) {
				continue
			}
			if err := ss.dropDeadline(ctx, term, id); err != nil {
				return command.Session{}, err
			}
		}

		// Confirm leadership last. The round proves that no other leader existed when the timer was
		// restarted, so any later leader gives the session its full TTL after that time. It also
		// proves that the lookup above saw the latest state. In the opposite order, the timer could
		// expire after the round, and the session would end although the response says that it was
		// renewed.
		c, err := ss.reads.ProveLeadership(ctx)
		if err == nil && c.Term != term {
			err = command.ErrNotLeader
		}
		if err == nil {
			err = missing
		}
		return session, err
	}
}

// dropDeadline deletes the stored deadline of a session, if it has one, so that a later leader does
// not disregard a renewal.
func (ss *Sessions) dropDeadline(ctx context.Context, term uint64, id string) error {
	if stored, err := ss.state.SessionDeadline(id); stored == 0 {
		return err
	}
	if err := ss.gate.SetSessionDeadlines(ctx, term, command.SessionDeadline{ID: id}); err != nil {
		return command.ErrNotLeader.With("the renewal was not committed: %v", err) // it is safe to retry
	}
	return nil
}

// session returns the session with the given ID from this node's state.
func (ss *Sessions) session(id string) (command.Session, error) {
	view, err := ss.guard.View()
	if errors.Is(err, command.ErrDiverged) {
		err = command.ErrNotLeader.With("%v", err) // a diverged leader is about to step down
	}
	if err != nil {
		return command.Session{}, err
	}
	defer view.Close()
	return view.Session(id)
}

// renewed is the response of MethodRenew.
type renewed struct {
	Session        command.Session `json:"session"`
	CreateRevision uint64          `json:"create_revision"`
}

// AnswerRenew serves MethodRenew.
func (ss *Sessions) AnswerRenew(ctx context.Context, id []byte) ([]byte, error) {
	s, err := ss.renew(ctx, string(id))
	return core.EncodeResult(renewed{Session: s, CreateRevision: s.CreateRevision}, err)
}

func decodeSession(b []byte) (command.Session, error) {
	var r renewed
	if err := json.Unmarshal(b, &r); err != nil {
		return command.Session{}, command.ErrPeer.With("%v", err)
	}
	r.Session.CreateRevision = r.CreateRevision
	return r.Session, nil
}

// Run expires sessions while this node leads, until the node stops.
func (ss *Sessions) Run() { ss.Timers.Run(ss.Ctx.Done()) }
