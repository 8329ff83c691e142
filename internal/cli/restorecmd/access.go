package restorecmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

const (
	revokedAccess      = "whether the restore brings back revoked access"
	unknownRevocations = "a snapshot file does not show which tokens were deleted or restricted after it was saved, so repeat any such change"
)

// checkRevokedAccess requires --allow-wider if a full restore of a running cluster brings back access that was
// revoked. The cluster that the data came from knows of the revocations. For any other, only a journal does.
func (f *undoFlags) checkRevokedAccess(cmd *cobra.Command, c *client.Client, a snapshotFile) error {
	restored, requiredTLS := backup.SettingValues{}, false
	_, err := snapfile.Replay(bufio.NewReaderSize(io.NewSectionReader(a.file, 0, a.file.Size()), 64<<10), func(c *command.Change) error {
		if restored.Apply(c); c.Record.Key == store.SpaceSettings+command.SettingTLS {
			requiredTLS = string(c.Record.Value) == command.TLSRequired
		}
		return nil
	})
	if err == nil && requiredTLS {
		err = f.checkRequiresTLS(cmd, c)
	}
	if err == nil {
		err = checkJournalTokens(cmd, c, restored)
	}
	if err != nil {
		return err
	}
	hasACLs := restored.HasAny(command.SettingsOfSecrets) || restored.HasAny(command.SettingsOfLogins)
	if !hasACLs && f.superseded == nil {
		return nil
	}
	var current backup.SettingValues
	foreign, _, err := origin.ForeignSource(cmd.Context(), c, a.Cluster, "")
	if err == nil && hasACLs {
		current, err = currentSettings(cmd.Context(), c)
	}
	switch {
	case err != nil:
		if err := guard.FailedRead(cmd, revokedAccess, err, "allow-wider"); err != nil {
			return err
		}
	case foreign == "" || current.SharesToken(restored):
		// The cluster keeps its ACL mode and its restrictions of sites.
		restored[command.SettingACLMode] = current[command.SettingACLMode]
		if !hasACLs {
			return nil
		}
		return f.guardRestrictions(cmd, acl.Regained(restored, current, time.Now()))
	}
	if !f.isJournal {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", unknownRevocations)
	}
	return f.checkLaterRestrictions(cmd)
}

// checkRequiresTLS requires --allow-wider unless the cluster requires TLS between nodes, as the source did. A restore
// cannot bring that setting along, because it would cut off the members that have no certificate.
func (f *undoFlags) checkRequiresTLS(cmd *cobra.Command, c *client.Client) error {
	setting, _, err := c.NodesNeedTLS(cmd.Context())
	if err != nil || setting == command.TLSRequired {
		return guard.FailedRead(cmd, "whether this cluster requires TLS", err, "allow-wider")
	}
	return f.guardAccess(cmd, "the source required TLS between nodes, but this cluster does not, so a host without a certificate can join it and get all keys",
		"start the nodes with --tls, and run holdfast operator tls required")
}

// checkLaterRestrictions compares the restored point in time with the newest state of the journal.
func (f *undoFlags) checkLaterRestrictions(cmd *cobra.Command) error {
	if f.superseded == nil {
		return nil
	}
	ctx := cmd.Context()
	r, err := f.files.Open(ctx) // A corrupt later file must not affect the reader of the restore.
	if err != nil {
		return err
	}
	defer r.Close()
	r.Timeline = 0
	newest, incomplete := r.Newest()
	if newest.Span == nil {
		return incomplete
	}
	restored, err := settingsAt(ctx, r, *f.superseded)
	if err != nil {
		return err
	}
	latest, err := settingsAt(ctx, r, newest)
	if err != nil {
		incomplete = err
	} else if err := f.guardRestrictions(cmd, latest.RestrictionsSince(restored)); err != nil {
		return err
	} else if err := f.guardLaterRequirements(cmd, restored, latest); err != nil {
		return err
	}
	if incomplete == nil || ctx.Err() != nil || !latest.HasAny(command.SettingsOfSecrets) && !restored.HasAny(command.SettingsOfSecrets) && len(store.SitePoliciesIn(restored)) == 0 {
		return context.Cause(ctx)
	}
	return f.guardAccess(cmd, fmt.Sprintf("cannot check %s: %v", revokedAccess, incomplete), "review the tokens and site policies after the restore")
}

// currentSettings reads a snapshot, because the ACL records cannot be listed while ACLs are off.
func currentSettings(ctx context.Context, c *client.Client) (backup.SettingValues, error) {
	snapshot, _, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer snapshot.Close()
	return readSettings(snapshot)
}

// settingsAt returns the restorable settings and the required journals at p.
func settingsAt(ctx context.Context, r *journal.Reader, p journal.Point) (s backup.SettingValues, err error) {
	err = r.Tolerate(func() error {
		s = backup.SettingValues{}
		_, err := r.Replay(ctx, p, p.Revision, nil, func(c *command.Change) error {
			if s.Apply(c); c.Record.Key == store.SpaceSettings+command.SettingRequiredJournals {
				s[command.SettingRequiredJournals] = string(c.Record.Value)
			}
			return nil
		})
		return err
	})
	return s, err
}

// guardRestrictions names the restrictions that a restore reverts even if it is confirmed, because the user must repeat them.
func (f *undoFlags) guardRestrictions(cmd *cobra.Command, restrictions []string) error {
	if len(restrictions) == 0 {
		return nil
	}
	for _, text := range restrictions {
		cliutil.Warner(cmd)(text + " after the restored point in time")
	}
	return f.guardAccess(cmd, "the restore brings back the access that these changes revoked, until you repeat them", "restore a later time or only a prefix")
}

// guardAccess requires --allow-wider. It only warns if the command writes a snapshot file, which grants nothing yet.
func (f *undoFlags) guardAccess(cmd *cobra.Command, hazard, advice string) error {
	if f.output != "" || cliutil.AllSet(cmd, "allow-wider") {
		cliutil.Warner(cmd)(hazard)
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, advice)
}
