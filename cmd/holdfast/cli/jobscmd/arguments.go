package jobscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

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
	if givenEmpty || (deletes && cliutil.Strict()) {
		return objectTo(cmd, problem.New("check for an unset shell variable, or confirm with --all", "the prefix is empty, which means the whole store"))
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
	if spec.Kind == command.JobMirror && spec.ID != "" && errors.Is(err, command.ErrMirrored) { // It may take the mirror over.
		return objectTo(cmd, problem.New("check its spelling, and confirm with --allow-unmatched",
			"cannot check whether --except matches any key, because the target is already a mirror"))
	}
	if errors.Is(err, command.ErrInvalidJob) || errors.Is(err, command.ErrMirrored) {
		return nil // The job reports these, unless they concern only its preview.
	} else if err != nil {
		return err
	}
	return cmp.Or(c.EndJob(context.WithoutCancel(cmd.Context()), job.ID, false), checkUnmatched(cmd, spec, job.Unmatched))
}

// checkUnmatched requires --allow-unmatched for the given prefixes of spec.Except, because a misspelled one copies secrets.
func checkUnmatched(cmd *cobra.Command, spec *command.JobSpec, unmatched []string) error {
	if len(unmatched) == 0 || cliutil.AllSet(cmd, "allow-unmatched") {
		return nil
	}
	return objectTo(cmd, problem.New("check its spelling, repeat --except for each prefix, or confirm with --allow-unmatched",
		"--except %q matches no key that could be read on either side", spec.From.Prefix+unmatched[0]))
}

// objectTo is like cliutil.WarnOrRefuse, but lets a dry run continue, and stops a person, for whom a warning would come too late.
func objectTo(cmd *cobra.Command, mistake error) error {
	switch {
	case cliutil.AllSet(cmd, "dry-run"):
		cliutil.Warner(cmd)(mistake.Error())
		return nil
	case cliutil.Attended(cmd):
		return mistake
	}
	return cliutil.WarnOrRefuse(cmd.ErrOrStderr(), mistake)
}

// warnOfEmptySource reports a prefix without keys.
func warnOfEmptySource(cmd *cobra.Command, prefix string) {
	if prefix != "" {
		cliutil.Warner(cmd)(fmt.Sprintf("found no key that begins with %q; check the prefix", prefix))
	}
}

// warnOfUnfinishedSource warns if a prefix of this cluster belongs to a mirror that lacks keys.
func warnOfUnfinishedSource(cmd *cobra.Command, c *client.Client, prefix string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	if _, meta, _ := c.Count(ctx, prefix, client.Stale()); meta.UnfinishedMirror {
		cliutil.Warner(cmd)(fmt.Sprintf("the copy may be partial, because a mirror has not copied all keys under %q; see holdfast copy mirrors", prefix))
	}
}
