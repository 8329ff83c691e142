package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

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

// checkJobExposure has a node read the ACL modes and requirements of a job's stores, if they could stop the command.
// Unless it returns true, the caller warns once the job has started. clusters is command.Job.Clusters, or nil.
func checkJobExposure(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) (settled bool, clusters []string, err error) {
	remote := func(e command.Endpoint) bool { return !e.Local() }
	if cliutil.AllSet(cmd, "allow-wider") && spec.Mode != command.ModeMove && !replaysDeletes(spec) || !remote(spec.From) && !slices.ContainsFunc(spec.To, remote) {
		return true, nil, nil
	}
	if !cliutil.MustConfirm(cmd, false) && !cliutil.AllSet(cmd, "dry-run") && !replaysDeletes(spec) {
		return false, nil, nil
	}
	preview := previewOf(spec)
	job, err := c.StartJob(cmd.Context(), preview)
	if predatesPreviews(err, &preview) {
		return true, nil, origin.GuardExposure(cmd, jobExposure(spec, modesOfJob(cmd, c, spec, nil)))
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
	return true, job.Clusters, origin.GuardExposure(cmd, jobExposure(spec, modesOfJob(cmd, c, spec, job.ACLModes)))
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
func (d *directTask) checkOrigin(from transfer.Info, to []transfer.Info) error {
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
	return origin.GuardExposure(d.report.cmd, jobExposure(&d.Spec, transfer.ACLModes(from, to...)))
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

// checkExportOrigin requires --force to replace an export of another cluster or root, or a complete export with a partial one.
func checkExportOrigin(cmd *cobra.Command, c *client.Client, path string, next origin.Record) error {
	if !keyfile.HasKeys(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var hazard string
	switch previous := origin.OfExport(f); {
	case next.Partial && !previous.Partial:
		hazard = fmt.Sprintf("this export omits some keys, but the previous %s is not marked as partial", path)
	case previous.Cluster == next.Cluster:
		return previous.CheckReplacedRoot(cmd, c, path, next.Prefix)
	case previous.Cluster == "":
		hazard = fmt.Sprintf("the previous %s does not record its origin, so it may be an export of another cluster", path)
	case next.Cluster == "":
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, and this node is too old to name its cluster", path, previous.Cluster)
	default:
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, but this is cluster %s", path, previous.Cluster, next.Cluster)
	}
	return cliutil.Guard(cmd, "force", hazard, "check the address, the token and the file name")
}
