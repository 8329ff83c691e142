package jobscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkEmptyPrefix requires --all for a job that was given an empty prefix.
func checkEmptyPrefix(cmd *cobra.Command, s *command.JobSpec) error {
	if s.Kind == command.JobCompare || len(s.Keys) > 0 || cliutil.AllSet(cmd, "all") {
		return nil
	}
	flags := cmd.Flags()
	empty := func(name string) bool { return flags.Changed(name) && cliutil.IsEmptyFlag(flags.Lookup(name)) }
	whole := func(e command.Endpoint) bool { return e.Prefix == "" }
	givenEmpty := slices.Contains(flags.Args(), "") || empty("prefix") || empty("from-prefix")
	// An unset variable leaves no trace if it is unquoted or ends an address.
	deletes := (s.Mode == command.ModeMove && whole(s.From)) || (s.Prunes() && slices.ContainsFunc(s.To, whole))
	if deletes || (givenEmpty && (whole(s.From) || slices.ContainsFunc(s.To, whole))) {
		return cliutil.Doubt(cmd, problem.New("check for an unset shell variable, or confirm with --all", "the prefix is empty, which means the whole store"))
	}
	return nil
}

// checkExcepts has the cluster look for the excluded prefixes of a job, because the other stores may be
// reachable only from a node.
func checkExcepts(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) error {
	if len(spec.Except) == 0 || cliutil.AllSet(cmd, "allow-unmatched") {
		return nil
	}
	job, err := c.StartJob(cmd.Context(), remotecopy.PreviewOf(spec))
	if spec.Kind == command.JobMirror && spec.ID != "" && errors.Is(err, command.ErrMirrored) { // It may take the mirror over, and has no preview.
		return checkMalformed(cmd, spec, spec.Except)
	}
	if errors.Is(err, command.ErrInvalidJob) || errors.Is(err, command.ErrMirrored) {
		return nil // The job reports these, unless they concern only its preview.
	} else if err != nil {
		return err
	}
	return cmp.Or(c.EndJob(context.WithoutCancel(cmd.Context()), job.ID, false), checkUnmatched(cmd, spec, job.Unmatched))
}

// checkUnmatched examines the prefixes of spec.Except that match no key. Such a prefix may be a precaution, so the command
// continues unless it is malformed.
func checkUnmatched(cmd *cobra.Command, spec *command.JobSpec, unmatched []string) error {
	if len(unmatched) == 0 || cliutil.AllSet(cmd, "allow-unmatched") {
		return nil
	}
	if err := checkMalformed(cmd, spec, unmatched); err != nil {
		return err
	}
	cmd.PrintErrf("note: --except %q matches no key that could be read on either side\n", spec.From.Prefix+unmatched[0])
	return nil
}

// checkMalformed refuses an excluded prefix that is really a list, or that has a slash where keys have none.
func checkMalformed(cmd *cobra.Command, spec *command.JobSpec, excepts []string) error {
	for _, except := range excepts {
		prefix := spec.From.Prefix + except
		isPath := spec.From.System == "" && strings.HasPrefix(strings.TrimPrefix(prefix, "."), "/")
		if strings.ContainsAny(except, ", ") || strings.Contains(prefix, "//") || isPath {
			return cliutil.Doubt(cmd, problem.New("repeat --except for each prefix, write it as the keys begin, or confirm with --allow-unmatched",
				"--except %q matches no key that could be read on either side", prefix))
		}
	}
	return nil
}

// checkDetachedSource rejects a send from an empty prefix of this cluster, if the command will not see the job's result.
func checkDetachedSource(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) error {
	if !spec.From.Local() || spec.Kind != command.JobSend || spec.FirstRevision+spec.LastRevision != 0 || cliutil.AllSet(cmd, "allow-empty") {
		return nil
	}
	if n, _, err := c.Count(cmd.Context(), spec.From.Prefix, client.Consistent()); err == nil && n == 0 { // The job reports other failures.
		return cliutil.EmptySource(spec.From.Prefix)
	}
	return nil
}

// noteUnfinishedSource adds an effect to the plan of a send whose source in this cluster is a mirror that lacks keys.
func noteUnfinishedSource(cmd *cobra.Command, c *client.Client, spec *command.JobSpec, plan *command.Plan) {
	if !spec.From.Local() || spec.Kind != command.JobSend || len(spec.Keys) > 0 { // A mirror gets the keys later, and a list reports them.
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	if _, meta, _ := c.Count(ctx, spec.From.Prefix, client.Stale()); meta.UnfinishedMirror {
		plan.Add(command.Effect{
			Kind:    command.EffectOverwrite,
			Summary: fmt.Sprintf("the copy may be partial, because a mirror has not copied all keys under %q; see holdfast copy mirrors", spec.From.Prefix),
		})
	}
}
