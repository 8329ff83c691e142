package jobscmd

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// jobReport prints the progress of a job as one line per key, followed by a summary. With --json,
// each line is an object.
type jobReport struct {
	cmd  *cobra.Command
	out  *bufio.Writer
	json bool
	// quiet omits the keys that succeeded without remark. silent omits all keys.
	quiet, silent bool
	spec          *command.JobSpec
	sides         [2]string
	heading       string // label of the summary line
	// temporary is set if the command removes the job before it exits.
	temporary bool
	// only, if set, selects the keys that are listed.
	only func(command.KeyResult) bool
	// observe, if set, gets each result, even if it is not listed.
	observe func(command.KeyResult)
	// listed is the number of keys printed so far. counts holds the totals from the summary.
	listed   int
	counts   command.JobCounts
	sessions sessionKeys
}

func newJobReport(cmd *cobra.Command, conn *cliutil.Conn, spec *command.JobSpec, quiet bool) *jobReport {
	return &jobReport{cmd: cmd, out: bufio.NewWriter(cmd.OutOrStdout()), json: conn.JSON, quiet: quiet, spec: spec, sides: [2]string{"source", "target"}}
}

// notice prints a message that is not a result to standard error. It prints nothing with --json.
func (r *jobReport) notice(format string, args ...any) {
	_ = r.out.Flush()
	if !r.json {
		r.cmd.PrintErrln(cliutil.Printable(fmt.Sprintf(format, args...)))
	}
}

func (r *jobReport) result(k command.KeyResult) error {
	r.sessions.add(r.spec.From.Prefix, k)
	if r.observe != nil {
		r.observe(k)
	}
	muted := r.silent || (r.quiet && k.Plain())
	if muted || (r.only != nil && !r.only(k)) {
		return nil
	}
	r.listed++
	targetKey := r.targetKey(k)
	k.Key = r.spec.From.Prefix + k.Key
	if r.json {
		return json.NewEncoder(r.out).Encode(struct {
			command.KeyResult
			TargetKey string `json:",omitempty"`
		}{k, targetKey})
	}
	outcome := string(k.Outcome)
	if k.Outcome == command.OutcomeRefused {
		outcome = "rejected" // as in the summary
	}
	line := fmt.Sprintf("%-9s %s", outcome, cmp.Or(targetKey, k.Key))
	if len(r.spec.To) > 1 && k.Outcome != command.OutcomeMoved && !k.Is(command.ReasonWouldMove) {
		line += "  at " + r.spec.To[k.Target].String()
	}
	if k.Detail != "" {
		line += "  " + k.Detail
	}
	if k.From != nil || k.To != nil {
		line += fmt.Sprintf("  (%s: %s; %s: %s)", r.sides[0], versionText(k.From), r.sides[1], versionText(k.To))
	}
	_, err := fmt.Fprintln(r.out, cliutil.Printable(line))
	return err
}

// targetKey returns the name that a key has at the target, if that is another name and the job may
// overwrite or delete the key there. Otherwise it returns "".
func (r *jobReport) targetKey(k command.KeyResult) string {
	s := r.spec
	destroys := s.Replace || s.Mode == command.ModeRepair || s.Mode == command.ModeOverwrite || k.Outcome == command.OutcomeDeleted
	if !destroys || k.Outcome == command.OutcomeMissing || k.Target >= len(s.To) || s.To[k.Target].Prefix == s.From.Prefix {
		return ""
	}
	return s.To[k.Target].Prefix + k.Key
}

func versionText(v *command.KeyVersion) string {
	if v == nil {
		return "absent"
	}
	text := units.Bytes(v.Size)
	if v.Flags != 0 {
		text += fmt.Sprint(", flags ", v.Flags)
	}
	if v.TTL != "" {
		text += ", TTL " + v.TTL
	}
	if v.Index != 0 {
		text += fmt.Sprint(", index ", v.Index)
	}
	if !v.Time.IsZero() {
		text += ", " + v.Time.Local().Format(time.DateTime)
	}
	return text
}

func countsText(c command.JobCounts) string {
	var parts []string
	for _, count := range []struct {
		n    uint64
		what string
	}{
		{c.Sent, "sent (" + units.Bytes(c.Bytes) + ")"}, {c.Deleted, "deleted"}, {c.Moved, "moved"}, {c.Equal, "equal"},
		{c.Different, "different"}, {c.Conflicts, "in conflict"}, {c.Refused, "rejected"}, {c.Missing, "missing"}, {c.Skipped, "skipped"},
	} {
		if count.n > 0 {
			parts = append(parts, units.Count(count.n)+" "+count.what)
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "no keys")
}

func lagText(l *command.MirrorLag) string {
	switch {
	case l == nil:
		return ""
	case l.Changes == 0:
		return "none"
	case l.Changes < 0:
		return "up to " + display.Seconds(l.Seconds)
	}
	return units.Plural(uint64(l.Changes), "change") + ", " + display.Seconds(l.Seconds)
}

// summary prints the state and totals of a job. It returns cliutil.ErrNo if any keys are left
// unsettled, such as differences and conflicts.
func (r *jobReport) summary(job command.Job) error {
	r.counts = job.Counts
	if r.json {
		_ = json.NewEncoder(r.out).Encode(job) // Flush reports the error
	} else {
		for _, note := range job.Notes {
			_, _ = fmt.Fprintln(r.out, cliutil.Printable(note))
		}
		_, _ = fmt.Fprintf(r.out, "%s: %s; %s, %s transferred\n",
			cmp.Or(r.heading, string(job.State)), countsText(job.Counts), display.Seconds(job.Seconds), units.Bytes(job.Counts.WireBytes))
	}
	err := r.out.Flush()
	if r.spec.Kind != command.JobCompare && !r.spec.AllowPermanent {
		r.sessions.warn(r.cmd, r.spec.Kind)
	}
	foundNoKeys := job.State == command.JobDone && job.Counts == command.JobCounts{WireBytes: job.Counts.WireBytes}
	switch {
	case err != nil:
		return err
	case job.State == command.JobFailed && r.temporary:
		return problem.New("fix the cause, and run the command again", "%s", job.Problem)
	case job.State == command.JobFailed:
		return problem.New("retry with holdfast copy jobs resume "+job.ID+", or delete the job with holdfast copy jobs end "+job.ID, "%s", job.Problem)
	case job.Counts.Unsettled() > 0:
		return cliutil.ErrNo
	case foundNoKeys && r.spec.FirstRevision == 0 && r.refusesEmptySource():
		return cliutil.EmptySource(r.spec.From.Prefix)
	}
	return nil
}

// refusesEmptySource reports whether the job is the work of this command, which has not accepted a source without keys.
func (r *jobReport) refusesEmptySource() bool {
	mirrors := r.spec.Kind == command.JobMirror || r.spec.Reason == remotecopy.PreviewOfMirror // The keys may follow later.
	isResult := r.heading == "" || cliutil.AllSet(r.cmd, "dry-run")
	return isResult && !mirrors && r.cmd.Flags().Lookup("allow-empty") != nil && !cliutil.AllSet(r.cmd, "allow-empty")
}

// follow prints a job's results until the job finishes. If the callback until is not nil, follow
// also stops when the callback returns true.
func (r *jobReport) follow(c *client.Client, id string, until func(command.Job) bool) error {
	var problem, run string
	f := client.Follow{
		Missed: func(why error) {
			r.notice("not all keys are listed: %v", why)
		},
		Until: func(job command.Job) bool {
			_ = r.out.Flush()
			if job.State == command.JobPaused {
				job.Problem = "continue with holdfast copy jobs resume " + id
			}
			if job.Problem != problem && job.Problem != "" && !job.State.Over() {
				r.notice("%s: %s", job.State, job.Problem)
			}
			if run != "" && job.Run != "" && job.Run != run {
				r.notice("%s has taken over the job; keys that were already sent count as equal", job.Node)
			}
			problem, run = job.Problem, cmp.Or(job.Run, run)
			return until != nil && until(job)
		},
	}
	if !r.silent {
		f.Result = r.result
	}
	job, err := c.FollowJob(r.cmd.Context(), id, f)
	if r.cmd.Context().Err() != nil && !r.temporary {
		r.notice("the job is still running: watch it with holdfast copy jobs follow %[1]s, or stop it with holdfast copy jobs end %[1]s", id)
	}
	if err != nil {
		return cmp.Or(r.out.Flush(), err)
	}
	return r.summary(job)
}
