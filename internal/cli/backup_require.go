package cli

import (
	"context"
	"fmt"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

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
