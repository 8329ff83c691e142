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

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// checkJobSlashes requires --all if a job copies or deletes the keys of a prefix that lacks its slash.
// The argument c is the cluster that runs the job, or nil. If that is the source, its keys decide, except
// for a mirror, which also copies future keys. Other stores are not listed, because they may be reachable only from a node.
func checkJobSlashes(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) error {
	if spec.Kind == command.JobCompare || len(spec.Keys) > 0 {
		return nil
	}
	var unlisted []command.Endpoint
	if c == nil || !spec.From.Local() || spec.Kind == command.JobMirror {
		unlisted = append(unlisted, spec.From)
	} else if err := guard.CheckMissingSlash(cmd, c, spec.From.Prefix, "all"); err != nil {
		return err
	}
	if spec.Prunes() {
		unlisted = append(unlisted, spec.To...)
	}
	for _, e := range unlisted {
		if guard.LacksSlash(e.Prefix) {
			return cliutil.Guard(cmd, "all", fmt.Sprintf("the prefix %q also matches keys such as %q", e.Prefix, e.Prefix+"2/key"), "end it with a slash")
		}
	}
	return nil
}

// checkExcepts has the cluster look for the excluded prefixes of a job, because the other stores may be
// reachable only from a node.
func checkExcepts(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) error {
	if confirmed, _ := cmd.Flags().GetBool("allow-unmatched"); confirmed || len(spec.Except) == 0 {
		return nil
	}
	preview := previewOf(spec)
	job, err := c.StartJob(cmd.Context(), preview)
	switch {
	case spec.Kind == command.JobCompare && (errors.Is(err, command.ErrInvalidJob) || errors.Is(err, command.ErrMirrored)):
		return nil // A comparison writes nothing, so it accepts stores that a preview rejects.
	case mayTakeOver(spec, err):
		return cliutil.Guard(cmd, "allow-unmatched", "cannot check whether --except matches any key, because the target is already a mirror", "check its spelling")
	case predatesPreviews(err, &preview):
		return cliutil.Guard(cmd, "allow-unmatched", "the node is too old to check whether --except matches any key", "check its spelling")
	case err != nil:
		return err
	}
	if err := c.EndJob(context.WithoutCancel(cmd.Context()), job.ID, false); err != nil {
		return err
	}
	return guardUnmatched(cmd, spec, job.Unmatched)
}

// guardUnmatched requires --allow-unmatched for the given prefixes of spec.Except.
func guardUnmatched(cmd *cobra.Command, spec *command.JobSpec, unmatched []string) error {
	for _, except := range unmatched {
		hazard, advice := fmt.Sprintf("--except %q matches no key that could be read on either side", spec.From.Prefix+except), "check its spelling"
		if strings.Contains(except, ",") {
			advice = "repeat --except for each prefix"
		}
		if err := cliutil.Guard(cmd, "allow-unmatched", hazard, advice); err != nil {
			return err
		}
	}
	return nil
}

// pruneTally counts the results of a repair's preview for each target.
type pruneTally []struct {
	created, changed, deleted  uint64
	firstCreated, firstDeleted string
	// oldestCreated is the lowest revision that any created key has at the source.
	oldestCreated uint64
	// destroys is set if an existing key is replaced or deleted, and firstDestroyed is the first such key.
	destroys       bool
	firstDestroyed string
	// doubtful is the first change that rests on a partial or outdated mirror.
	doubtful *command.KeyResult
	// undelivered is the first change with the detail remotecopy.WouldDropUndelivered or remotecopy.WouldDropForeignCopy,
	// and moved is the first with remotecopy.WouldDeleteMoved.
	undelivered, moved *command.KeyResult
	// lostCopy is a change with remotecopy.WouldRevertCopy, or else with remotecopy.WouldDropEarlierCopy.
	lostCopy *command.KeyResult
}

func (p pruneTally) add(k command.KeyResult) {
	t := &p[k.Target]
	if t.doubtful == nil && (k.Is(command.ReasonWouldRevertOwner) || k.Is(command.ReasonWouldDeleteUncovered)) {
		t.doubtful = new(k)
	}
	if t.lostCopy == nil && k.Is(command.ReasonWouldDropEarlierCopy) || k.Is(command.ReasonWouldRevertCopy) {
		t.lostCopy = new(k)
	}
	if t.moved == nil && k.Is(command.ReasonWouldDeleteMoved) {
		t.moved = new(k)
	}
	if t.undelivered == nil && (k.Is(command.ReasonWouldDropUndelivered) || k.Is(command.ReasonWouldDropForeignCopy)) {
		t.undelivered = new(k)
	}
	if k.To != nil && k.Outcome == command.OutcomeDifferent && !t.destroys {
		t.destroys, t.firstDestroyed = true, k.Key
	}
	switch {
	case k.Outcome == command.OutcomeMissing:
	case k.From == nil:
		t.deleted, t.firstDeleted = t.deleted+1, cmp.Or(t.firstDeleted, k.Key)
	case k.To == nil:
		t.created, t.firstCreated = t.created+1, cmp.Or(t.firstCreated, k.Key)
		if t.created == 1 || k.From.Index < t.oldestCreated {
			t.oldestCreated = k.From.Index
		}
	default:
		t.changed++
	}
}

// sizes returns the number of previewed keys that the source and one target have. The argument equal is the
// sum of the equal keys of all targets.
func (p pruneTally) sizes(target int, equal uint64) (atSource, atTarget uint64) {
	atSource = equal
	for _, t := range p {
		atSource += t.created + t.changed
	}
	atSource /= uint64(len(p))
	return atSource, atSource - min(p[target].created, atSource) + p[target].deleted
}

// guardMostDeleted requires --force if the job deletes most keys of a target, as it does if the source is unrelated
// or incomplete, or has been moved there. The argument equal is as in sizes.
func (f *jobFlags) guardMostDeleted(cmd *cobra.Command, spec *command.JobSpec, tally pruneTally, equal uint64, preview func(*jobReport) error) error {
	if f.force || !spec.DeletesAbsent() && (spec.FirstRevision == 0 || spec.Mode == command.ModeMove) {
		return nil
	}
	whole, counted := tally, spec.Prunes()
	for i, t := range tally {
		if _, keys := whole.sizes(i, equal); !counted && 2*t.deleted > keys { // The keys that are not selected count too.
			all := previewOf(spec)
			all.Mode, all.Keys, all.FirstRevision = command.ModeRepair, nil, 0
			r := newJobReport(cmd, &f.conn, &all, false)
			whole = make(pruneTally, len(tally))
			r.out, r.heading, r.observe = bufio.NewWriter(io.Discard), "preview", whole.add
			if err := preview(r); err != nil && err != cliutil.ErrNo {
				return err
			}
			equal, counted = r.counts.Equal, true
		}
		switch atSource, keys := whole.sizes(i, equal); {
		case t.deleted == 0, atSource == 0 && spec.DeletesAbsent(): // The job has a stricter check for an empty source.
		case 2*t.deleted > keys, atSource == 0:
			hazard := fmt.Sprintf("this deletes %d of the %d keys at %v, such as %q", t.deleted, keys, spec.To[i], spec.To[i].Prefix+t.firstDeleted)
			if err := cliutil.Guard(cmd, "force", hazard, "check that the source is complete and both prefixes are right"); err != nil {
				return err
			}
		case spec.FirstRevision != 0 && !f.conn.JSON:
			fmt.Fprintf(cmd.ErrOrStderr(), "note: this range of revisions deletes %s at %v\n", units.Plural(t.deleted, "key"), spec.To[i])
		}
	}
	return nil
}

// fileGaps returns the gaps of the file that the task reads, if it is a repair.
func (d *directTask) fileGaps(to []remotecopy.Info) (gaps guard.SourceGaps) {
	if !d.Spec.DeletesAbsent() {
		return nil
	}
	// At the place where it was saved, a snapshot file also covers the keys that were not mirrored.
	if slices.ContainsFunc(to, func(i remotecopy.Info) bool {
		return i.Cluster != d.flags.file.Cluster || i.Scope.Prefix != d.source.Prefix
	}) {
		gaps = guard.MirrorGaps(d.mirrored, d.source.Prefix, "force")
	}
	e := &d.export
	if d.flags.file.Partial && !e.Truncated {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(string) bool { return true },
			Hazard:   "the file is a partial export, so the repair may delete keys that it never covered",
			Advice:   "use a complete export, or holdfast kv import, which deletes nothing", Flag: "force",
		})
	}
	if d.flags.file.Listing {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(string) bool { return true },
			Hazard:   "the file is the output of kv get or kv list, so the repair may delete keys that it omitted",
			Advice:   "use holdfast kv export", Flag: "force",
		})
	}
	for i, covered := range slices.Compact([]string{e.Recorded(d.flags.file.Record.Prefix), e.Shared}) {
		if covered != "" {
			gaps = append(gaps, &guard.SourceGap{
				Contains: func(key string) bool { return !strings.HasPrefix(key, covered) },
				Hazard:   fmt.Sprintf("%s has only keys that begin with %q, so the repair deletes all others", e.Path, e.Prefix+covered),
				Advice:   "limit the repair to that prefix", Flag: "allow-empty", Certain: i == 0,
			})
		}
	}
	parts := d.flags.file.Parts
	if parts == nil { // Of several appended exports without marks, only the last is recorded.
		parts = []string{d.flags.file.Prefix}
	}
	covers := func(key string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(e.Prefix+key, part) })
	}
	if !covers("") && (len(parts) > 1 || e.Unterminated && e.Recorded(d.flags.file.Record.Prefix) == "") {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(key string) bool { return !covers(key) },
			Hazard:   fmt.Sprintf("%s is only known to cover %s, but the repair deletes other keys", e.Path, cliutil.Some(parts, 5)),
			Advice:   "repair each exported prefix separately", Flag: "allow-empty", Certain: len(parts) > 1,
		})
	}
	if e.Unterminated && e.HasKeys {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(key string) bool { return key > e.Last },
			Hazard:   fmt.Sprintf("%s may be truncated: it ends at %q, so the repair deletes all later keys", e.Path, e.Prefix+e.Last),
			Advice:   "use an export with --format json, whose end can be verified", Flag: "force",
		})
	}
	return gaps
}
