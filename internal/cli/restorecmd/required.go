package restorecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/backupcmd"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// fileJournals describes the backup and the journals that a cluster had when a snapshot file was saved.
type fileJournals struct {
	all []string
	// required names, by prefix, the journals that writes had to wait for.
	required map[string][]string
}

// observe ignores invalid settings, which name no journal.
func (j *fileJournals) observe(c *command.Change) {
	switch name, isJournal := strings.CutPrefix(c.Record.Key, store.SpaceSettings+command.SettingsOfJournals); {
	case isJournal && name != command.BackupJournal:
		j.all = append(j.all, "the journal "+name)
	case c.Record.Key == store.SpaceSettings+command.SettingBackup:
		var backup command.BackupSettings
		if json.Unmarshal(c.Record.Value, &backup) == nil && backup.To != "" {
			j.all = append(j.all, "the backup at "+backup.To)
		}
	case c.Record.Key == store.SpaceSettings+command.SettingRequiredJournals:
		var required []command.JournalRequirement
		_ = json.Unmarshal(c.Record.Value, &required)
		j.required = map[string][]string{}
		for _, r := range required {
			j.required[r.Prefix], _ = command.ParseJournaled(r.Journaled)
		}
	}
}

// guardRequiredJournals is guardOtherJournals for a snapshot file, which no write waits for. The file's own cluster
// is exempt, because it can still use its journals afterwards. --rev accepts the file, and must be its revision.
func (f *undoFlags) guardRequiredJournals(cmd *cobra.Command, info snapfile.Info, journals fileJournals) error {
	if f.when.given() && f.when.revision != info.Revision {
		return problem.New("specify the location of a backup or journal, or omit the point in time",
			"%s is a snapshot file, which holds a single point in time, revision %d", f.files.Location, info.Revision)
	}
	elsewhere := (&snapfile.SourceLocks{Elsewhere: journals.required}).Under(info.Prefix).Elsewhere
	var hazard string
	switch f.unjournaled = len(elsewhere) > 0; {
	case f.unjournaled:
		hazard = backupcmd.DescribeElsewhere(elsewhere, info.Revision)
	case len(journals.all) > 0 && info.Covers("") && f.output == "":
		hazard = fmt.Sprintf("the file ends at revision %d, and later writes may be in %s", info.Revision, strings.Join(journals.all, " or "))
	}
	if hazard == "" || f.when.given() {
		return nil
	}
	accept := fmt.Sprint("--rev ", info.Revision)
	if cmd.Flags().Lookup("rev") == nil {
		accept = f.restoreCommand(cmd, info.Revision)
	}
	return f.guardRebuild(cmd, info, hazard, "restore from that backup or journal if holdfast backup journal verify shows a later revision, or accept this file with "+accept)
}

// guardRebuild guards a hazard that arises only if the source is restored into another cluster or a data directory.
// It only warns if the command writes a snapshot file.
func (f *undoFlags) guardRebuild(cmd *cobra.Command, info snapfile.Info, hazard, advice string) error {
	if f.output != "" {
		cliutil.Warner(cmd)(hazard)
		return nil
	}
	if f.target.Dir == "" {
		c, err := f.conn.Open()
		if err != nil {
			return err
		}
		defer c.Close()
		if foreign, _, err := origin.ForeignSource(cmd.Context(), c, info.Cluster, info.Prefix); foreign == "" && err == nil {
			return nil
		}
	}
	return cliutil.Guard(cmd, "", hazard, advice)
}

const unjournaledRestoreHelp = "confirm restoring a prefix that requires journals only in the cluster that it comes from"

// checkRestoredRequirements requires --allow-narrower if a prefix of another cluster is restored, and its writes would
// no longer wait for journals. A full restore brings the requirements along.
func checkRestoredRequirements(cmd *cobra.Command, c *client.Client, a snapshotFile) error {
	if a.Covers("") || len(a.Locks.Required) == 0 {
		return nil
	}
	var lost string
	err := guard.Read(cmd, "which prefixes require journals", func(ctx context.Context) error {
		foreign, _, err := origin.ForeignSource(ctx, c, a.Cluster, a.Prefix)
		for i := 0; foreign != "" && i < len(a.Locks.Required) && err == nil; i++ {
			var kept bool
			if kept, err = guard.AlwaysRequiresJournals(ctx, c, a.Locks.Required[i]); !kept && err == nil {
				lost = a.Locks.Required[i]
			}
		}
		return err
	}, "allow-narrower")
	if err != nil || lost == "" {
		return err
	}
	return guard.CheckUnjournaled(cmd, lost)
}

// guardLaterRequirements requires --allow-wider for each requirement that a rebuild loses, because it was set
// after the restored point in time.
func (f *undoFlags) guardLaterRequirements(cmd *cobra.Command, restored, latest backup.SettingValues) error {
	var before, after []command.JournalRequirement // a missing setting requires nothing
	_ = json.Unmarshal([]byte(restored[command.SettingRequiredJournals]), &before)
	_ = json.Unmarshal([]byte(latest[command.SettingRequiredJournals]), &after)
	for _, r := range after {
		if slices.ContainsFunc(before, func(o command.JournalRequirement) bool { return o.Prefix == r.Prefix && o.Journaled == r.Journaled }) {
			continue
		}
		hazard := fmt.Sprintf("a requirement was set after the restored point in time, so a rebuilt cluster lacks it until you run holdfast backup require %s --journaled %s",
			cliutil.QuotePrefix(r.Prefix), r.Journaled)
		if err := f.guardAccess(cmd, hazard, "restore a later time"); err != nil {
			return err
		}
	}
	return nil
}

// checkJournalTokens requires --allow-token-loss if a restore deletes or restricts the token of a journal's writer.
func checkJournalTokens(cmd *cobra.Command, c *client.Client, restored backup.SettingValues) error {
	if !restored.HasAny(command.SettingsOfSecrets) { // the cluster keeps its own
		return nil
	}
	var journals []command.Journal
	err := guard.Read(cmd, "the tokens of the journals", func(ctx context.Context) (err error) {
		journals, err = c.Journals(ctx)
		return err
	}, "allow-token-loss")
	for _, j := range journals {
		if j.Location == "" && j.Name != command.BackupJournal {
			hazard := fmt.Sprintf("journal %s has not reported to this leader, so the restore may delete its writer's token", j.Name)
			if err := cliutil.Guard(cmd, "allow-token-loss", hazard, "start or remove that journal"); err != nil {
				return err
			}
		} else if j.Token != "" && !acl.MayWriteACLs(restored, j.Token) {
			hazard := fmt.Sprintf("the restore deletes or restricts the token of journal %s, which then stops, and writes that require it fail", j.Name)
			return cliutil.Guard(cmd, "allow-token-loss", hazard, "give its writer a token that had those rights at the restored point in time")
		}
	}
	return err
}

// describeUnmet explains a requirement whose journals do not exist.
func describeUnmet(r command.JournalRequirement) string {
	return cliutil.Printable(fmt.Sprintf("writes under %q require %s, and fail without it; %s", r.Prefix, r.Journaled, command.MissingJournalRemedy))
}

// unmetRequirements returns the cluster's requirements whose journals do not exist, as far as the token can read them.
func unmetRequirements(ctx context.Context, c *client.Client) []command.JournalRequirement {
	backup, err := c.Backup(ctx)
	if err != nil || len(backup.Required) == 0 {
		return nil
	}
	journals, err := c.Journals(ctx)
	if err != nil {
		return nil
	}
	return command.UnmetRequirements(backup.Required, journals)
}
