package request

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Once the log has had a command of command.LevelFleets, a lock outlasts the deletion of its key, a restore keeps the
// results of idempotent writes, writes that change nothing are recorded after a recovery, and a put with a TTL stores fewer records.
// Such a command rules out a downgrade, so the leader commits one only before a write for which these rules can matter.

// raiseLevelFor commits a command of command.LevelFleets that changes nothing, if w needs one and all
// members support it. It does so once per term. After an error, w must not be submitted.
func (wg *WriteGate) raiseLevelFor(ctx context.Context, w groupcommit.Write) error {
	_, needed := w.Command.(*command.Lock)
	if put, ok := w.Command.(*command.Put); ok { // the lock index records the flags of Consul's lock clients
		needed = put.Mode == command.PutAcquire && put.Flags != 0
		needed = needed || put.TTL != 0 && !wg.state.HasUsedLevel(command.LevelFleets)
	}
	needed = needed || wg.followsPromotion(w.Command)
	if !needed && !w.Deletes && w.Restore == "" {
		return nil
	}
	tenure := wg.cluster.Tenure()
	if tenure != nil && wg.raisedIn.Load() == tenure || wg.state.Level() < command.LevelFleets {
		return nil
	}
	var err error
	if w.Restore != "" {
		needed = wg.state.HasResults()
	} else if w.Level == command.LevelExpiry && wg.state.LastJump() > 0 {
		needed = true // see command.LockPause.Jumped
	} else if !needed {
		needed, err = hasSessions(wg.state)
	}
	if err != nil || !needed {
		return err
	}
	if err = wg.SetSessionDeadlines(ctx, w.Term); err == nil {
		wg.raisedIn.Store(tenure)
	} else if errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, command.ErrCommandLevel) {
		return command.ErrNotLeader // w itself was not proposed, so it can be tried again
	}
	return err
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
	if c == nil || wg.state.LastJump() == 0 || wg.state.HasUsedLevel(command.LevelFleets) || command.TraitsOf(c).Right != command.RightKeys {
		return false
	}
	forks := wg.state.Forks()
	return len(forks) > 0 && forks[len(forks)-1].IsRecent(wg.Cfg.Clock.Wall())
}
