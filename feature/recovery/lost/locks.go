package lost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// forkClockMargin allows for the difference between this host's clock and the cluster's.
const forkClockMargin = 5 * time.Minute

// Locks describes the holders that the cluster does not know of, and the pause that they need.
type Locks struct {
	Names   []string // quoted
	Cause   string   // as in command.LockPause
	Pause   time.Duration
	Endless []string // the locks whose holders have no TTL
}

// add adds the holders at the end of a timeline that the cluster left at k, when t.Longest had the value kept.
func (l *Locks) add(t *journal.Locks, k fork, kept time.Duration) {
	e := recovery.Evidence{Holders: slices.DeleteFunc(t.Current(), func(h command.WitnessedLock) bool { return h.Revision <= k.Revision })}
	if t.Longest > kept { // a TTL is recorded before its lock, which the journal may lack
		e.Longest = t.Longest
	}
	var passed time.Duration
	if !k.abandoned.IsZero() {
		passed = max(time.Since(k.abandoned)-forkClockMargin, 0).Truncate(time.Second)
	}
	l.Cover(e, passed)
}

// Cover adds the pause for more evidence of a loss, less the time that has passed since the loss.
func (l *Locks) Cover(e recovery.Evidence, passed time.Duration) {
	for _, h := range e.Holders {
		l.Names = append(l.Names, strconv.Quote(h.Name()))
	}
	e.Additional = true
	need := recovery.PauseFor(e)
	l.Pause, l.Endless = max(l.Pause, need.Length-passed), append(l.Endless, need.Withheld...)
}

func (l *Locks) needPause() bool { return l.Pause > 0 || len(l.Endless) > 0 }

// Describe names the locks, and announces the pause.
func (l *Locks) Describe(w io.Writer) {
	if len(l.Names) > 0 {
		fmt.Fprintf(w, "warning: these locks were acquired in the lost writes, and their holders may still be running: %s; stop those holders, because the cluster may already have granted the locks again\n",
			phrase.Some(slices.Compact(l.Names), keysShown))
	}
	if l.Pause > 0 {
		fmt.Fprintf(w, "note: unless it is repeated, the recovery pauses all locks for at least %v, so that the holders of lost locks can stop; %s\n",
			l.Pause, command.LockPauseRemedy)
	}
	if len(l.Endless) > 0 {
		fmt.Fprintln(w, "note: unless it is repeated, the recovery pauses the lost locks that were held without a TTL until you run holdfast operator lock-pause end")
	}
}

// ExtendPause makes the cluster's pause cover the holders. A cluster or a token that cannot pause locks can still recover keys,
// unless strict is set.
func (l *Locks) ExtendPause(ctx context.Context, c *client.Client, w io.Writer, strict bool) error {
	if !l.needPause() {
		return nil
	}
	_, err := c.ExtendLockPause(ctx, l.Cause, l.Pause, l.Endless...)
	switch {
	case err == nil:
		return nil
	case !isRefused(err) && !errors.Is(err, command.ErrCommandLevel):
		return problem.New("run the same command again", "cannot pause locks, so no key was recovered: %w", err)
	case strict:
		return problem.New("stop all holders of locks, and run the command with HOLDFAST_STRICT=0", "cannot pause locks, so no key was recovered: %w", err)
	}
	fmt.Fprintln(w, "warning: cannot pause locks, so stop the holders of the lost locks now:", phrase.Printable(err.Error()))
	return nil
}
