package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// promotionTimeout limits the wait for each restart of the seed.
const promotionTimeout = time.Minute

// promote makes the best learner's site the home site.
func (r *run) promote() error {
	choice, err := r.result.ChooseLearner(r.site, r.obstacle)
	if err != nil {
		from, _ := r.result.ChooseArchive()
		return problem.New("if a learner survives, list it in --http-addr; otherwise rebuild on a voter's host with holdfast recover --config holdfast.yaml --from "+
			cliutil.ShellQuote(cmp.Or(from.Source, "BACKUP")), "%w", err)
	}
	seed := choice.Seed
	r.result.Action, r.result.Promotion = "promote", &choice
	// Nothing confirms the log position that a learner reports, so that position must not decide which node gets the secret.
	if unattended := cliutil.AllSet(r.cmd, "yes") || !cliutil.Interactive(r.cmd); unattended && !r.dryRun && seed.MayOnlyLearn && len(choice.Sites) > 1 {
		return problem.New("choose one with --site",
			"nothing was changed, because several sites could receive the cluster secret: %s", strings.Join(choice.Sites, ", "))
	}
	r.showChoice(choice)
	r.showLosses(choice)
	if err := r.confirm(choice, command.Plan{}, "promote site "+seed.Site); err != nil || r.dryRun {
		return err
	}
	if err = r.promoteSeed(seed, statusOf(r.result.Members, choice.Source)); err != nil && seed.MayOnlyLearn {
		cliutil.Warner(r.cmd)(seed.Name + " may now hold the cluster secret; if it stays a learner, delete .tls/tls-secret in its data directory, and restart it")
	}
	return err
}

func (r *run) promoteSeed(seed *command.Standing, source command.Standing) error {
	if seed.MayOnlyLearn {
		if err := r.giveSecret(seed); err != nil {
			return fmt.Errorf("give the cluster secret to %s: %w", seed.Name, err)
		}
	}
	c, err := r.open(r.addressOf(seed.ID))
	if err != nil {
		return err
	}
	defer c.Close()
	plan, err := awaitPlan(r.cmd.Context(), c, seed.Site, source)
	if err != nil {
		return problem.New("run the command again", "%s has the rights of a voter, but was not promoted: %w", seed.Name, err)
	}
	if plan, err = carryOut(r.cmd, c, seed.Site, plan.Confirm, true, promotionTimeout); err != nil {
		return err
	}
	r.result.Done = true
	r.say("Site %s is the home site, in epoch %d, and %s is its only voter.\n%s", plan.Site, plan.Epoch, plan.Seed, runAgain)
	return nil
}

// awaitPlan waits until the seed, which may be restarting, has a plan that keeps at least the log of the confirmed source.
func awaitPlan(ctx context.Context, c *client.Client, site string, source command.Standing) (command.PromotionPlan, error) {
	for began := time.Now(); ; {
		plan, _, err := c.PromoteSite(ctx, site, "", true)
		if err == nil && command.CompareLogs(statusOf(plan.Members, plan.Source), source) < 0 {
			err = command.ErrPlanChanged.With("the data of %s is not available at site %s", source.Name, site)
		}
		final := err == nil || errors.Is(err, command.ErrHomeReachable) || errors.Is(err, command.ErrFenced)
		if final || time.Since(began) > promotionTimeout || !retry.Sleep(ctx, pollInterval) {
			return plan, err
		}
	}
}

func statusOf(members []command.Standing, name string) command.Standing {
	for _, m := range members {
		if m.Name == name && m.Reachable {
			return m
		}
	}
	return command.Standing{}
}

// carryOut starts the promotion with the given confirmation text, and waits for it unless wait is 0.
func carryOut(cmd *cobra.Command, c *client.Client, site, confirm string, force bool, wait time.Duration) (command.PromotionPlan, error) {
	plan, _, err := c.PromoteSite(cmd.Context(), site, confirm, force)
	if err != nil {
		return plan, err
	}
	notePause(cmd)
	if wait > 0 {
		err = awaitHome(cmd.Context(), c, plan.Site, wait)
	}
	return plan, err
}

// awaitHome waits until site is the home site and has a leader.
func awaitHome(ctx context.Context, c *client.Client, site string, wait time.Duration) error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		sites, _, err := c.Sites(ctx)
		for _, s := range sites {
			if err == nil && s.Name == site && s.Home && s.Leader {
				return nil
			}
		}
		if !retry.Sleep(ctx, pollInterval) {
			return problem.New("the promotion continues, so check holdfast nodes and the seed's log",
				"site %s has not become the home site after %v", site, min(wait, time.Since(began).Round(time.Millisecond)))
		}
	}
}
