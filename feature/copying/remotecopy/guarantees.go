package remotecopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A mirror copies neither locks nor required journals. When its target becomes writable, the target
// pauses the locks, and an operator must repeat the requirements.

// readGuarantees sets LockPause and Journaled.
func (i *Info) readGuarantees(v command.View) error {
	if command.HasUsedSessions(v) {
		i.LockPause = command.MinLockPause
	}
	required, _, err := command.ReadJournalRequirements(v)
	for _, r := range required {
		if both, ok := i.Scope.Intersect(command.Scope{Prefix: r.Prefix}); ok {
			i.Journaled = append(i.Journaled, both.Prefix[len(i.Scope.Prefix):])
		}
	}
	return err
}

// lockInUse returns the value of Snapshot.LockInUse.
func (c *call) lockInUse(ctx context.Context) (name *string, err error) {
	err = c.view(ctx, readConsistent, func(v command.View) error {
		locks, ok := v.(interface {
			LockInUse(command.Scope, time.Time) (string, bool, error)
		})
		if !ok {
			return command.ErrInvalidJob.With("this node does not know all locks of the source: use the address of a voter")
		}
		key, found, err := locks.LockInUse(c.scope, time.Now())
		if found {
			name = &key
		}
		return err
	})
	return name, err
}

// checkFencing returns an error if the target would issue lower fencing tokens than the source may have, or adds
// a note to Losses if that is accepted. The mirror cannot advance the revisions itself, because that needs an
// operator's rights, and pauses all locks at the target.
func (m *Mirror) checkFencing(ctx context.Context) error {
	from, err := m.from.Info(ctx)
	if err != nil || (from.LockPause == 0 && !m.locked) {
		return err
	}
	to, err := m.to.Info(ctx)
	note := fencingLoss(&from, &to)
	if err != nil || note == "" {
		return err
	}
	if !m.AcceptLosses || m.KeepLocks {
		return command.ErrInvalidJob.With("%s, and switch again; otherwise switch with --allow break-lock", note)
	}
	m.addLoss(note)
	return nil
}

// fencingLoss returns a warning if the target's revisions are lower than the source's, and otherwise "".
func fencingLoss(from, to *Info) string {
	last := max(from.Revision, from.Index)
	if !to.TTLs || to.Revision >= last { // only a target with TTLs can advance its revisions
		return ""
	}
	return "fencing tokens go back at the target: " + command.FencingRemedy(last)
}

// describePause says how the target protects the source's locks after a switchover.
func (m *Mirror) describePause() string {
	if m.cursor.LockPause == 0 {
		return "the target cannot pause locks, so stop all holders and waiters at the source before you let clients in"
	}
	return fmt.Sprintf("locks under %q stay paused until you run holdfast operator lock-pause end at the target; first stop all holders and waiters at the source",
		m.toInfo.Scope.Prefix)
}

// sourceGuarantees returns the guarantees that the target should store with the cursor.
func (m *Mirror) sourceGuarantees() command.SourceGuarantees {
	if !m.toInfo.TTLs { // a target below command.ProtocolFleets would drop them
		return command.SourceGuarantees{}
	}
	return command.SourceGuarantees{LockPause: m.fromInfo.LockPause, Journaled: len(m.fromInfo.Journaled) > 0, Ephemeral: m.ephemeral.Load()}
}

// assumeLockPause sets the pause for a source that does not report its locks: Consul, etcd or an older cluster.
// Such a source may have granted a lock since it was last read. The cursor remembers the longest pause so far.
func (m *Mirror) assumeLockPause() {
	if !m.fromInfo.TTLs {
		m.fromInfo.LockPause = max(m.fromInfo.LockPause, m.cursor.LockPause, command.MinLockPause)
	}
}

// Guarantees returns the source's guarantees as the target knows them. It is safe to call concurrently with Run.
func (m *Mirror) Guarantees() command.SourceGuarantees {
	g := *cmp.Or(m.guarantees.Load(), &command.SourceGuarantees{})
	g.Ephemeral = m.ephemeral.Load()
	return g
}

func hasEphemeral(items []Item) bool {
	return slices.ContainsFunc(items, func(it Item) bool { return it.Ephemeral || it.MaybeEphemeral })
}

// deleteEphemeral deletes the target's copies of the keys that end with their session, because nothing would
// delete them after a switchover. It keeps a key that has got a session or lease at the target.
func (m *Mirror) deleteEphemeral(ctx context.Context) error {
	if len(m.ending) == 0 {
		return nil
	}
	// Without a position, a mirror that is resumed instead of released copies the keys again.
	if err := m.advance(ctx, nil, Cursor{Reached: m.cursor.At}); err != nil {
		return err
	}
	to, err := m.to.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return err
	}
	defer to.Close()
	c := copier{to: m.recipient(), next: Batch{Mirror: m.ID, Expect: m.stored}}
	c.to.whyDeleted = command.ReasonEndsWithSession
	return c.batching(ctx, func(ctx context.Context) error {
		return to.lookUp(ctx, m.ending, false, func(items []Item) error {
			for i := range items {
				if it := &items[i]; !it.Deleted && !it.Locked {
					c.add(ctx, Item{Key: it.Key, Deleted: true}, it)
				}
			}
			return ctx.Err()
		})
	})
}

// Unjournaled returns the prefixes, relative to the scopes, under which writes wait for journals at the source but not at the target.
func Unjournaled(from, to Info) []string {
	return slices.DeleteFunc(slices.Clone(from.Journaled), func(prefix string) bool {
		return slices.ContainsFunc(to.Journaled, func(have string) bool { return strings.HasPrefix(prefix, have) })
	})
}

// checkJournaled returns an error if some writes wait for journals at the source, but would not at the target.
func (m *Mirror) checkJournaled() error {
	if lost := Unjournaled(m.fromInfo, m.toInfo); len(lost) > 0 {
		return command.ErrInvalidJob.With("writes under %q wait for a backup or journal at the source, but would not at the target: "+
			"run holdfast backup require %q at the target or remove the requirement at the source, and then switch again",
			m.fromInfo.Scope.Prefix+lost[0], m.toInfo.Scope.Prefix+lost[0])
	}
	return nil
}

// handOverGuarantees prepares the target for its release by a switchover. The source's locks are known
// by then, so the target needs a pause only if one of them is in use.
func (m *Mirror) handOverGuarantees(ctx context.Context) (err error) {
	known := m.fromInfo.LockPause
	if m.fromInfo, err = m.from.Info(ctx); err != nil {
		return err
	}
	m.fromInfo.LockPause = max(m.fromInfo.LockPause, known, command.MinLockPause)
	if !m.locked {
		m.fromInfo.LockPause = 0
	}
	if err = m.checkJournaled(); err == nil && len(m.toInfo.Journaled) > 0 {
		_, err = m.to.Apply(ctx, Batch{}) // waits until the target's journals have the mirrored writes
	}
	if err != nil || m.sourceGuarantees() == m.cursor.SourceGuarantees {
		return err
	}
	return m.advance(ctx, nil, m.cursor)
}
