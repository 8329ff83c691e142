package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/lostwrites"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// reportTimeout is how long the nodes may take to report that a condition has ended.
const reportTimeout = 15 * time.Second

// maxNamed is the number of nodes that a message names.
const maxNamed = 10

// finish offers the lost writes of a cluster that has a quorum, and lists the remaining steps.
func (r *run) finish() error {
	ctx := r.cmd.Context()
	c, err := r.open(r.currentAddresses()...)
	if err != nil {
		return err
	}
	defer c.Close()

	// This comes first, because a node that follows later may be missing from the list of lost writes.
	if r.result.Unheard, err = unheardNodes(ctx, c); err != nil && !r.dryRun {
		return err
	}

	p, err := lost.Gather(ctx, c, lost.Options{
		Locations: r.from, IdentityFile: r.files.IdentityFile, Force: r.force, Notes: r.cmd.ErrOrStderr(),
	})
	switch {
	case r.dryRun && err != nil:
		cliutil.Warner(r.cmd)("cannot look for lost writes: " + err.Error())
		return r.rehearse()
	case err != nil:
		return err
	case r.dryRun && !p.Pending() && (!r.dismiss || len(p.Fenced) == 0):
		return r.rehearse()
	case !p.Pending() && r.result.Epoch == 1 && !r.endPause:
		return cmp.Or(r.showSteps(c, nil), errQuorum())
	}

	r.result.Action, r.result.Lost = "finish", p
	confirmed, err := r.review(p)
	if err != nil || r.dryRun {
		return cmp.Or(err, r.showSteps(c, nil))
	}

	// The pause depends only on the holders of locks, so it also ends if some lost writes remain.
	var ended []*condition.Kind
	unresolved := r.resolve(confirmed, p)
	if errors.Is(unresolved, lost.ErrInterrupted) { // new holders would work on half of the recovered keys
		return unresolved
	}
	if p.Pending() && unresolved == nil && !p.StillWarns {
		ended = append(ended, condition.WritesUnrecovered, condition.ChangesSetAside)
	}
	if r.dismiss && unresolved == nil {
		ended = append(ended, condition.FencedNode)
	}

	if r.endPause {
		if _, err := c.SetLockPause(ctx, 0); err != nil {
			return cmp.Or(unresolved, err)
		}
		r.say("Locks are granted again.")
		ended = append(ended, condition.LocksPaused, condition.LocksWithheld)
	}

	if err := cmp.Or(unresolved, r.showSteps(c, ended)); err != nil {
		return err
	}
	r.result.Done = len(r.result.Steps)+len(r.result.Unheard) == 0
	if r.result.Done {
		r.say("No step remains.")
	}
	if voters := slices.DeleteFunc(slices.Clone(r.result.Members), func(m command.Standing) bool { return !m.Voter }); len(voters) < 3 {
		r.say("With %s, the cluster tolerates no failure. Add more with holdfast init add --voter.", units.Plural(len(voters), "voter"))
	}
	return nil
}

// unheardNodes returns the value of result.Unheard.
func unheardNodes(ctx context.Context, c *client.Client) (names []string, _ error) {
	sites, _, sitesErr := c.Sites(ctx)
	for _, site := range sites {
		for _, s := range site.Servers {
			if !s.Voter && s.State != "learner" && s.State != "spare" {
				names = append(names, site.Name+"/"+s.Name)
			}
		}
	}
	edges, _, err := c.Edges(ctx, client.EdgeFilter{})
	for _, e := range edges.Edges {
		if e.State != command.EdgeLevel {
			names = append(names, e.Site+"/"+e.Name)
		}
	}
	return names, cmp.Or(sitesErr, err)
}

// currentAddresses returns the client ports that have responded from the latest epoch, beginning with the voters.
func (r *run) currentAddresses() (addresses []string) {
	for _, m := range r.result.Members {
		switch report := r.reportOf(m.ID); {
		case report.Epoch != r.result.Epoch:
		case m.Voter:
			addresses = slices.Insert(addresses, 0, report.Address)
		default:
			addresses = append(addresses, report.Address)
		}
	}
	if len(addresses) == 0 {
		return r.surveyor.Addresses
	}
	return addresses
}

// review shows the lost writes and asks for confirmation. It returns the context to pass to resolve.
func (r *run) review(p *lost.Plan) (context.Context, error) {
	if !r.conn.JSON {
		if err := lostwrites.Print(r.cmd, p.Keys); err != nil {
			return nil, err
		}
	}
	for _, why := range p.Unread {
		cliutil.Warner(r.cmd)(why)
	}
	r.dismiss = r.dismiss && (p.Pending() || len(p.Fenced) > 0)
	if !r.dismiss {
		return review.Confirm(r.cmd, p.Effects, p.Action())
	}
	for _, name := range p.Fenced {
		r.say("%s is fenced, and may have lost writes that are not listed.", name)
	}
	_, err := review.Confirm(r.cmd, command.Plan{}, "give up these lost writes")
	return r.cmd.Context(), err
}

// resolve recovers the lost writes, or abandons them with --dismiss. It returns an error if any remain.
func (r *run) resolve(ctx context.Context, p *lost.Plan) error {
	if r.dismiss {
		return p.Dismiss(ctx)
	}
	if err := p.Apply(ctx); err != nil {
		return lostwrites.WithStatus(err)
	}
	writes, conflicts := lost.Count(p.Keys)
	r.say("Recovered %s; %s.", units.Plural(writes, "key"), units.Plural(conflicts, "conflict"))
	if err := cmp.Or(p.Conflicts(), p.Incomplete); err != nil || len(p.Unread) == 0 {
		return err
	}
	return problem.New("follow the warnings and run the command again, or give the writes up with --dismiss", "some lost writes could not be read")
}

// showSteps lists the conditions that need an operator, after a short wait for those that this run has ended.
func (r *run) showSteps(c *client.Client, ended []*condition.Kind) error {
	for began := time.Now(); ; {
		all, _, err := c.Conditions(r.cmd.Context())
		if err != nil {
			return err
		}
		r.result.Steps = lost.Steps(all.Conditions)
		outdated := all.Partial || slices.ContainsFunc(ended, func(k *condition.Kind) bool { return slices.ContainsFunc(r.result.Steps, k.Is) })
		if outdated && time.Since(began) < reportTimeout && retry.Sleep(r.cmd.Context(), pollInterval) {
			continue
		}
		if len(r.result.Steps) > 0 {
			r.say("\nRemaining steps:\n%s", strings.TrimRight(display.Conditions(r.result.Steps), "\n"))
		}
		if n := len(r.result.Unheard); n > 0 && r.result.Action == "finish" {
			r.say("Not in sync yet, so any lost writes there are unknown: %s (%s).\nRun this command again when they are back; holdfast doctor then warns of any such writes.\n"+
				"If one is lost for good, remove it: an edge with holdfast nodes remove, and a learner with holdfast operator remove-peer.",
				units.Plural(n, "node"), phrase.Some(r.result.Unheard, maxNamed))
		}
		if all.Partial {
			return problem.New("run holdfast doctor", "cannot list all remaining steps, because no leader responds")
		}
		return nil
	}
}
