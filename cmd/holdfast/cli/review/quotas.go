package review

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Sizes collects the changes that a preview lists, so that a dry run can compare them with the quotas. A preview has no
// values, so zeros stand for them. It holds as many changes as fit into a deploy.
type Sizes struct {
	deploy command.DeployRequest
	bytes  int
}

// Add notes that key gets a value of the given size, or is deleted.
func (s *Sizes) Add(key string, size int, deleted bool) {
	s.bytes += len(key) + size
	if s.bytes <= command.MaxDeployBytes && len(s.deploy.Keys) < command.MaxDeployKeys {
		s.deploy.Keys = append(s.deploy.Keys, command.DeployKey{Key: key, Value: make([]byte, size), Delete: deleted})
	}
}

// CheckQuotas makes the dry run fail at its end if the changes exceed a quota. The preview has found all other problems.
func (s *Sizes) CheckQuotas(cmd *cobra.Command, c *client.Client) {
	if len(s.deploy.Keys) == 0 {
		return
	}
	plan, _ := client.DryRun(cmd.Context(), func(ctx context.Context) error { _, err := c.Deploy(ctx, "", s.deploy); return err })
	plan.Problems = slices.DeleteFunc(plan.Problems, func(p command.PlanProblem) bool { return p.Code != command.ErrQuotaExceeded.Code })
	NoteProblems(cmd, plan)
}
