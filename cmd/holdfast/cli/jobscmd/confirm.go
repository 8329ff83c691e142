package jobscmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// destructiveAction describes the data that a job may destroy, or returns "" if it only adds keys.
func destructiveAction(s *command.JobSpec) string {
	targets := make([]string, len(s.To))
	for i, e := range s.To {
		targets[i] = e.String()
	}
	switch at := strings.Join(targets, " and "); {
	case s.Replace || s.Mode == command.ModeRepair || (s.Mode == command.ModeOverwrite && s.FirstRevision != 0):
		return "overwrite and delete keys at " + at
	case s.Mode == command.ModeOverwrite:
		return "overwrite keys at " + at
	case s.Mode == command.ModeMove:
		return fmt.Sprintf("move keys to %s and delete them at %v", at, s.From)
	}
	return ""
}

// acceptMassDelete lets --all accept the keys beside a prefix such as "app", and --allow-empty those outside the prefix of an
// export. Elsewhere these flags have their own meaning, and must not accept the deletions of a partial source.
func acceptMassDelete(cmd *cobra.Command, spec *command.JobSpec, plan command.Plan) {
	endsInName := func(e command.Endpoint) bool { return e.Prefix != "" && !strings.HasSuffix(e.Prefix, "/") }
	if endsInName(spec.From) || slices.ContainsFunc(spec.To, endsInName) {
		review.AcceptWith(cmd, "all", command.EffectMassDelete)
	}
	if slices.ContainsFunc(plan.Effects, remotecopy.DeletesBesideFile) {
		review.AcceptWith(cmd, "allow-empty", command.EffectMassDelete)
	}
}

// confirm returns the context in which the job may run, or nil if it should not. For --dry-run, and before
// it asks about a destructive job, it calls preview to list the changes.
func (f *jobFlags) confirm(cmd *cobra.Command, spec *command.JobSpec, plan command.Plan, preview func(*jobReport) error) (context.Context, error) {
	if err := checkEmptyPrefix(cmd, spec); err != nil {
		return nil, err
	}
	spec.AllowEmpty = spec.AllowEmpty && spec.DeletesAbsent()

	var action string
	if cliutil.MustConfirm(cmd, f.yes) {
		action = destructiveAction(spec)
	}
	shown := destroyedKeys{}
	if f.dryRun || action != "" {
		began := time.Now()
		var sizes review.Sizes
		found, err := f.listChanges(cmd, spec, func(r *jobReport) error {
			r.observe = func(k command.KeyResult) {
				to := spec.To[k.Target]
				if !f.dryRun {
					shown.add(k)
				} else if to.Local() && k.Outcome == command.OutcomeDifferent && spec.Kind == command.JobSend { // Quotas do not stop a mirror.
					sizes.Add(to.Prefix+k.Key, int(cmp.Or(k.From, &command.KeyVersion{}).Size), k.From == nil)
				}
			}
			return preview(r)
		})
		if err != nil {
			return nil, err
		}

		if c, err := f.conn.Open(); err == nil {
			sizes.CheckQuotas(cmd, c)
		}
		if f.dryRun && found.Unsettled() > found.Different { // The job would leave these keys too.
			_ = cliutil.Doubt(cmd, cliutil.ErrNo)
		}

		// If all keys are equal, there is nothing to confirm. The job does not run, because it could destroy a later write.
		allEqual := found.Equal > 0 && found.Unsettled()+found.Skipped == 0
		foregroundSend := spec.Kind == command.JobSend && spec.ID == "" && !f.detach
		if allEqual && !f.dryRun && spec.Overwrites() && foregroundSend {
			done := command.JobProgress{State: command.JobDone, Counts: found, Seconds: time.Since(began).Seconds()}
			job := command.Job{Kind: spec.Kind, Mode: spec.Mode, Created: began, JobProgress: done}
			return nil, newJobReport(cmd, &f.conn, spec, f.quiet).summary(job)
		}
	}

	acceptMassDelete(cmd, spec, plan)
	ctx, err := review.Confirm(cmd, plan, action)
	if err != nil || f.dryRun {
		return nil, err
	}

	if action != "" && spec.Overwrites() {
		if late, err := f.lateChanges(cmd, spec, shown, preview); err != nil {
			return nil, err
		} else if len(late) > 0 {
			return nil, problem.New("run the command again", "nothing was changed, because the preview is out of date for %s",
				cliutil.Some(late, cliutil.NamesShown))
		}
	}
	return ctx, nil
}

// destroyedKeys is the set of the targets' key versions that a preview replaces or deletes, each with the kind of change.
type destroyedKeys map[string]bool

// add reports whether k is such a result, and was not in the set.
func (d destroyedKeys) add(k command.KeyResult) bool {
	if k.Outcome != command.OutcomeDifferent || k.To == nil {
		return false
	}
	version := fmt.Sprintf("%d %d %q %s", k.Target, k.To.Index, k.Key, k.Detail)
	if k.From != nil { // a newer value alone needs no new confirmation
		version += fmt.Sprint(" ", k.From.Size == 0, k.From.Flags, k.From.TTL)
	}
	isNew := !d[version]
	d[version] = true
	return isNew
}

// lateChanges repeats the preview after a prompt, which may have waited for long. It returns the keys that the job
// would now destroy in another way than was shown.
func (f *jobFlags) lateChanges(cmd *cobra.Command, spec *command.JobSpec, shown destroyedKeys, preview func(*jobReport) error) (late []string, err error) {
	comparison := remotecopy.PreviewOf(spec)
	r := newJobReport(cmd, &f.conn, &comparison, false)
	r.out, r.heading, r.observe = bufio.NewWriter(io.Discard), "preview", func(k command.KeyResult) {
		if shown.add(k) {
			late = append(late, spec.To[k.Target].Prefix+k.Key)
		}
	}
	if err := preview(r); err != nil && err != cliutil.ErrNo {
		return nil, err
	}
	return late, nil
}

// listChanges prints the changes that a job would make, and returns their totals.
func (f *jobFlags) listChanges(cmd *cobra.Command, spec *command.JobSpec, preview func(*jobReport) error) (command.JobCounts, error) {
	comparison := remotecopy.PreviewOf(spec)
	r := newJobReport(cmd, &f.conn, &comparison, false)
	r.heading = "preview"
	if !f.dryRun { // standard output is for the results of the job itself
		r.out, r.json = bufio.NewWriter(cmd.ErrOrStderr()), false
	}
	if err := preview(r); err != cliutil.ErrNo {
		return r.counts, err
	}
	return r.counts, nil
}

// runComparison runs the report's comparison as a job on the cluster, prints the results, and
// removes the job.
func runComparison(c *client.Client, r *jobReport) error {
	ctx := r.cmd.Context()
	job, err := c.StartJob(ctx, *r.spec)
	if err != nil {
		return err
	}
	r.temporary = true
	err = r.follow(c, job.ID, nil)
	if err == cliutil.ErrNo {
		err = nil
	}
	return cmp.Or(err, c.EndJob(context.WithoutCancel(ctx), job.ID, false))
}

// openTargets returns the effects of sending this cluster's protected keys to stores that take them without
// credentials. It stands in for a node that could not check, because such a leak cannot be undone.
func openTargets(ctx context.Context, c *client.Client, spec *command.JobSpec) (effects []command.Effect) {
	if !spec.From.Local() || spec.Kind == command.JobCompare {
		return nil
	}
	_, _, err := c.Token(ctx, "self", client.Stale())
	protected := origin.SourceMode(ctx, c, err == nil, command.ACLOff) == command.ACLDeny
	for _, to := range spec.To {
		if protected && !to.Local() && to.Credentials == (command.Credentials{}) {
			effects = append(effects, remotecopy.ExposedAt(to))
		}
	}
	return effects
}
