package restorecmd

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/backupcmd"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// foreignLocks returns the locks and semaphores that are held in a, if it is from another cluster. used
// reports whether any of its keys is known to have been locked, or may have been in revisions that the source has lost.
// inDoubt is as in snapfile.SourceLocks.
func foreignLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string) (held []string, used, inDoubt bool, err error) {
	if a.Keys == 0 {
		return nil, false, false, nil
	}
	if hazard, _, unknown := origin.ForeignSource(cmd.Context(), c, a.Cluster, prefix); hazard == "" && unknown == nil {
		return nil, false, false, nil
	}
	return heldInSource(a)
}

// heldInSource is like foreignLocks for a file of any cluster.
func heldInSource(a snapshotFile) (held []string, used, inDoubt bool, err error) {
	for _, l := range a.Locks.Holders {
		held = append(held, l.Name())
	}
	_, err = snapfile.Replay(bufio.NewReader(io.NewSectionReader(a.file, 0, a.file.Size())), func(ch *command.Change) error {
		used = used || ch.Record.LockIndex > 0 || strings.HasSuffix(ch.Record.Key, command.SemaphoreSuffix)
		if key := ch.Record.Key; ch.Record.Session != "" {
			held = append(held, strings.Clone(key))
			// The file does not name the session of an ephemeral key, so Record.Semaphore would miss it.
			if i := strings.LastIndexByte(key, '/'); i >= 0 && command.IsContenderKey(key) {
				held = append(held, key[:i]+command.SemaphoreSuffix)
			}
		}
		return nil
	})
	slices.Sort(held)
	return slices.Compact(held), used || len(held) > 0 || a.Locks.Pause.Unknown, a.Locks.InDoubt(), err
}

// guardForeignLocks pauses the foreignLocks in strict mode, and otherwise objects. The node's timed pause
// is not enough, because the holders may still renew their sessions at the source.
// It also objects if the cluster would issue lower fencing tokens than the source.
func guardForeignLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string, plan command.UndoPlan) error {
	held, used, inDoubt, err := foreignLocks(cmd, c, a, prefix)
	if err == nil && used && plan.Index < a.Reached() {
		err = cliutil.Guard(cmd, "", fmt.Sprintf("these keys may have been used for locks in the source cluster, with fencing tokens up to %d, but this cluster's tokens continue from %d", a.Reached(), plan.Index),
			fmt.Sprintf("run holdfast operator advance-revision --after-rev %d before clients take these locks", a.Reached()))
	}
	if err != nil || len(held) == 0 && !inDoubt {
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
		return cliutil.Guard(cmd, "", hazard+outcome, "stop their holders, or use strict mode, which pauses these locks until you end the pause")
	}
	if inDoubt {
		if _, err := c.WithholdLocks(cmd.Context(), prefix); err != nil {
			return problem.New("try again, or "+guard.RecoverWithoutPause, "cannot pause locks, so no key was restored: %w", err)
		}
	}
	if err := (&backupcmd.LostLocks{Endless: held}).ExtendPause(cmd, c); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "note: %s; these %s\n", cliutil.Printable(hazard), guard.LocksStayPaused)
	return nil
}

// guardDoubleHolders objects to the locks that are held both in this cluster and in a, which is from another
// cluster. A pause does not take back a lock that has been granted.
func guardDoubleHolders(cmd *cobra.Command, c *client.Client, a snapshotFile) error {
	held, _, _, err := heldInSource(a)
	if err != nil {
		return err
	}
	var both []string
	for _, key := range held {
		// A cluster whose keys are unreadable must remain restorable.
		now, _, _ := c.Get(cmd.Context(), key, client.Consistent())
		if inUse, _ := backupcmd.IsSemaphoreInUse(cmd.Context(), c, key); inUse || now.Session != "" {
			both = append(both, strconv.Quote(key))
		}
	}
	if len(both) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, "", "these locks are held both in the source and in this cluster, so they may have two holders: "+cliutil.Some(both, cliutil.NamesShown),
		"run holdfast operator lock-pause indefinite, stop the holders, and end their sessions here with holdfast session destroy")
}

// pauseLostLocks protects the holders in the file of a prefix from a lost timeline, as journal recover does.
// A dry run only announces the pause.
func pauseLostLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string, dryRun bool) error {
	held, _, _, err := heldInSource(a)
	if err != nil {
		return err
	}
	locks := backupcmd.LostLocks{Cause: a.PauseCause(prefix), Pause: a.Locks.Pause.Extension}
	listed := map[string]bool{}
	add := func(h command.WitnessedLock) {
		if locks.Names = append(locks.Names, strconv.Quote(h.Name())); h.Session.Lifetime() == 0 {
			locks.Endless = append(locks.Endless, h.Name())
		} else {
			locks.Pause = min(max(locks.Pause, h.Session.GiveUpTime()), command.MaxLockPause)
		}
	}
	for _, h := range a.Locks.Holders {
		listed[string(h.Key)], listed[h.Name()] = true, true
		// The cluster protects a holder that it knows, but may have lost a contender's admission.
		if now, _, _ := c.Get(cmd.Context(), string(h.Key), client.Consistent()); now.Session == "" || now.Session != h.Session.ID || h.Admitted {
			add(h)
		}
	}
	for _, key := range held {
		if !listed[key] {
			add(command.WitnessedLock{Key: []byte(key)})
		}
	}
	if locks.Describe(cmd); dryRun {
		return nil
	}
	return locks.ExtendPause(cmd, c)
}
