package doctor

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/copying"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/feature/teams"
)

// checkFeatures applies the leader's rules to the routes of a cluster whose leader keeps no list. A check whose route
// is missing or denied finds nothing, which the note partlyChecked covers.
func checkFeatures(ctx context.Context, c *client.Client) []command.Condition {
	jobs, _ := c.Jobs(ctx)
	quotas, _, _ := c.Quotas(ctx)
	status, _, _ := c.ACLStatus(ctx)
	lost, _, _ := c.LostSecurity(ctx)
	list := slices.Concat(copying.Conditions(jobs), teams.QuotaConditions(quotas), security.Restrictions(status, lost))
	state, backupErr := c.Backup(ctx)
	if journals, err := c.Journals(ctx); err == nil && backupErr == nil {
		b := backup.Overview{Backup: state, Journals: journals, Now: time.Now(), Leading: math.MaxInt64}
		list = append(list, b.Conditions()...)
	}
	return list
}
