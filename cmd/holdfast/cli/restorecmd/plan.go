package restorecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// confirmRestore confirms the effects of a full restore. In a dry run, or if ask is set, it first lists all changes.
// The restore itself is then sent without a check, so that the node need not keep a copy of the file.
func (f *undoFlags) confirmRestore(cmd *cobra.Command, c *client.Client, a snapshotFile, ask bool) error {
	if (f.superseded != nil || !f.isJournal) && !isOwn(cmd, c, a.Info) { // The data's own cluster knows of later revocations.
		if !f.isJournal {
			cmd.PrintErrln("note:", unknownRevocations)
		}
		if err := f.findLaterRestrictions(cmd); err != nil {
			return err
		}
	}
	noteStricterMode(cmd, c, a)
	var action string
	if ask || f.dryRun {
		address, err := f.showRestore(cmd, c, a)
		if err != nil {
			return err
		}
		action = fmt.Sprintf("replace the contents of the cluster at %s, including any writes made since this list was printed", address)
	}
	_, err := f.confirm(cmd, dryRunOfFile(cmd.Context(), a, func(ctx context.Context, outline io.ReadSeeker) error {
		_, err := c.Restore(ctx, outline)
		return err
	}), action)
	return err
}

// noteStricterMode says if the source has a stricter ACL mode than the cluster.
func noteStricterMode(cmd *cobra.Command, c *client.Client, a snapshotFile) {
	current, _, _ := c.ACLMode(cmd.Context())
	if current != command.ACLOff && current != command.ACLAllow {
		return
	}
	var saved command.ACLSetting
	source, err := backup.ReadSource(a.fromStart())
	if err == nil && json.Unmarshal([]byte(source.Settings[command.SettingACLMode]), &saved) == nil && saved.Mode.Compare(current) > 0 {
		cmd.PrintErrf("note: the source was saved in the ACL mode %s, and this cluster's mode is %s; "+
			"another cluster's data can raise the mode, so check holdfast acl mode afterwards\n", saved.Mode, current)
	}
}

// showRestore shows everything that a full restore would change, and returns the node's address.
func (f *undoFlags) showRestore(cmd *cobra.Command, c *client.Client, a snapshotFile) (string, error) {
	preview, err := f.showPlan(cmd, c, "", client.UndoOptions{Archive: a.fromStart(), Force: true})
	if err != nil {
		return "", err
	}
	plan, sum := preview.plan, preview.sum
	current, meta, err := c.Snapshot(cmd.Context())
	if err != nil {
		return "", err
	}
	defer current.Close()
	settings, err := backup.CompareSettings(current, a.fromStart())
	if err != nil {
		return "", err
	}
	if f.conn.JSON {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"Plan": plan, "Summary": sum, "Settings": settings, "HistoryDiscarded": true})
	} else {
		err = cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
			for _, s := range settings {
				fmt.Fprintln(w, cliutil.Printable(fmt.Sprintf("%-8s %s %s", s.Action, s.Kind, s.Name)))
			}
			fmt.Fprintf(w, "%s to tokens, policies, roles and settings\n", units.Plural(len(settings), "change"))
			_, err := fmt.Fprintln(w, historyWarning(cmd.Context(), c))
			return err
		})
	}
	return meta.Address, err
}

// historyWarning describes what a full restore does to history, and whether the restore can be
// undone.
func historyWarning(ctx context.Context, c *client.Client) string {
	text := "all history is discarded"
	if b, _ := c.Backup(ctx); len(b.Coverage) > 0 {
		text += fmt.Sprintf(" (revisions %d to %d)", b.Coverage[0].First.Revision, b.Coverage[0].Last.Revision)
	}
	journals, err := c.Journals(ctx)
	if err != nil {
		return text
	}
	var current, others []string
	for _, j := range journals {
		if j.State == command.JournalCaughtUp {
			current = append(current, j.Name)
		} else {
			others = append(others, j.Name+" is "+j.State)
		}
	}
	switch {
	case len(current) > 0:
		return text + "; the current state stays restorable from: " + strings.Join(current, ", ")
	case len(others) > 0:
		return text + "; no backup or journal is up to date (" + strings.Join(others, ", ") + "), so save a snapshot first if you may need the current state"
	}
	return text + "; there is no backup or journal, so save a snapshot first if you may need the current state"
}
