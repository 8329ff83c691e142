package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store"
)

// forkClockMargin allows for the difference between this host's clock and the cluster's.
const forkClockMargin = 5 * time.Minute

// timelineLocks follows the sessions and locks of a timeline.
type timelineLocks struct {
	sessions map[string]command.Session
	held     map[string]heldLock // by key
	// longest is the latest command.LockPause.Longest, and kept is its value at the fork.
	longest, kept time.Duration
}

type heldLock struct {
	name    string // the key, or its semaphore
	session string
	lost    bool // it was acquired after the fork
}

func newTimelineLocks() *timelineLocks {
	return &timelineLocks{sessions: map[string]command.Session{}, held: map[string]heldLock{}}
}

// observe must be called for each change, in order. lost is set for those after the fork.
func (t *timelineLocks) observe(c *command.Change, lost bool) {
	rec := &c.Record
	switch id, isSession := strings.CutPrefix(rec.Key, store.SpaceSessions); {
	case isSession && c.Deleted:
		delete(t.sessions, id)
	case isSession:
		var s command.Session
		_ = json.Unmarshal(rec.Value, &s) // an invalid session counts as one without a TTL
		t.sessions[strings.Clone(id)] = s
	case rec.Key == store.SpaceSettings+command.SettingLockPause:
		if t.longest = command.DecodeLockPause(rec.Value, "").Longest; !lost {
			t.kept = t.longest
		}
	case rec.Key[0] == 0:
	case c.Deleted || rec.Session == "":
		delete(t.held, rec.Key)
	case t.held[rec.Key].session != rec.Session:
		t.held[strings.Clone(rec.Key)] = heldLock{strings.Clone(cmp.Or(rec.Semaphore(), rec.Key)), strings.Clone(rec.Session), lost}
	}
}

// lostLocks describes the holders that the cluster does not know of, and the pause that they need.
type lostLocks struct {
	names   []string // quoted
	cause   string   // as in command.LockPause
	pause   time.Duration
	endless []string // the locks whose holders have no TTL
}

// add adds the holders at the end of a timeline that was abandoned no later than ended, which is zero if unknown.
func (l *lostLocks) add(t *timelineLocks, ended time.Time) {
	var pause time.Duration
	if t.longest > t.kept { // a TTL is recorded before its lock, which the journal may lack
		pause = t.longest
	}
	for _, key := range slices.Sorted(maps.Keys(t.held)) {
		h := t.held[key]
		if !h.lost {
			continue
		}
		l.names = append(l.names, strconv.Quote(h.name))
		if s := t.sessions[h.session]; s.Lifetime() == 0 {
			l.endless = append(l.endless, h.name)
		} else {
			pause = max(pause, s.GiveUpTime())
		}
	}
	if !ended.IsZero() {
		pause -= max(time.Since(ended)-forkClockMargin, 0).Truncate(time.Second)
	}
	l.pause = min(max(l.pause, pause), command.MaxLockPause)
}

func (l *lostLocks) needPause() bool { return l.pause > 0 || len(l.endless) > 0 }

// describe names the locks, and announces the pause.
func (l *lostLocks) describe(cmd *cobra.Command) {
	w := cmd.ErrOrStderr()
	if len(l.names) > 0 {
		fmt.Fprintf(w, "warning: these locks were acquired in the lost writes, and their holders may still be running: %s; stop those holders, because the cluster may already have granted the locks again\n",
			cliutil.Some(slices.Compact(l.names), shownSteps))
	}
	if l.pause > 0 {
		fmt.Fprintf(w, "note: unless it is repeated, the recovery pauses all locks for at least %v, so that the holders of lost locks can stop; %s\n", l.pause, command.LockPauseRemedy)
	}
	if len(l.endless) > 0 {
		fmt.Fprintln(w, "note: unless it is repeated, the recovery pauses the lost locks that were held without a TTL until you run holdfast operator lock-pause end")
	}
}

// extendPause makes the cluster's pause cover the holders. A cluster or a token that cannot pause locks can still recover keys.
func (l *lostLocks) extendPause(cmd *cobra.Command, c *client.Client) error {
	if !l.needPause() {
		return nil
	}
	_, err := c.ExtendLockPause(cmd.Context(), l.cause, l.pause, l.endless...)
	switch {
	case err == nil:
		return nil
	case !isUnreadable(err) && !errors.Is(err, command.ErrCommandLevel):
		return problem.New("run the same command again", "cannot pause locks, so no key was recovered: %w", err)
	case cliutil.Strict():
		return problem.New(recoverWithoutPause, "cannot pause locks, so no key was recovered: %w", err)
	}
	cliutil.Warner(cmd)(fmt.Sprintf("cannot pause locks, so stop the holders of the lost locks now: %v", err))
	return nil
}
