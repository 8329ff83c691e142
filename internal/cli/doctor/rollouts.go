package doctor

import (
	"context"
	"errors"
	"net/http"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Rollouts lists the IDs of the rollouts that need an operator. Their reasons may name keys, which a Cluster does not contain.
type Rollouts struct {
	// Unexamined is the reason why the rollouts could not be listed.
	Unexamined      string   `json:",omitempty"`
	Halted, Waiting []string `json:",omitempty"`
}

func (ro *Rollouts) fetch(ctx context.Context, c *client.Client) error {
	all, err := c.Rollouts(ctx)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusNotFound {
		return nil // the node is too old for rollouts
	}
	for _, r := range all {
		switch {
		case r.Halted && !r.Resolved:
			ro.Halted = append(ro.Halted, r.ID)
		case r.State == command.RolloutPaused, r.State == command.RolloutRollingBack, r.State == command.RolloutComplete && r.Reason != "":
			ro.Waiting = append(ro.Waiting, r.ID)
		}
	}
	return err
}

func (ro Rollouts) diagnose(r reporter) {
	const check = "rollouts"
	if ro.Unexamined != "" {
		r.add(Warning, check, "run holdfast rollout status", "the rollouts could not be examined: %s", ro.Unexamined)
	}
	for _, id := range ro.Halted {
		r.add(Warning, check, "see holdfast rollout status "+id+", and then roll out a corrected version or delete the rollout", "a site's failure has halted rollout %s", id)
	}
	for _, id := range ro.Waiting {
		r.add(Warning, check, "see the reason with holdfast rollout status "+id, "rollout %s is paused, or has sites that are failing or that it has yet to write", id)
	}
}
