package restorecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// pauseForeignLocks pauses the locks that are held in the file of another cluster, or only warns outside strict mode.
// The node's timed pause is not enough, because the holders may still renew their sessions at the source.
func pauseForeignLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string, plan command.UndoPlan) error {
	if a.Keys == 0 || isOwn(cmd, c, a.Info) {
		return nil
	}
	source, err := backup.ReadSource(a.fromStart())
	held, inDoubt := source.Held(), a.Locks.InDoubt()
	if err != nil || (len(held) == 0 && !inDoubt) {
		return err
	}
	hazard := "these locks were held in the source cluster: " + cliutil.Some(held, cliutil.NamesShown)
	if inDoubt {
		hazard = fmt.Sprintf("the locks under %q may have unknown holders, because the source may lack its last revisions or had paused locks", prefix)
		if len(held) > 0 {
			hazard += "; the known ones hold " + cliutil.Some(held, cliutil.NamesShown)
		}
	}
	if !cliutil.Strict() {
		outcome := "; the locks are free here, and can get a second holder"
		if plan.PausesLocks {
			outcome = "; the restore pauses them for their TTL and lock delay (without a TTL, until holdfast operator lock-pause end), and then they can get a second holder"
		}
		cliutil.Warner(cmd)(hazard + outcome + "; stop their holders, or use strict mode, which pauses these locks until you end the pause")
		return nil
	}
	if inDoubt {
		if _, err := c.WithholdLocks(cmd.Context(), prefix); err != nil {
			return problem.New("try again, or "+review.RecoverWithoutPause, "cannot pause locks, so no key was restored: %w", err)
		}
	}
	if err := (&lost.Locks{Endless: held}).ExtendPause(cmd.Context(), c, cmd.ErrOrStderr(), cliutil.Strict()); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "note: %s; these %s\n", cliutil.Printable(hazard), review.LocksStayPaused)
	return nil
}

// pauseLostLocks protects the holders in the file of a prefix from a lost timeline, as journal recover does.
// A dry run only announces the pause.
func pauseLostLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string, dryRun bool) error {
	source, err := backup.ReadSource(a.fromStart())
	if err != nil {
		return err
	}
	e, listed := recovery.Evidence{Longest: a.Locks.Pause.Extension}, map[string]bool{}
	for _, h := range a.Locks.Holders {
		listed[string(h.Key)], listed[h.Name()] = true, true
		// The cluster protects a holder that it knows, but may have lost a contender's admission.
		if now, _, _ := c.Get(cmd.Context(), string(h.Key), client.Consistent()); now.Session == "" || now.Session != h.Session.ID || h.Admitted {
			e.Holders = append(e.Holders, h)
		}
	}
	for _, key := range source.Held() {
		if !listed[key] {
			e.Holders = append(e.Holders, command.WitnessedLock{Key: []byte(key)})
		}
	}
	locks := lost.Locks{Cause: a.PauseCause(prefix)}
	locks.Cover(e, 0)
	locks.Describe(cmd.ErrOrStderr())
	if dryRun {
		return nil
	}
	return locks.ExtendPause(cmd.Context(), c, cmd.ErrOrStderr(), cliutil.Strict())
}
