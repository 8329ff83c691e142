package lost

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Locks describes the holders that the cluster does not know of.
type Locks struct {
	Names []string // of the locks and semaphores
	Cause string   // as in command.LockPause
}

// add adds the holders at the end of a timeline that the cluster left at the given revision.
func (l *Locks) add(t *journal.Locks, left uint64) {
	for _, h := range t.Current() {
		if h.Revision > left {
			l.Names = append(l.Names, h.Name())
		}
	}
}

// describe names the locks, and announces their pause.
func (l *Locks) describe(w io.Writer) {
	if len(l.Names) == 0 {
		return
	}
	var quoted []string
	for _, name := range l.Names {
		quoted = append(quoted, strconv.Quote(name))
	}
	fmt.Fprintf(w, "note: these locks were acquired in the lost writes, and their holders may still be running: %s; unless the recovery is repeated, these %s\n",
		phrase.Some(slices.Compact(quoted), keysShown), command.LocksStayPaused)
}

// Withhold pauses the locks until an operator ends the pause.
func (l *Locks) Withhold(ctx context.Context, c *client.Client) error {
	if len(l.Names) == 0 {
		return nil
	}
	var merged command.LockPause // limits the size of the request
	for _, name := range l.Names {
		merged.Withhold(name)
	}
	var names []string
	var err error
	for _, k := range merged.Keys {
		if k.IsPrefix { // only the last one can be
			_, err = c.WithholdLocks(ctx, string(k.Key))
		} else {
			names = append(names, string(k.Key))
		}
	}
	if err == nil {
		_, err = c.ExtendLockPause(ctx, l.Cause, 0, names...)
	}
	return PauseError(err)
}

// PauseError explains the error of a request to pause locks. It returns nil for nil.
func PauseError(err error) error {
	if err == nil {
		return nil
	}
	remedy := "run the same command again"
	if isRefused(err) {
		remedy = `use a token with operator = "write"`
	}
	return problem.New(remedy, "cannot pause locks, so no key was written: %w", err)
}
