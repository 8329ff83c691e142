package jobscmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
	"github.com/holdfast-db/holdfast/internal/remotecopy/jobs"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// destructiveAction describes the data that a job may destroy, or returns "" if it only adds keys.
func destructiveAction(s *command.JobSpec) string {
	targets := make([]string, len(s.To))
	for i, e := range s.To {
		targets[i] = e.String()
	}
	switch at := strings.Join(targets, " and "); {
	case s.Replace || s.Mode == command.ModeRepair || s.Mode == command.ModeOverwrite && s.FirstRevision != 0:
		return "overwrite and delete keys at " + at
	case s.Mode == command.ModeOverwrite:
		return "overwrite keys at " + at
	case s.Mode == command.ModeMove:
		return fmt.Sprintf("move keys to %s and delete them at %v", at, s.From)
	}
	return ""
}

// deletesFromWholeStore reports whether a job deletes keys at a store for which it has no prefix.
func deletesFromWholeStore(s *command.JobSpec) bool {
	whole := func(e command.Endpoint) bool { return e.Prefix == "" }
	return s.Mode == command.ModeMove && whole(s.From) || s.Prunes() && slices.ContainsFunc(s.To, whole)
}

// previewOf returns the comparison that lists the changes of a send, or of a mirror's first copy.
func previewOf(s *command.JobSpec) command.JobSpec {
	mode, reason := cmp.Or(s.Mode, command.ModeKeep), ""
	if s.Kind == command.JobMirror {
		mode, reason = command.ModeRepair, remotecopy.PreviewOfMirror
	}
	return command.JobSpec{
		Kind: command.JobCompare, Mode: mode, From: s.From, To: s.To, Except: s.Except, Reason: reason,
		Keys: s.Keys, FirstRevision: s.FirstRevision, LastRevision: s.LastRevision, Rate: s.Rate, AllowPermanent: s.AllowPermanent,
	}
}

// confirm reports whether the job may run. For --dry-run, and before a destructive job at a
// terminal, it first calls preview to list the changes. For other jobs that overwrite keys, it only checks them.
func (f *jobFlags) confirm(cmd *cobra.Command, spec *command.JobSpec, preview func(*jobReport) error) (proceed bool, err error) {
	suspect := slices.IndexFunc(spec.To, func(e command.Endpoint) bool { return guard.HasEmptySegment(e.Prefix) })
	if suspect >= 0 && spec.Kind != command.JobCompare {
		if err := guard.CheckEmptySegment(cmd, spec.To[suspect].Prefix, "allow-empty"); err != nil {
			return false, err
		}
		spec.AllowEmpty = spec.AllowEmpty && spec.DeletesAbsent() // Otherwise the flag only confirmed the target.
	}
	if spec.AllowEmpty && !spec.DeletesAbsent() {
		return false, rejectGiven(cmd, "unless a whole prefix is repaired or replaced", "allow-empty")
	}
	if spec.Kind != command.JobCompare && len(spec.Keys) == 0 {
		// An unset variable leaves no trace if it is unquoted or ends an address.
		if err := guard.CheckEmptyPrefix(cmd, cliutil.Strict() && deletesFromWholeStore(spec)); err != nil {
			return false, err
		}
	}
	overwrites := spec.Overwrites()
	if f.force && !overwrites && !f.file.Partial {
		return false, rejectGiven(cmd, "unless keys are overwritten, repaired or replaced", "force")
	}
	action := destructiveAction(spec)
	lists := f.dryRun || action != "" && cliutil.MustConfirm(cmd, f.yes)
	shown := destroyedKeys{}
	// A warning alone is not worth the wait for a script that has asked not to wait.
	if lists || f.unconfirmed.any() || f.gaps.NeedPreview(cmd) || f.checksSessions(cmd, spec) || overwrites && (!f.force || f.file.needsPreview(cmd)) && (!f.detach || cliutil.Strict()) {
		var found command.JobCounts
		began := time.Now()
		if err := f.runPreview(cmd, spec, lists, func(r *jobReport) error {
			if observe := r.observe; lists && cliutil.Interactive(cmd) {
				r.observe = func(k command.KeyResult) { observe(k); shown.add(k) }
			}
			err := preview(r)
			found = r.counts
			return err
		}); err != nil || f.dryRun {
			return false, err
		}
		// If all keys are equal, there is nothing to confirm. The job does not run, because it could destroy a later write.
		allEqual := found.Equal > 0 && found.Unsettled()+found.Skipped == 0
		if allEqual && lists && overwrites && spec.Kind == command.JobSend && spec.ID == "" && !f.detach {
			done := command.JobProgress{State: command.JobDone, Counts: found, Seconds: time.Since(began).Seconds()}
			return false, newJobReport(cmd, &f.conn, spec, f.quiet).summary(command.Job{JobSpec: command.JobSpec{Kind: spec.Kind, Mode: spec.Mode}, Created: began, JobProgress: done})
		}
	}
	if err = cliutil.Confirm(cmd, !lists, action); err != nil || !lists || !overwrites {
		return err == nil, err
	}
	late, err := f.lateChanges(cmd, spec, shown, preview)
	if err != nil || len(late) == 0 {
		return err == nil, err
	}
	cliutil.Warner(cmd)("the plan has changed since the preview, for " + cliutil.Some(late, cliutil.NamesShown))
	return f.confirm(cmd, spec, preview)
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
	comparison := previewOf(spec)
	r := newJobReport(cmd, &f.conn, &comparison, false)
	r.out, r.heading, r.observe = bufio.NewWriter(io.Discard), "preview", func(k command.KeyResult) {
		if shown.add(k) {
			late = append(late, spec.To[k.Target].Prefix+k.Key)
		}
	}
	if err := preview(r); err != nil && err != cliutil.ErrNo && !predatesPreviews(err, &comparison) {
		return nil, err
	}
	return late, nil
}

// runPreview checks the changes of a job, and prints them if lists is set.
func (f *jobFlags) runPreview(cmd *cobra.Command, spec *command.JobSpec, lists bool, preview func(*jobReport) error) error {
	comparison, tally := previewOf(spec), make(pruneTally, len(spec.To))
	r := newJobReport(cmd, &f.conn, &comparison, false)
	var lost guard.LostAttributes
	r.observe = func(k command.KeyResult) {
		tally.add(k)
		if k.From == nil && k.To != nil {
			f.gaps.AddDelete(spec.To[k.Target].Prefix, k.Key)
		}
		lost.AddPreviewed(spec, k)
	}
	if r.heading = "preview"; !lists {
		r.out = bufio.NewWriter(io.Discard)
	} else if !f.dryRun { // standard output is for the results of the job itself
		r.out, r.json = bufio.NewWriter(cmd.ErrOrStderr()), false
	}
	err := preview(r)
	if !lists && mayTakeOver(spec, err) {
		comparison.Mode = "" // A plain comparison finds the same keys, and accepts a mirrored target.
		err = preview(r)
	}
	switch {
	case err == nil, err == cliutil.ErrNo:
		if err := f.gaps.Check(cmd); err != nil {
			return err
		}
		if err := f.file.guard(cmd, spec, tally); err != nil {
			return err
		}
		if f.checksSessions(cmd, spec) {
			if err := r.sessions.guard(cmd); err != nil {
				return err
			}
		}
		if err := f.guardMostDeleted(cmd, spec, tally, r.counts.Equal, preview); err != nil {
			return err
		}
		if err := f.checkMirroredSource(cmd, spec, tally, r.counts.Equal); err != nil {
			return err
		}
		if err := f.checkFirstAfterRecovery(cmd, spec, tally, r.counts.Equal); err != nil {
			return err
		}
		return lost.Check(cmd, "force", "leave them out with --except")
	case !lists && destructiveAction(spec) != "" && spec.Mode != command.ModeMove && predatesPreviews(err, &comparison):
		return cliutil.Guard(cmd, "force", "the node is too old to check which keys the job overwrites or deletes", "list the differences with holdfast copy compare")
	case !predatesPreviews(err, &comparison):
		return err
	case f.dryRun:
		return problem.New("upgrade the cluster, or list the differences with holdfast copy compare", "--dry-run needs a newer node: this one is too old to preview a job")
	default:
		r.notice("the node is too old to preview the changes; holdfast copy compare lists the differences")
	}
	return nil
}

// mayTakeOver reports whether a job may be valid although its preview has failed with err, because
// it takes over the target of an earlier mirror with its ID.
func mayTakeOver(spec *command.JobSpec, err error) bool {
	return spec.Kind == command.JobMirror && spec.ID != "" && errors.Is(err, command.ErrMirrored)
}

// predatesPreviews reports whether err comes from a node that does not support previews. Such a
// node treats the preview as a plain comparison, which has no mode and only one target.
func predatesPreviews(err error, preview *command.JobSpec) bool {
	reason, targets := command.ReasonOf(err), len(preview.To)
	return reason == command.ReasonModeWithoutSend || reason == command.ReasonTooManyTargets && targets > 1 && targets <= jobs.MaxTargets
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
