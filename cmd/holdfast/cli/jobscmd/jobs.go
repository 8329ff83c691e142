package jobscmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
)

// newJobsCommand returns the command "holdfast copy jobs".
func newJobsCommand() *cobra.Command {
	cmd := newJobsList()
	cmd.Use, cmd.Short = "jobs", "Manage send, mirror and migration jobs"
	cmd.Example = "  holdfast copy jobs"
	return cliutil.Group(cmd,
		newJobsList(), newJobsResume(), newJobsEnd(),
		jobCommand("show", "Show a job and the keys that need attention", showJob),
		jobCommand("follow", "Print a job's progress until it finishes", func(j *namedJob) error {
			return j.report(false).follow(j.c, j.ID, nil)
		}),
		jobCommand("pause", "Pause a job", func(j *namedJob) error {
			return j.printState(j.c.PauseJob(j.cmd.Context(), j.ID))
		}),
		newJobsSwitch(),
	)
}

func newJobsList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all jobs",
		Example: `  holdfast copy jobs list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		jobs, err := c.Jobs(cmd.Context())
		if err != nil {
			return err
		}
		return display.WideTable(cmd, conn, jobs, jobRows(jobs...), 0)
	})
}

func jobRows(jobs ...command.Job) [][]string {
	rows := [][]string{{"ID", "KIND", "FROM", "TO", "STATE", "NODE", "LAG", "KEYS", "PROBLEM"}}
	for _, j := range jobs {
		var to []string
		for _, e := range j.To {
			to = append(to, e.String())
		}
		rows = append(rows, []string{
			j.ID, string(j.Kind), j.From.String(), strings.Join(to, " "), string(j.State), j.Node, lagText(j.Lag), countsText(j.Counts), j.Problem,
		})
	}
	return rows
}

// namedJob is the job that a subcommand of jobs operates on.
type namedJob struct {
	command.Job
	cmd  *cobra.Command
	conn cliutil.Conn
	c    *client.Client
}

func jobCommand(name, short string, do func(*namedJob) error) *cobra.Command {
	j := &namedJob{}
	j.cmd = &cobra.Command{
		Use:     name + " ID",
		Short:   short,
		Example: "  holdfast copy jobs " + name + " from-consul",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if args[0] == "" || strings.Contains(args[0], "/") {
				return command.ErrJobNotFound.With("%q", args[0])
			}
			if j.c, err = j.conn.Open(); err == nil {
				j.Job, err = j.c.Job(cmd.Context(), args[0])
			}
			if err != nil {
				return err
			}
			return do(j)
		},
	}
	j.conn.Add(j.cmd)
	return j.cmd
}

func (j *namedJob) report(quiet bool) *jobReport {
	return newJobReport(j.cmd, &j.conn, &j.JobSpec, quiet)
}

func (j *namedJob) printState(now command.Job, err error) error {
	if err != nil {
		return err
	}
	return j.conn.Line(j.cmd, now, "%s is %s", now.ID, now.State)
}

func showJob(j *namedJob) error {
	if !j.conn.JSON {
		if err := display.WideTable(j.cmd, &j.conn, nil, jobRows(j.Job), 0); err != nil {
			return err
		}
		for _, except := range j.Except {
			j.cmd.PrintErrf("note: the job leaves out %q\n", j.From.Prefix+except)
		}
	}
	return j.report(true).follow(j.c, j.ID, func(command.Job) bool { return true })
}

func newJobsSwitch() *cobra.Command {
	cmd := jobCommand("switch", "Finish a mirror once in sync, and make its target writable", switchJob)
	review.AddFlags(cmd)
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	return cmd
}

func switchJob(j *namedJob) error {
	if err := review.Run(j.cmd, "", func(ctx context.Context) error {
		_, err := j.c.SwitchJob(ctx, j.ID)
		return err
	}); err != nil {
		return err
	}
	r := j.report(true)
	r.notice("waiting for writes to the source to stop and for both sides to be equal")
	err := r.follow(j.c, j.ID, nil)
	if err == nil {
		r.notice("both sides are equal, and %v is now writable", j.To[0])
	}
	return err
}

func newJobsResume() *cobra.Command {
	var (
		side    sideFlags
		ownerCA string
	)
	cmd := jobCommand("resume", "Resume a paused or failed job", func(j *namedJob) (err error) {
		if err := side.rejectUnused(j.cmd, append([]command.Endpoint{j.From}, j.To...)...); err != nil {
			return err
		}
		stores := max(1, len(side.token), len(side.tokenFile), len(side.certificate), len(side.key), len(side.ca), len(side.serverName))
		renewed := make([]command.JobRenewal, stores)
		for i := range renewed {
			var e command.Endpoint
			if err := side.fill(&e, i, len(renewed)); err != nil {
				return err
			}
			renewed[i] = command.JobRenewal{Credentials: e.Credentials, CA: e.CA, ServerName: e.ServerName}
		}
		if ownerCA != "" {
			if renewed[0].OwnerCA, err = textOfFile(ownerCA); err != nil {
				return err
			}
		}
		return j.printState(j.c.RenewJob(j.cmd.Context(), j.ID, renewed...))
	})
	cmd.Long = `Resume a paused or failed job, which then runs with your token. You can also
give it new credentials or CA certificates for the other store.`
	side.add(cmd, "remote")
	cmd.Flags().StringVar(&ownerCA, "owner-ca-file", "", "`file` with the source's new CA certificates, for a mirror that forwards writes")
	return cmd
}

func newJobsEnd() *cobra.Command {
	var force, yes bool
	cmd := jobCommand("end", "Stop and delete a job", func(j *namedJob) error {
		active := j.Kind == command.JobMirror && j.State != command.JobDone
		if active && !force {
			unfinished := j.State != command.JobFollowing && (j.Lag == nil || j.Lag.Revision == 0) // A paused job reports no lag.
			warnOfRelease(j.cmd, j.To[0].Prefix, j.SourceGuarantees, unfinished || j.Problem != "")
		}
		var action string
		if active && cliutil.MustConfirm(j.cmd, yes) {
			effect := "make %v writable in its current state"
			if force {
				effect = "leave %v read-only"
			}
			action = cliutil.Printable(fmt.Sprintf("end mirror %s and "+effect, j.ID, j.To[0]))
		}
		if err := review.Run(j.cmd, action, func(ctx context.Context) error { return j.end(ctx, active && !force, force) }); err != nil {
			return err
		}
		return j.conn.Line(j.cmd, struct{ OK bool }{true}, "deleted job %s", j.ID)
	})
	cmd.Long = `Stop and delete a job. The target of a mirror becomes writable in its current
state, even if it is behind. To wait until it is in sync, use "holdfast copy jobs
switch" instead.`
	review.AddFlags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "end a mirror without contacting its target, which stays read-only")
	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	return cmd
}

// end deletes the job. releases is true if that makes the target of a mirror writable.
func (j *namedJob) end(ctx context.Context, releases, force bool) error {
	err := j.c.EndJob(ctx, j.ID, force)
	if err == nil && releases && j.To[0].System == "" {
		noteReleasedLocks(j.cmd, j.LockPause, cmp.Or(j.Lag, &command.MirrorLag{}).Revision)
	}
	return err
}
