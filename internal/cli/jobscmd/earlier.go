package jobscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
)

// jobStore is the source or a target of a job.
type jobStore struct {
	command.Endpoint
	cluster string // empty if it is unknown
}

func storesOf(j command.Job) (from jobStore, to []jobStore) {
	for i, e := range append([]command.Endpoint{j.From}, j.To...) {
		if to = append(to, jobStore{Endpoint: e}); i < len(j.Clusters) {
			to[i].cluster = j.Clusters[i]
		}
	}
	return to[0], to[1:]
}

// overlaps reports whether both may have keys in common.
func (s jobStore) overlaps(o jobStore) bool {
	return s.sharesCluster(o) && command.Scope{Prefix: s.Prefix}.Overlaps(command.Scope{Prefix: o.Prefix})
}

func (s jobStore) sharesCluster(o jobStore) bool {
	return s.cluster != "" && s.cluster == o.cluster || s.Local() && o.Local() || shareAddress(s.Addresses, o.Addresses)
}

// checkEarlierJobs compares next with the jobs between the same stores. It may add to f.gaps.
func (f *jobFlags) checkEarlierJobs(cmd *cobra.Command, c *client.Client, next command.Job) error {
	if err := checkMovedMirrors(cmd, c, next); err != nil || next.Kind == command.JobCompare || len(next.Keys) > 0 && !next.Overwrites() {
		return err
	}
	var (
		jobs []command.Job
		err  error
	)
	from, targets := storesOf(next)
	stores := append([]jobStore{from}, targets...)
	flags := []string{"allow-wider"}
	if next.Overwrites() {
		flags = append(flags, "force")
	}
	if !slices.ContainsFunc(stores, jobStore.Local) { // this cluster also remembers the jobs that it runs between others
		jobs, err = guard.CopyJobs(cmd, c, flags...)
	}
	for i := 0; i < len(stores) && err == nil; i++ {
		s, unknown := stores[i], error(nil)
		err = guard.Read(cmd, "the cluster's jobs", func(ctx context.Context) error {
			h, err := s.history(ctx, c)
			h.Jobs = slices.DeleteFunc(h.Jobs, func(j command.Job) bool {
				return slices.ContainsFunc(jobs, sameJob(j))
			})
			jobs, f.unconfirmed.recovered = append(jobs, h.Jobs...), f.unconfirmed.recovered || h.Recovered
			if h.RecoveredAt.After(f.unconfirmed.since) {
				f.unconfirmed.since = h.RecoveredAt
			}
			if i == 0 && h.Recovered {
				f.unconfirmed.sourceIndex = h.RecoveredIndex
				f.unconfirmed.exports = slices.ContainsFunc(targets, func(to jobStore) bool { return !to.sharesCluster(from) })
			}
			if errors.Is(err, errOnlyNodesReach) || errors.Is(err, command.ErrForbidden) && !s.Local() {
				unknown, err = err, nil
			}
			return err
		}, flags...)
		if unknown != nil {
			err = f.noteUnknownJobs(cmd, &next.JobSpec, s, unknown)
		}
	}
	slices.SortStableFunc(jobs, func(a, b command.Job) int { return a.Created.Compare(b.Created) })
	for i := 0; i < len(targets) && err == nil; i++ {
		if f.unconfirmed.add(&next.JobSpec, from, targets[i], jobs); len(next.Keys) == 0 {
			err = f.checkJobsBetween(cmd, &next.JobSpec, from, targets[i], jobs)
		}
	}
	return err
}

// noteUnknownJobs guards a job because the jobs of the cluster s can never be read from here, for the reason in err.
func (f *jobFlags) noteUnknownJobs(cmd *cobra.Command, spec *command.JobSpec, s jobStore, err error) error {
	cause, advice := "the token may not list the jobs of", "give the token operator:read" // at an older cluster
	if errors.Is(err, errOnlyNodesReach) {
		cause, advice = "this host cannot read the jobs of", "run the command on a host that reaches both clusters"
	}
	hazard := fmt.Sprintf("%s %v, so this may copy keys that one of them has left out", cause, s.Endpoint)
	if err := cliutil.Guard(cmd, "allow-wider", hazard, advice); err != nil {
		return err
	}
	if replaysDeletes(spec) {
		f.gaps = append(f.gaps, &guard.SourceGap{
			Contains: func(string) bool { return true },
			Hazard:   fmt.Sprintf("%s %v, so this may delete keys that one of them has moved or left out", cause, s.Endpoint),
			Advice:   advice, Flag: "force",
		})
	}
	return nil
}

// checkMovedMirrors requires --allow-narrower if next moves keys of a running mirror to another store.
// renaming.checkMirrors handles the moves within this cluster.
func checkMovedMirrors(cmd *cobra.Command, c *client.Client, next command.Job) error {
	if next.Mode != command.ModeMove || len(renamedTargets(&next.JobSpec)) > 0 {
		return nil
	}
	from, _ := storesOf(next)
	moved := command.Scope{Prefix: from.Prefix, Except: next.Except}
	jobs, err := guard.CopyJobs(cmd, c, "allow-narrower")
	for _, j := range jobs {
		source, _ := storesOf(j)
		if j.Kind != command.JobMirror || j.State == command.JobDone || !source.overlaps(from) || !moved.Overlaps(command.Scope{Prefix: source.Prefix, Except: j.Except}) {
			continue
		}
		if len(next.Keys) == 0 || slices.ContainsFunc(next.Keys, func(key string) bool { return j.Sends(from.Prefix + key) }) {
			return cliutil.Guard(cmd, "allow-narrower", fmt.Sprintf("mirror %s would delete its copies of the moved keys at %v", j.ID, j.To[0]), "end that mirror first")
		}
	}
	return err
}

// replaysDeletes reports whether a job deletes keys at its target because they were deleted at its source.
func replaysDeletes(spec *command.JobSpec) bool {
	return spec.Prunes() || spec.FirstRevision != 0 && (spec.Mode == command.ModeOverwrite || spec.Mode == command.ModeRepair)
}

// checkJobsBetween implements checkEarlierJobs for one target. It goes back to the last mirror or repair of all
// these keys. A later job that has sent excluded keys on purpose ends the search for exclusions.
func (f *jobFlags) checkJobsBetween(cmd *cobra.Command, spec *command.JobSpec, from, to jobStore, jobs []command.Job) error {
	var excludesSettled bool
	for _, j := range slices.Backward(jobs) {
		if excludesSettled {
			j.Except = nil
		}
		var copied string // the keys of spec, as the source of j names them
		switch source, targets := storesOf(j); {
		case source.overlaps(from) && slices.ContainsFunc(targets, to.overlaps):
			if err := checkRepeatedJob(cmd, spec, j); err != nil {
				return err
			}
			if j.Mode == command.ModeMove && replaysDeletes(spec) {
				f.gaps = append(f.gaps, &guard.SourceGap{
					Contains: func(key string) bool { return j.Sends(from.Prefix + key) },
					Hazard:   fmt.Sprintf("this deletes keys that job %s may have moved to the target", j.ID),
					Advice:   "leave them out with --except", Flag: "force",
				})
			}
			copied = from.Prefix
		case source.overlaps(to) && slices.ContainsFunc(targets, from.overlaps):
			// The target of a running mirror has its own check; see checkMirroredSource.
			if len(j.Except) > 0 && spec.Prunes() && (j.Kind == command.JobSend || j.State.Over()) {
				f.gaps = append(f.gaps, &guard.SourceGap{
					Contains: func(key string) bool { return j.LeavesOut(to.Prefix + key) },
					Hazard:   fmt.Sprintf("this deletes keys that job %s never copied to the source", j.ID),
					Advice:   "repeat its --except", Flag: "force",
				})
			}
			copied = to.Prefix
		case source.overlaps(from) && !to.sharesCluster(from) && slices.ContainsFunc(targets, to.sharesCluster),
			j.Kind == command.JobMirror && j.Ended && !to.sharesCluster(from) && to.overlaps(targets[0]): // the source may have been rebuilt
			if err := checkDroppedExclusions(cmd, spec, j); err != nil {
				return err
			}
			continue
		default:
			continue
		}
		f.followsMirror = f.followsMirror || j.Kind == command.JobMirror && !excludesSettled
		if strings.HasPrefix(copied, j.From.Prefix) && len(j.Keys) == 0 && j.FirstRevision == 0 {
			if excludesSettled = true; j.Kind == command.JobMirror || j.Prunes() {
				break
			}
		}
	}
	f.followsMirror = f.followsMirror || !excludesSettled
	return nil
}

// checkDroppedExclusions objects if spec copies keys that the earlier job has left out.
func checkDroppedExclusions(cmd *cobra.Command, spec *command.JobSpec, earlier command.Job) error {
	scope := command.Scope{Prefix: spec.From.Prefix, Except: spec.Except}
	for _, except := range earlier.Except {
		if prefix := earlier.From.Prefix + except; prefix != scope.Prefix && scope.Contains(prefix) {
			if err := cliutil.Guard(cmd, "allow-wider", fmt.Sprintf("this copies or deletes keys under %q, which job %s left out", prefix, earlier.ID), "repeat its --except"); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRepeatedJob objects if spec drops an exclusion of the earlier job, or overwrites the target of its switchover.
func checkRepeatedJob(cmd *cobra.Command, spec *command.JobSpec, earlier command.Job) error {
	if err := checkDroppedExclusions(cmd, spec, earlier); err != nil {
		return err
	}
	if earlier.Ended && earlier.To[0].System == "" {
		return nil // The target knows which keys are newer; see checkMirroredSource.
	}
	handedOver := earlier.State == command.JobDone || earlier.WasReleased()
	if earlier.Kind == command.JobMirror && handedOver && destructiveAction(spec) != "" && spec.Mode != command.ModeMove {
		hazard := fmt.Sprintf("mirror %s was switched over or released at %v, and this replaces any writes made there since", earlier.ID, earlier.To[0])
		return cliutil.Guard(cmd, "force", hazard, "check the direction")
	}
	return nil
}

// asJob describes the task as a job, and reports whether it is one between this cluster and another store.
func (d *directTask) asJob() (spec command.JobSpec, ok bool) {
	spec = d.Spec
	spec.From = d.source
	return spec, (d.fileKeys == nil || d.flags.file.Cluster != "") && (spec.From.Local() || slices.ContainsFunc(spec.To, command.Endpoint.Local))
}

// remember tells the cluster of a task's exclusions, or that they were dropped on purpose or by a recovery, if the token may do that.
func (d *directTask) remember(ctx context.Context) {
	spec, ok := d.asJob()
	if !ok || spec.Kind != command.JobSend || len(spec.Keys) > 0 || len(spec.Except) == 0 && !d.flags.unconfirmed.any() && !d.flags.unconfirmed.destroys && !cliutil.AllSet(d.report.cmd, "allow-wider") {
		return
	}
	spec.From.Credentials, spec.To = command.Credentials{}, slices.Clone(spec.To)
	for i := range spec.To {
		spec.To[i].Credentials = command.Credentials{}
	}
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	if c, err := d.flags.conn.Open(); err == nil {
		_ = c.RememberSend(ctx, spec) // the task itself needs neither this cluster nor operator rights
	}
}

// checkEarlierJobs is like jobFlags.checkEarlierJobs for a task between this cluster and another store.
func (d *directTask) checkEarlierJobs(clusters []string) error {
	spec, ok := d.asJob()
	if !ok {
		return nil
	}
	c, err := d.flags.conn.Open()
	if err == nil {
		err = d.flags.checkEarlierJobs(d.report.cmd, c, command.Job{JobSpec: spec, Clusters: clusters})
	}
	if d.fileKeys != nil && spec.To[0].Local() { // an import has its own guards
		d.flags.unconfirmed = unconfirmedChanges{}
	}
	if guard.CannotConnect(err) {
		return nil // as in guard.CheckDenyRules
	}
	return err
}
