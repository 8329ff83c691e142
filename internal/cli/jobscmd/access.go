package jobscmd

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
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

// jobExposure is like ExposedAt for the stores of a job, whose modes are as in command.Job.ACLModes.
// Consul, etcd and older clusters report no mode, so their credentials stand in for it.
func jobExposure(spec *command.JobSpec, modes []command.ACLMode) string {
	if spec.Kind == command.JobCompare || len(modes) != 1+len(spec.To) {
		return ""
	}
	source := origin.Record{Mode: modes[0]}
	if !source.Mode.Valid() && spec.From.Credentials.Token != "" {
		source.Mode = command.ACLAllow
	}
	for i, e := range spec.To {
		mode := modes[1+i]
		if !mode.Valid() && !e.Local() && e.Credentials == (command.Credentials{}) {
			mode = command.ACLAllow
		}
		if hazard := source.ExposedAt(e.String(), mode); hazard != "" {
			return hazard
		}
	}
	return ""
}

// exposureAdvice is the remedy for a result of jobExposure.
const exposureAdvice = "enforce ACLs at the target, or confirm with --allow-wider"

// hasEarlierName reports whether cmd was called by a superseded name, such as "send" for "copy send".
func hasEarlierName(cmd *cobra.Command) bool {
	return cmd.CommandPath() != cmd.Root().Name()+" "+cliutil.CurrentName(cmd)
}

// guardExposure requires --allow-wider for a result of jobExposure. Under an earlier name, which
// existing scripts use, a command may continue with a warning outside strict mode.
func guardExposure(cmd *cobra.Command, hazard string) error {
	if hazard == "" || hasEarlierName(cmd) || cliutil.AllSet(cmd, "allow-wider") || cliutil.AllSet(cmd, "dry-run") {
		return origin.GuardExposure(cmd, hazard)
	}
	return problem.New(exposureAdvice, "%s", hazard)
}

// checkJobExposure has a node read the ACL modes and requirements of a job's stores, if they could stop the command.
// Unless it returns true, the caller warns once the job has started. clusters is command.Job.Clusters, or nil.
func checkJobExposure(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) (settled bool, clusters []string, err error) {
	remote := func(e command.Endpoint) bool { return !e.Local() }
	if cliutil.AllSet(cmd, "allow-wider") && spec.Mode != command.ModeMove && !replaysDeletes(spec) || !remote(spec.From) && !slices.ContainsFunc(spec.To, remote) {
		return true, nil, nil
	}
	if hasEarlierName(cmd) && !cliutil.MustConfirm(cmd, false) && !cliutil.AllSet(cmd, "dry-run") && !replaysDeletes(spec) {
		return false, nil, nil
	}
	preview := previewOf(spec)
	job, err := c.StartJob(cmd.Context(), preview)
	if predatesPreviews(err, &preview) {
		return true, nil, guardExposure(cmd, jobExposure(spec, modesOfJob(cmd, c, spec, nil)))
	} else if errors.Is(err, command.ErrMirrored) {
		return false, nil, nil // A mirrored target already has the keys or rejects the job.
	} else if err != nil {
		return false, nil, err
	}
	if err := c.EndJob(context.WithoutCancel(cmd.Context()), job.ID, false); err != nil {
		return false, nil, err
	}
	if err := guard.CheckUnjournaled(cmd, job.Unjournaled...); err != nil {
		return false, nil, err
	}
	return true, job.Clusters, guardExposure(cmd, jobExposure(spec, modesOfJob(cmd, c, spec, job.ACLModes)))
}

// modesOfJob returns the reported modes. If the node is too old to report any, it finds out only whether that node checks tokens.
func modesOfJob(cmd *cobra.Command, c *client.Client, spec *command.JobSpec, reported []command.ACLMode) []command.ACLMode {
	if len(reported) > 0 {
		return reported
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	local := command.ACLDeny
	if _, _, err := c.Token(ctx, "self", client.Stale()); guard.HasNoACLs(err) {
		local = command.ACLOff
	}
	modes := make([]command.ACLMode, 1+len(spec.To))
	for i, e := range append([]command.Endpoint{spec.From}, spec.To...) {
		if e.Local() {
			modes[i] = local
		}
	}
	return modes
}

// fileSource is the origin of a file that a directTask sends, with the hazard that ForeignTo has found for each target.
type fileSource struct {
	origin.Record
	foreign []string
}

// checkOrigin checks the ACL modes of the task's stores, and prepares fileSource.guard.
func (d *directTask) checkOrigin(from remotecopy.Info, to []remotecopy.Info) error {
	file := &d.flags.file
	file.foreign = make([]string, len(to))
	for i, e := range d.Spec.To {
		file.foreign[i] = file.ForeignTo(e.String(), to[i].Cluster)
		if file.Cluster == "" && d.export.HasKeys {
			file.foreign[i] = file.UnknownAt(e.String())
		} else if to[i].Cluster == file.Cluster {
			root := cmp.Or(strings.TrimSuffix(to[i].Scope.Prefix, e.Prefix), "/")
			file.foreign[i] = file.RerootedAt("the file", root, d.source.Prefix, e.Prefix)
			if d.Spec.Kind != command.JobCompare {
				if err := origin.GuardRerooted(d.report.cmd, file.foreign[i], "allow-foreign"); err != nil {
					return err
				}
			}
		}
	}
	from.Cluster, from.ACLMode = cmp.Or(from.Cluster, file.Cluster), from.ACLMode.AtLeast(file.Mode)
	return guardExposure(d.report.cmd, jobExposure(&d.Spec, remotecopy.ACLModes(from, to...)))
}

// needsPreview reports whether guard could object even though --force is set.
func (s *fileSource) needsPreview(cmd *cobra.Command) bool {
	return strings.Join(s.foreign, "") != "" && !cliutil.AllSet(cmd, "allow-foreign")
}

// guard checks the keys that a preview has found to be replaced or deleted.
func (s *fileSource) guard(cmd *cobra.Command, spec *command.JobSpec, tally pruneTally) error {
	for i, hazard := range s.foreign {
		t, prefix := &tally[i], spec.To[i].Prefix
		if t.destroys {
			if err := origin.GuardForeign(cmd, hazard, prefix+t.firstDestroyed); err != nil {
				return err
			}
		}
	}
	return nil
}
