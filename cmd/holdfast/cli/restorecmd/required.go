package restorecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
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

// findRequiredJournals is findOtherJournals for a snapshot file, which no write waits for. The file's own cluster
// is exempt, because it can still use its journals afterwards. --rev accepts the file, and must be its revision.
func (f *undoFlags) findRequiredJournals(cmd *cobra.Command, info snapfile.Info, journals fileJournals) error {
	if f.when.given() && f.when.revision != info.Revision {
		return problem.New("specify the location of a backup or journal, or omit the point in time",
			"%s is a snapshot file, which holds a single point in time, revision %d", f.files.Location, info.Revision)
	}
	elsewhere := (&snapfile.SourceLocks{Elsewhere: journals.required}).Under(info.Prefix).Elsewhere
	var hazard string
	switch {
	case len(elsewhere) > 0:
		hazard = lost.DescribeElsewhere(elsewhere, info.Revision)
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
	return f.rebuildOmitsWrites(cmd, info, hazard,
		"restore from that backup or journal if holdfast backup journal verify shows a later revision, or accept this file with "+accept)
}

// rebuildOmitsWrites is like leavesWrites, unless the source is restored into its own cluster.
func (f *undoFlags) rebuildOmitsWrites(cmd *cobra.Command, info snapfile.Info, which, advice string) error {
	if f.target.Dir == "" && f.output == "" {
		c, err := f.conn.Open()
		if err != nil {
			return err
		}
		defer c.Close()
		if isOwn(cmd, c, info) {
			return nil
		}
	}
	f.leavesWrites(cmd, which, advice)
	return nil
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
