package request

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Some rules of the state machine begin with the first command of a protocol version. With command.ProtocolFleets, a queued lock
// outlasts the deletion of its key, a restore keeps the results of idempotent writes, writes that change nothing are
// recorded after a recovery, and a put with a TTL stores fewer records. With command.ProtocolLockRules, other locks
// behave as in Consul. Such a command rules out a downgrade, so the leader commits one only before a write for
// which its rules can matter.

func (a *admission) enableRules() error {
	if a.w.Restore != "" {
		return nil // submitRestore does so, once it holds back other writes
	}
	return a.raiseProtocolFor(a.ctx, a.w)
}

// raiseProtocolFor calls raiseProtocol for the protocol versions whose rules can matter to w. After an error, w must not be submitted.
func (wg *WriteGate) raiseProtocolFor(ctx context.Context, w groupcommit.Write) error {
	if w.Deletes && wg.mayRaiseTo(command.ProtocolLockRules) {
		if found, err := hasSessions(wg.state); err != nil {
			return err
		} else if found {
			return wg.raiseProtocol(ctx, w.Term, useLockRules)
		}
	}
	if !wg.state.HasUsedProtocol(command.ProtocolFleets) && wg.needsFleets(w) { // most writes never compare the protocol versions of the members
		return wg.raiseProtocol(ctx, w.Term, useFleets)
	}
	return nil
}

// These commands change nothing but the protocol version that the cluster has used.
var (
	useFleets    = &command.SetSessionDeadlines{}
	useLockRules = &command.SessionDestroy{Revoke: true, OnlyQueued: true}
)

// mayRaiseTo reports whether all members support a protocol version that the cluster has not used.
func (wg *WriteGate) mayRaiseTo(protocol uint32) bool {
	return !wg.state.HasUsedProtocol(protocol) && wg.state.Protocol() >= protocol
}

// raiseProtocol commits useFleets or useLockRules, unless that is needless or a member is too old.
func (wg *WriteGate) raiseProtocol(ctx context.Context, term uint64, c command.Command) error {
	protocol := command.TraitsOf(c).Protocol
	if !wg.mayRaiseTo(protocol) {
		return nil
	}
	_, err := wg.group.Submit(ctx, groupcommit.Write{Term: term, Protocol: protocol, Encoded: command.Append(nil, c)})
	if errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, command.ErrCommandLevel) {
		return command.ErrNotLeader // the caller's write was not proposed, so it can be tried again
	}
	return err
}

// needsFleets reports whether the rules of command.ProtocolFleets can matter to w.
func (wg *WriteGate) needsFleets(w groupcommit.Write) bool {
	if w.Restore != "" {
		return wg.state.HasResults()
	}
	_, queued := w.Command.(*command.Lock)
	put, _ := w.Command.(*command.Put)
	expires := w.Deletes && w.Protocol == command.ProtocolExpiry && wg.state.LastJump() > 0 // see command.LockPause.Jumped
	hasTTL := put != nil && put.TTL != 0
	return queued || hasTTL || expires || wg.followsPromotion(w.Command)
}

func hasSessions(state core.StateReader) (found bool, err error) {
	view, err := state.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	err = view.Sessions(func(command.Session) bool { found = true; return false })
	return found, err
}

// followsPromotion reports whether c may contradict a write that a recent site promotion has lost, unnoticed.
func (wg *WriteGate) followsPromotion(c command.Command) bool {
	if c == nil || wg.state.LastJump() == 0 || command.TraitsOf(c).Right != command.RightKeys {
		return false
	}
	forks := wg.state.Forks()
	return len(forks) > 0 && forks[len(forks)-1].IsRecent(wg.Cfg.Clock.Wall())
}
