package cli

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
)

// localized returns spec with "here" in place of the addresses of this cluster. clusters is command.Job.Clusters, or nil.
func (f *jobFlags) localized(spec command.JobSpec, clusters []string) *command.JobSpec {
	isHere := func(e command.Endpoint) bool { return e.Local() || shareAddress(e.Addresses, f.conn.Addresses) }
	fromHere := isHere(spec.From)
	spec.To = slices.Clone(spec.To)
	for i, to := range spec.To {
		same := len(clusters) > 0 && clusters[0] != "" && clusters[0] == clusters[1+i]
		if fromHere && isHere(to) || same && (fromHere || isHere(to)) {
			spec.From, spec.To[i] = command.Endpoint{Prefix: spec.From.Prefix}, command.Endpoint{Prefix: to.Prefix}
		}
	}
	return &spec
}

// shareAddress reports whether two lists have a host and port in common.
func shareAddress(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return path.Base(x) == path.Base(y) })
	})
}

// renamedTargets returns the targets at which a job gives other names to keys of this cluster, or of a file.
func renamedTargets(spec *command.JobSpec) []command.Endpoint {
	return slices.DeleteFunc(slices.Clone(spec.To), func(to command.Endpoint) bool {
		return spec.Kind == command.JobCompare || !spec.From.Local() || !to.Local() || to.Prefix == spec.From.Prefix
	})
}

// checkJobDenyRules calls guard.CheckDenyRules and CheckReplication for those keys of list that a job selects.
func checkJobDenyRules(cmd *cobra.Command, c *client.Client, spec *command.JobSpec, list guard.KeyLister, protected bool) error {
	scope, named := command.Scope{Prefix: spec.From.Prefix, Except: spec.Except}, slices.Sorted(slices.Values(spec.Keys))
	selects := func(key string) bool {
		_, isNamed := slices.BinarySearch(named, strings.TrimPrefix(key, scope.Prefix))
		return scope.Contains(key) && (len(named) == 0 || isNamed)
	}
	for _, to := range renamedTargets(spec) {
		r := guard.Renaming{From: scope.Prefix, To: to.Prefix, Moves: spec.Mode == command.ModeMove, External: !protected}
		var future []string
		if spec.Kind == command.JobMirror {
			var err error
			if future, err = r.FutureKeys(cmd, c); err != nil {
				return err
			}
		}
		r.List = func(ctx context.Context) ([]string, error) {
			keys, err := list(ctx)
			return slices.DeleteFunc(append(keys, future...), func(key string) bool { return !selects(key) }), err
		}
		if err := guard.CheckDenyRules(cmd, c, r.From, r.To, r.List, protected); err != nil {
			return err
		}
		if err := r.CheckReplication(cmd, c); err != nil {
			return err
		}
	}
	return nil
}

// guard.CheckDenyRules is like checkJobDenyRules for a task that runs in this process.
func (d *directTask) checkDenyRules(clusters []string) error {
	spec, list := d.Spec, d.fileKeys
	spec.From = d.source
	if spec = *d.flags.localized(spec, clusters); len(renamedTargets(&spec)) == 0 {
		return nil
	}
	c, err := d.flags.conn.Open()
	if err != nil {
		return err
	}
	if list == nil {
		list = guard.CopiedKeys(c, spec.From.Prefix, true)
	}
	if err = checkJobDenyRules(d.report.cmd, c, &spec, list, d.fileKeys == nil || d.flags.file.Mode.Enforces()); guard.CannotConnect(err) {
		return nil // The task has connected with the TLS flags of its target, which c lacks.
	}
	return err
}
