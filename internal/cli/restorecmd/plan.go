package restorecmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// settingChange describes how a full restore changes a token, policy, role or other setting.
type settingChange struct {
	Action, Kind, Name string
}

// confirmRestore shows everything that a full restore would change. Unless this is a dry run, it then asks for confirmation.
// keys is the number of keys in the snapshot file.
func (f *undoFlags) confirmRestore(cmd *cobra.Command, c *client.Client, snapshotFile *io.SectionReader, keys uint64) error {
	fromStart := func() *io.SectionReader { return io.NewSectionReader(snapshotFile, 0, snapshotFile.Size()) }
	preview, err := f.showPlan(cmd, c, "", client.UndoOptions{Archive: fromStart(), Force: true})
	if err != nil {
		return err
	}
	plan, sum := preview.plan, preview.sum
	if plan.Lost {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the source is a lost timeline, so the restore may pause all locks until its holders can have stopped")
	}
	current, meta, err := c.Snapshot(cmd.Context())
	if err != nil {
		return err
	}
	defer current.Close()
	settings, err := compareSettings(current, fromStart())
	if err != nil {
		return err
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
	if err == nil {
		err = cmp.Or(checkMostKeysDeleted(cmd, sum, keys), checkACLMode(cmd, c, fromStart()))
	}
	if err != nil || f.dryRun {
		return err
	}
	return cliutil.Confirm(cmd, false, fmt.Sprintf("replace the contents of the cluster at %s, including any writes made since this list was printed", meta.Address))
}

const unprotectedRestoreHelp = "confirm a restore after which protected keys need no token"

// addFullRestoreFlags adds the flags that checkMostKeysDeleted, checkRestoredSessions, checkACLMode and checkRevokedAccess require.
func addFullRestoreFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("all", false, "confirm a restore that deletes most of the keys")
	cmd.Flags().Bool(guard.AllowPermanent, false, mirroredPermanentHelp)
	cmd.Flags().Bool("allow-wider", false, unprotectedRestoreHelp+", or that brings back revoked access")
	cmd.Flags().Bool("allow-token-loss", false, "confirm a full restore that deletes the token of a journal's writer")
}

// checkSourceCluster requires --allow-foreign to replace existing keys under prefix with those of another
// cluster. Staging and production often have the same keys, so no other check tells them apart.
func checkSourceCluster(cmd *cobra.Command, c *client.Client, source, prefix string) error {
	hazard, hasKeys, err := origin.ForeignSource(cmd.Context(), c, source, prefix)
	if hazard != "" && hasKeys {
		return cliutil.Guard(cmd, "allow-foreign", hazard+", whose keys it replaces", origin.ForeignAdvice)
	}
	return guard.FailedRead(cmd, "whether the data is from this cluster", err, "allow-foreign")
}

// checkMostKeysDeleted requires --all if a full restore deletes more keys than it leaves. That suggests the wrong
// file or cluster, or a file of one prefix from an older release. keys is the number of keys in the file.
func checkMostKeysDeleted(cmd *cobra.Command, sum command.UndoSummary, keys uint64) error {
	if surviving := keys - min(keys, sum.Created); sum.Deleted > surviving {
		return cliutil.Guard(cmd, "all", fmt.Sprintf("this restore would delete most of the cluster's keys (%s)", units.Plural(sum.Deleted, "key")),
			"check the file and the cluster, restore only one prefix with holdfast restore --from FILE --prefix PREFIX")
	}
	return nil
}

// checkUnconfirmedRestore calls checkMostKeysDeleted for a restore that shows no preview.
func checkUnconfirmedRestore(cmd *cobra.Command, c *client.Client, snapshotFile *io.SectionReader, keys uint64) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), guard.QuickPlanTime)
	defer cancel()
	current, _, err := c.Count(ctx, "", client.Stale())
	if err != nil || current == 0 {
		return guard.FailedRead(cmd, "how many keys the restore deletes", err, "all")
	}
	sum := command.UndoSummary{Deleted: current - min(current, keys)} // a lower bound
	if snapshotFile.Size() <= guard.QuickPlanBytes {
		o := client.UndoOptions{Archive: io.NewSectionReader(snapshotFile, 0, snapshotFile.Size()), Force: true, DryRun: true, MaxSteps: 1}
		if _, exact, err := c.Undo(ctx, "", o); err == nil {
			sum = exact
		}
	}
	return checkMostKeysDeleted(cmd, sum, keys)
}

// checkReversible requires --all for a full restore without a preview, if it discards writes that no backup or
// journal has. A forgotten --prefix would otherwise lose them for good.
func checkReversible(cmd *cobra.Command, c *client.Client, a snapshotFile) error {
	var irreversible bool
	err := guard.Read(cmd, "whether the restore can be undone", func(ctx context.Context) error {
		keys, meta, err := c.Keys(ctx, "", "", client.Limit(1))
		// checkSourceCluster covers the keys of another cluster.
		if err != nil || len(keys) == 0 || meta.Index <= a.Revision || command.ShortID(meta.ClusterID()) != command.ShortID(a.Cluster) {
			return err
		}
		journals, err := c.Journals(ctx)
		irreversible = (err == nil || guard.IsUnreadable(err)) && !slices.ContainsFunc(journals, func(j command.Journal) bool { return j.State == "level" })
		return err
	}, "all")
	if err != nil || !irreversible {
		return err
	}
	return cliutil.Guard(cmd, "all", "this restore reverts all keys, and cannot be undone because no backup or journal is known to have the current state", "add --prefix")
}

// checkPrefixSource requires --allow-empty if a prefix that has keys is restored from a source that has none under
// it, and --all if the source lacks most of them.
func (f *undoFlags) checkPrefixSource(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string) error {
	const advice = "check --from and the point in time"
	if a.Keys > 0 && cmd.Flags().Changed("key") {
		return nil
	}
	current, _, err := c.Count(cmd.Context(), prefix)
	switch {
	case a.Keys == 0 && current > 0:
		return cliutil.Guard(cmd, "allow-empty", fmt.Sprintf("the source has no key that begins with %q, so this command only deletes keys", prefix), advice)
	case a.Keys == 0:
		return guard.FailedRead(cmd, "whether the empty source deletes keys", err, "allow-empty")
	case current > 2*a.Keys:
		return cliutil.Guard(cmd, "all", fmt.Sprintf("this restore would delete at least %d of the %d keys under %q", current-a.Keys, current, prefix), advice)
	}
	return guard.FailedRead(cmd, "how many keys the restore deletes", err, "all")
}

// checkACLMode warns if a snapshot file was saved under a stricter ACL mode than the cluster has, or may
// have been. In strict mode, it requires --allow-wider if the restore cannot raise the mode. It leaves
// the file at its start.
func checkACLMode(cmd *cobra.Command, c *client.Client, snapshotFile io.ReadSeeker) error {
	current, _, err := c.ACLMode(cmd.Context()) // earlier versions have no mode
	if err := guard.FailedRead(cmd, "the cluster's ACL mode", err, "allow-wider"); err != nil {
		return err
	}
	if current != command.ACLAllow && current != command.ACLOff {
		return nil
	}
	if _, err := snapshotFile.Seek(0, io.SeekStart); err != nil {
		return err
	}
	settings, err := readSettings(snapshotFile)
	if err != nil {
		return err
	}
	var saved command.ACLSetting
	_ = json.Unmarshal([]byte(settings[command.SettingACLMode]), &saved) // the mode stays unknown
	warn := cliutil.Warner(cmd)
	switch {
	case len(acl.ValidTokens(settings, time.Now())) == 0:
	case saved.Mode != "" && saved.Mode.Compare(current) <= 0:
	case current == command.ACLOff && !mayHaveTokens(cmd.Context(), c):
		warn(fmt.Sprintf("the restore turns ACLs on, so clients then need the snapshot file's tokens; the ACL mode becomes %s",
			cmp.Or(string(saved.Mode), "deny, unless the voters run with --acl-default allow")))
	case cliutil.Strict() && (saved.Mode == "" || current == command.ACLOff):
		hazard := fmt.Sprintf("the snapshot file is from a cluster with ACLs, but this cluster stays in the ACL mode %s, so the restored keys need no token", current)
		if err := cliutil.Guard(cmd, "allow-wider", hazard, "run holdfast acl mode deny first"); err != nil {
			return err
		}
	case saved.Mode == "":
		warn(fmt.Sprintf("the snapshot file has tokens but no ACL mode, and this cluster's mode is %s; if its keys must need a token, run holdfast acl mode deny", current))
	case current == command.ACLAllow:
		warn("the snapshot file was saved in the ACL mode deny, and this cluster's mode is allow; a file of another cluster raises the mode to deny, " +
			"but the keys of this cluster's own file need no token until you run holdfast acl mode deny")
	default:
		warn(fmt.Sprintf("the snapshot file was saved in the ACL mode %s, and this cluster's mode stays off, "+
			"so the keys need no token until you run holdfast acl mode %[1]s", saved.Mode))
	}
	_, err = snapshotFile.Seek(0, io.SeekStart)
	return err
}

// mayHaveTokens reports whether the cluster has tokens or cannot be read. It reads a snapshot, because
// tokens cannot be listed while ACLs are off.
func mayHaveTokens(ctx context.Context, c *client.Client) bool {
	current, _, err := c.Snapshot(ctx)
	if err != nil {
		return true
	}
	defer current.Close()
	counts, err := countSettings(current)
	return err != nil || counts.Tokens > 0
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
		if j.State == "level" {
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

// compareSettings lists the differences between the settings in two snapshot files, as a restore of the second would apply
// them. It compares all restorable settings, so that none can change unannounced.
func compareSettings(current, restored io.Reader) ([]settingChange, error) {
	now, err := readSettings(current)
	if err != nil {
		return nil, err
	}
	then, err := readSettings(restored)
	if err != nil {
		return nil, err
	}
	delete(now, command.SettingACLMode) // see checkACLMode
	delete(then, command.SettingACLMode)
	isACL := func(name string) bool { return strings.HasPrefix(name, command.SettingsOfTokens) }
	if !then.HasAny(command.SettingsOfTokens) { // a file without tokens keeps the current ones
		maps.DeleteFunc(now, func(name, _ string) bool { return isACL(name) })
	}
	added, err := store.AddedSiteSettings(now, then)
	if err != nil {
		return nil, err
	}
	changes := []settingChange{}
	for _, name := range added {
		if then[name] != "" { // an empty value is a policy that was removed
			changes = append(changes, describeSiteSetting(name))
		}
	}
	isOfSites := func(name, _ string) bool { return strings.HasPrefix(name, command.SettingsOfSites) }
	maps.DeleteFunc(now, isOfSites)
	maps.DeleteFunc(then, isOfSites)
	both := maps.Clone(now)
	maps.Copy(both, then)
	for name, value := range both {
		change := settingChange{"revert", "setting", name}
		switch {
		case now[name] == then[name]:
			continue
		case now[name] == "":
			change.Action = "create"
		case then[name] == "":
			change.Action = "delete"
		}
		listed := true
		if isACL(name) {
			change.Kind, change.Name, listed = acl.Describe(name, []byte(value))
		}
		if listed {
			changes = append(changes, change)
		}
	}
	slices.SortFunc(changes, func(a, b settingChange) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return changes, nil
}

// describeSiteSetting returns the change that adds a lockout, a join token record, a site policy, labels or an edge.
func describeSiteSetting(name string) settingChange {
	for prefix, kind := range map[string]string{
		command.SettingsOfLockouts: "lockout", command.SettingsOfJoinTokens: "join token record", command.SettingsOfSitePolicies: "site policy",
		command.SettingsOfEdges: "edge record", command.SettingsOfSiteLabels: "site labels",
	} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return settingChange{"create", kind, rest}
		}
	}
	return settingChange{"create", "setting", name}
}

// readSettings returns the restorable settings in a snapshot file, without the records of when tokens were used.
func readSettings(snapshotFile io.Reader) (backup.SettingValues, error) {
	settings := backup.SettingValues{}
	_, err := snapfile.Replay(bufio.NewReaderSize(snapshotFile, 64<<10), func(c *command.Change) error {
		settings.Apply(c)
		return nil
	})
	return settings, err
}
