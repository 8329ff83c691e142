package restorecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// addTarget adds the flags of a restore that writes a data directory.
func (f *undoFlags) addTarget(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringVar(&f.target.Dir, "data-dir", "", "empty or new `directory` to write for the first voter of a new cluster, instead of changing a cluster")
	fs.StringVar(&f.target.Node, "node", "", "`name` of the voter that will use --data-dir")
	fs.StringVar(&f.target.Site, "site", "", "`name` of the home site of the cluster in --data-dir")
	fs.StringVar(&f.target.Datacenter, "datacenter", "", "datacenter `name` of the cluster in --data-dir (default: that of the old cluster)")
}

// flagsOfDirRestore lists the flags that apply to a restore with --data-dir.
var flagsOfDirRestore = []string{"from", "at", "rev", "timeline", "identity-file", "json", "data-dir", "node", "site", "datacenter", "allow"}

// checkApplicable rejects the flags that do not apply to the chosen kind of restore. It must run
// before prepareFlags, which makes environment variables look like flags.
func checkApplicable(cmd *cobra.Command) (err error) {
	if !cmd.Flags().Changed("data-dir") {
		if unused := cliutil.GivenFlags(cmd, "node", "site", "datacenter"); len(unused) > 0 {
			return problem.New("add --data-dir, or remove the flag", "%s only applies to --data-dir", unused[0])
		}
		return nil
	}
	check := func(flag *pflag.Flag) {
		if err == nil && flag.Changed && !slices.Contains(flagsOfDirRestore, flag.Name) {
			err = problem.New("remove one of them",
				"--%s cannot be combined with --data-dir, which writes a whole new data directory and changes no cluster", flag.Name)
		}
	}
	cmd.Root().Flags().VisitAll(check)
	cmd.Flags().VisitAll(check)
	return err
}

// checkTarget validates the flags that addTarget has added, and makes the directory absolute.
func (f *undoFlags) checkTarget() (err error) {
	t := &f.target
	if t.Node == "" || t.Site == "" {
		return problem.New("give the values that holdfast agent will be started with", "--data-dir needs --node and --site")
	}
	err = cmp.Or(nodeflags.CheckName("node", t.Node), nodeflags.CheckName("site", t.Site))
	if err == nil && t.Datacenter != "" {
		err = nodeflags.CheckName("datacenter", t.Datacenter)
	}
	if err == nil {
		t.Dir, err = filepath.Abs(t.Dir)
	}
	return err
}

// restoreDir writes a data directory, and tells the operator how to start a cluster from it.
func (f *undoFlags) restoreDir(cmd *cobra.Command) error {
	if err := cmp.Or(f.checkTarget(), f.when.parse(cmd)); err != nil {
		return err
	}
	restored, err := f.createDir(cmd, func(command.Plan) error { return f.confirmEffects(cmd) })
	switch {
	case err != nil:
		return err
	case f.conn.JSON:
		cmd.PrintErrln("note:", command.LocksStayPaused)
		return cliutil.WriteJSON(cmd.OutOrStdout(), struct {
			restore.RestoredDir
			DataDir, Node string
		}{restored, f.target.Dir, f.target.Node})
	}
	return cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error { return f.printNextSteps(w, restored) })
}

// WriteDir writes a data directory from a backup, journal or snapshot file, at its newest revision if revision is 0. Before
// it writes anything, it calls begin with the effects that are known by then.
func WriteDir(
	cmd *cobra.Command, from backupcmd.JournalFlags, revision uint64, to restore.Target, begin func(command.Plan) error,
) (restore.RestoredDir, error) {
	f := undoFlags{files: from, target: to, when: pointInTimeFlags{revision: revision}}
	if from.IsSnapshotFile() {
		if err := begin(command.Plan{}); err != nil {
			return restore.RestoredDir{}, err
		}
	}
	return f.createDir(cmd, begin)
}

// InspectFile reads and verifies a snapshot file.
func InspectFile(cmd *cobra.Command, from backupcmd.JournalFlags) (info snapfile.Info, err error) {
	f := undoFlags{files: from}
	err = f.withPlainSnapshot(cmd, &info, func(plain io.Reader) (err error) {
		info, err = snapfile.Replay(plain, func(*command.Change) error { return nil })
		return err
	})
	return info, backupcmd.WithKeyRemedy(err)
}

// createDir calls writeDir, and explains its result.
func (f *undoFlags) createDir(cmd *cobra.Command, begin func(command.Plan) error) (restore.RestoredDir, error) {
	restored, err := f.writeDir(cmd, begin)
	for _, m := range restored.Mirrored {
		if err == nil && m.Copy.Ephemeral {
			cliutil.Warnf(cmd, "some keys under %q may end with a session or lease at the source of their mirror, but their copies are permanent",
				m.Prefix)
		}
	}
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return restored, problem.New("free some space, or choose a --data-dir on a larger disk", "nothing was restored: %w", err)
	case err != nil:
		return restored, backupcmd.WithKeyRemedy(err)
	}
	return restored, nil
}

// confirmEffects confirms the effects that have been found since the last call.
func (f *undoFlags) confirmEffects(cmd *cobra.Command) error {
	if f.files.ReadOnly { // a drill replaces nothing, so other sources with later writes are no reason to stop
		return nil
	}
	_, err := f.confirm(cmd, command.Plan{}, "")
	f.effects = command.Plan{}
	return err
}

// writeDir writes the data directory from the journal or snapshot file, and shows the progress.
func (f *undoFlags) writeDir(cmd *cobra.Command, begin func(command.Plan) error) (restored restore.RestoredDir, err error) {
	progress, to := cliutil.NewProgress(cmd.ErrOrStderr()), f.target
	to.Progress = func(keys, bytes uint64) { progress.Show(cliutil.ProgressState{Records: keys, Bytes: bytes}) }
	confirm := func(err error) error {
		progress.Clear()
		if err == nil {
			err = f.confirmEffects(cmd)
		}
		return err
	}

	if !f.files.IsSnapshotFile() {
		err = f.withJournal(cmd, func(r *journal.Reader, p journal.Point) (err error) {
			if err := f.findLaterRestrictions(cmd); err != nil {
				return err
			}
			if p.Span.Composed() {
				base, err := r.Replay(cmd.Context(), p, 1, nil, func(*command.Change) error { return nil })
				if err != nil {
					return err
				}
				f.findMissingTokens(&base)
			}

			if err := begin(f.effects); err != nil { // Most effects are known before the long write.
				return err
			}
			f.effects = command.Plan{}
			defer progress.Clear()
			to.Check = func(info snapfile.Info) error { return confirm(f.findOtherJournals(cmd, info)) }
			restored, err = r.RestoreDir(cmd.Context(), p, to)
			return err
		})
		return restored, err
	}

	err = f.withPlainSnapshot(cmd, &restored.Info, func(plain io.Reader) (err error) {
		defer progress.Clear()
		var journals fileJournals
		to.Check = func(info snapfile.Info) error {
			f.findMissingTokens(&info)
			return confirm(f.findRequiredJournals(cmd, info, journals))
		}
		restored, err = store.RestoreDir(cmd.Context(), to, restore.Source{Replay: func(fn func(*command.Change) error) (snapfile.Info, error) {
			info, err := snapfile.Replay(plain, func(c *command.Change) error { journals.observe(c); return fn(c) })
			if err == nil && !info.Covers("") {
				err = problem.New("use a complete snapshot file, or restore this one into a running cluster with --prefix",
					"%s holds only the keys that begin with %q", f.files.Location, info.Prefix)
			}
			return info, err
		}})
		return err
	})
	return restored, err
}

// findMissingTokens records an effect for a complete source whose ACL mode is only in its header.
func (f *undoFlags) findMissingTokens(info *snapfile.Info) {
	if info.ACLMode.Enforces() && info.Covers("") {
		f.addEffect(command.EffectExpose, "the keys are from a cluster with ACLs, but the source has no tokens, so the new cluster is open unless its voters start with --acl")
	}
}

func (f *undoFlags) printNextSteps(w io.Writer, r restore.RestoredDir) error {
	t, shared := f.target, "--datacenter "+r.NewCluster.Datacenter
	if r.RequiresTLS {
		shared += " --tls auto --tls-secret-file SECRET_FILE"
	}
	if r.HasTokens {
		shared += " --acl"
	}
	var encryption string
	for _, recipient := range r.Recipients {
		encryption += " --recipient " + cliutil.Printable(cliutil.ShellQuote(recipient))
	}
	_, err := fmt.Fprintf(w, `restored %s from index %d to %s; the new cluster %s is at index %d

This is a separate cluster, which no old learner or edge follows. To keep them,
use holdfast recover --config FILE instead.

Start each voter with holdfast agent --config FILE if it has such a file. If not,
add the old cluster's address, TLS and ACL flags to the commands below.

1. Make sure that no node of the old cluster runs, and start the first voter:
     holdfast agent --node %s --site %s --home --data-dir %s %s
2. Start the other voters with empty data directories. Do not restore on them:
     holdfast agent --node NAME --site %[7]s --home --data-dir DIR %[9]s --join RAFT_ADDRESS_OF_%[6]s
3. Start the learners and edges with empty data directories.
4. Start a backup in a new location, and create journals and mirrors again:
     holdfast backup set --to LOCATION%[10]s
`, units.Plural(r.Keys, "key"), r.Revision, t.Dir, command.ShortID(r.NewCluster.ID), r.Index, t.Node, t.Site, cliutil.ShellQuote(t.Dir), shared, encryption)
	note := func(applies bool, text string) {
		if err == nil && applies {
			_, err = fmt.Fprintf(w, "\nnote: %s\n", text)
		}
	}
	note(r.HasTokens && f.files.IsSnapshotFile(), unknownRevocations)
	note(r.RequiresTLS, "the new cluster requires TLS between nodes, as the old one did; use --tls files instead if the nodes have their own certificates")
	note(r.Ephemeral > 0, display.Ephemeral(r.Ephemeral))
	note(true, command.LocksStayPaused)
	note(true, fmt.Sprintf("if a fencing token above %d was ever issued, as after a site promotion that the source lacks, run holdfast operator advance-revision --after-rev TOKEN before clients connect",
		r.Index))
	note(true, "the new cluster does not know the old one's idempotency keys, so stop any client that still retries a write from before the rebuild")
	for _, required := range r.Required {
		note(true, describeUnmet(required))
	}
	return err
}
