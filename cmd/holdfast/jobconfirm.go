package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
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

// previewOf returns the comparison that lists the changes of a send, or of a mirror's first copy.
func previewOf(s *command.JobSpec) command.JobSpec {
	mode := cmp.Or(s.Mode, command.ModeKeep)
	if s.Kind == command.JobMirror {
		mode = command.ModeRepair
	}
	return command.JobSpec{
		Kind: command.JobCompare, Mode: mode, From: s.From, To: s.To, Except: s.Except,
		Keys: s.Keys, FirstRevision: s.FirstRevision, LastRevision: s.LastRevision, Rate: s.Rate,
	}
}

// confirm reports whether the job may run. For --dry-run, and before a destructive job at a terminal, it has preview list
// the changes first.
func (f *jobFlags) confirm(cmd *cobra.Command, spec *command.JobSpec, preview func(*jobReport) error) (proceed bool, err error) {
	action := destructiveAction(spec)
	if !f.dryRun && (action == "" || !mustConfirm(cmd, f.yes)) {
		return true, nil
	}
	comparison := previewOf(spec)
	r := newJobReport(cmd, &f.conn, &comparison, false)
	if r.heading = "preview"; !f.dryRun { // standard output is for the results of the job itself
		r.out, r.json = bufio.NewWriter(cmd.ErrOrStderr()), false
	}
	if err := preview(r); err != nil && err != errNo {
		return false, err
	}
	if f.dryRun {
		return false, nil
	}
	err = agree(cmd, false, action)
	return err == nil, err
}

// runComparison has the cluster run the report's comparison, prints it, and removes the job again.
func runComparison(c *client.Client, r *jobReport) error {
	ctx := r.cmd.Context()
	job, err := c.StartJob(ctx, *r.spec)
	if err != nil {
		return err
	}
	r.temporary = true
	err = r.follow(c, job.ID, nil)
	if err == errNo {
		err = nil
	}
	return cmp.Or(err, c.EndJob(context.WithoutCancel(ctx), job.ID, false))
}
