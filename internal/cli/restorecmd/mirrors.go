package restorecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

const mirroredPermanentHelp = "allow permanent copies of mirrored keys that may end with a session or lease at their source"

// checkRestoredSessions is guard.CheckMirroredSessions for a restore. It skips the scopes that the cluster still mirrors.
func checkRestoredSessions(cmd *cobra.Command, c *client.Client, mirrored command.MirroredScopes, s command.Scope) error {
	if !mirrored.Within(s).Ephemeral {
		return nil
	}
	current, _ := c.Mirrors(cmd.Context()) // After an error, no scope is skipped.
	return guard.CheckMirroredSessions(cmd, slices.DeleteFunc(slices.Clone(mirrored), func(m command.MirroredScope) bool {
		return slices.ContainsFunc(current, func(o command.MirrorStatus) bool { return o.Prefix == m.Prefix && slices.Equal(o.Except, m.Except) })
	}), s)
}

// checkRevivedMirrors objects to restoring a lost timeline while the cluster has a mirror that the timeline lacks.
// A rollback may have undone its switchover, and it would overwrite the restored keys.
func checkRevivedMirrors(cmd *cobra.Command, c *client.Client, mirrored command.MirroredScopes) error {
	current, err := c.Mirrors(cmd.Context())
	for _, m := range current {
		if !slices.ContainsFunc(mirrored, func(s command.MirroredScope) bool { return s.Prefix == m.Prefix }) {
			hazard := fmt.Sprintf("the lost timeline has no mirror at %q, but the cluster does, and it would overwrite the restored keys", m.Prefix)
			return cliutil.Guard(cmd, "", hazard, "run holdfast copy mirrors release "+m.ID+" first")
		}
	}
	return guard.FailedRead(cmd, "the cluster's mirrors", err)
}

// checkRestoredMirror guards the keys that a restore of prefix deletes because another cluster did not mirror them.
func checkRestoredMirror(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string) error {
	flag := "allow-empty"
	if prefix == "" && cmd.Name() == "restore" {
		flag = "all"
	}
	gaps := guard.MirrorGaps(a.Mirrored, prefix, flag)
	if !gaps.NeedPreview(cmd) {
		return nil
	}
	foreign, hasKeys, err := origin.ForeignSource(cmd.Context(), c, a.Cluster, prefix)
	if foreign != "" && hasKeys {
		_, _, err = c.Undo(cmd.Context(), prefix, client.UndoOptions{
			Archive: io.NewSectionReader(a.file, 0, a.file.Size()), Force: true, DryRun: true,
			Step: func(s command.UndoStep) error {
				if s.Action == command.UndoDelete {
					gaps.AddDelete(prefix, strings.TrimPrefix(s.Key, prefix))
				}
				return nil
			},
		})
	}
	if err := guard.FailedRead(cmd, "which keys the restore deletes", err, flag); err != nil {
		return err
	}
	return gaps.Check(cmd)
}
