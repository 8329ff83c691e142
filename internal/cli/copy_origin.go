package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// origin describes where copied keys come from. A field is zero if it is unknown. All commands that
// copy keys between clusters share its checks, and copyMatrix in the tests lists which ones apply.
type origin struct {
	Cluster  string
	Mode     command.ACLMode
	Prefix   string
	Revision uint64 `json:",omitzero"`
	// Newest is the highest revision of any key in the output. It takes the place of Revision in a comment or
	// an origin file, which must not change with writes to other prefixes.
	Newest uint64 `json:",omitzero"`
	// Check is a checksum of the document that a comment was written for, so that kv render renews the comment of
	// an edited file. It is short, because it outlasts a secret that is removed from the file.
	Check uint16 `json:",omitzero"`
	// Earlier holds the values that Revision had before the last few runs of kv sync or kv load, newest first.
	Earlier []uint64 `json:",omitzero"`
	// Root is the root prefix of the token, to which Prefix is relative. It is "/" if the token has none.
	Root string `json:",omitzero"`
	// Site is the site that {site} stood for in the token, if any.
	Site string `json:",omitzero"`
	// Partial is set if the source lacks some of the keys under Prefix, and their names are unknown.
	Partial bool `json:",omitzero"`
	// Filter and Omitted describe the keys that the source is known to lack as of Revision. Omitted holds
	// checksums of their names, because an attribute has little room. Filter applies only if Directory is set.
	Directory bool          `json:",omitzero"`
	Filter    keydir.Filter `json:",omitzero"`
	Omitted   []uint32      `json:",omitzero"`
	// Pruned lists the other places that have been made equal to the source, and so may be pruned again.
	Pruned []string `json:",omitzero"`
	// Stored lists the other places that the source has been written to, and so may be updated again.
	Stored []string `json:",omitzero"`
	// Keys is the number of keys in a rendered file.
	Keys int `json:",omitzero"`
	// Digest is the contentDigest of an export, or of a rendered file when it was last written or loaded.
	Digest string `json:",omitzero"`
	// Inherited is set if the record was found under the file's name, and so may describe an earlier file.
	Inherited bool `json:"-"`
	// Listing is set for the JSON output of kv get or kv list. Unlike an export, it may omit keys without saying so.
	Listing bool `json:",omitzero"`
	// Parts holds the prefix of each export in a file, which may be a concatenation. They all begin with Prefix.
	Parts []string `json:"-"`
	// Mixed is set if the parts do not share one cluster and root, which then count as unknown.
	Mixed bool `json:"-"`
}

// maxOmitted keeps a record within the 4 KiB that ext4 has for all attributes of a file.
const maxOmitted = 200

// omits reports whether the source is known to lack the key whose name follows Prefix.
func (o origin) omits(name string) bool {
	return o.Directory && o.Filter.Skips(name) || slices.Contains(o.Omitted, crc32.ChecksumIEEE([]byte(name)))
}

// omit records that the source lacks the key whose name follows Prefix.
func (o *origin) omit(name string) {
	switch {
	case o.omits(name):
	case len(o.Omitted) < maxOmitted:
		o.Omitted = append(o.Omitted, crc32.ChecksumIEEE([]byte(name)))
	default:
		o.Partial = true
	}
}

const exposureHelp = "confirm copying protected keys to a place where more clients can read them"

// addOriginFlags adds the flags that confirm the hazards of an origin.
func addOriginFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("allow-wider", false, exposureHelp)
	if name := cmd.Name(); name != "mirror" && name != "export" { // These read no files.
		addAllowForeign(cmd)
	}
}

// foreignTo describes the hazard if the target belongs to another cluster, and otherwise returns "".
func (o origin) foreignTo(target, cluster string) string {
	from, to := command.ShortID(o.Cluster), command.ShortID(cluster)
	if from == "" || to == "" || from == to {
		return ""
	}
	return fmt.Sprintf("the data is from cluster %s, but %s belongs to cluster %s", from, target, to)
}

// unknownAt describes the hazard of an export that names no single cluster.
func (o origin) unknownAt(target string) string {
	if o.Mixed {
		return "the input joins exports that may be of several clusters or root prefixes, so it may not be meant for " + target
	}
	return "the input does not record its origin, so it may not be meant for " + target
}

// rerootedAt describes the hazard if a token with another root takes the origin's prefix from for its own
// prefix to, and the two name different keys. Otherwise it returns "".
func (o origin) rerootedAt(name, root, from, to string) string {
	if o.Root == "" || root == "" || o.Root == root || strings.TrimLeft(o.Root+from, "/") == strings.TrimLeft(root+to, "/") {
		return ""
	}
	return fmt.Sprintf("%s comes from a token with the root prefix %q, but this command works under %q", o.subject(name), o.Root, root)
}

// guardRerooted requires --allow-wider for a result of rerootedAt, because the clients of the other root can read even keys
// that replace nothing. The flag named by accepted, which allows replacing keys in that root, confirms this too.
func guardRerooted(cmd *cobra.Command, hazard, accepted string) error {
	if hazard == "" || cliutil.AllSet(cmd, accepted) {
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", hazard+", where other clients may read the keys", "check the token")
}

// subject returns the words by which a message refers to the named file.
func (o origin) subject(name string) string {
	if o.Inherited {
		return name + " (or the file that it replaced)"
	}
	return name
}

// currentRoot returns the root of c's token, if the origin has one to compare it with. The flag skips a failed read.
func (o origin) currentRoot(cmd *cobra.Command, c *client.Client, flag string) (string, error) {
	if o.Root == "" {
		return "", nil
	}
	root, err := guard.TokenRoot(cmd.Context(), c)
	return root, guard.FailedRead(cmd, "the token's root prefix", err, flag)
}

// checkReplacedRoot guards replacing the origin's files at path with the keys under prefix in another root.
// Like sourceMode, it tolerates a failed read.
func (o origin) checkReplacedRoot(cmd *cobra.Command, c *client.Client, path, prefix string) error {
	if o.Root == "" {
		return nil
	}
	root, _ := guard.TokenRoot(cmd.Context(), c)
	if hazard := o.rerootedAt("the previous "+path, root, o.Prefix, prefix); hazard != "" {
		return cliutil.Guard(cmd, "force", hazard, "check the token, or move the previous output away")
	}
	return nil
}

// exposedAt describes the hazard if the target has a weaker ACL mode, and otherwise returns "".
func (o origin) exposedAt(target string, mode command.ACLMode) string {
	if !mode.Valid() || o.Mode.Compare(mode) <= 0 {
		return ""
	}
	return fmt.Sprintf("the source has stricter ACLs than %s, where the copied keys need no token", target)
}

// guardExposure requires --allow-wider for a result of exposedAt.
func guardExposure(cmd *cobra.Command, hazard string) error {
	if hazard == "" {
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "enforce ACLs at the target first")
}

// guardForeign requires --allow-foreign for a result of foreignTo, unless the key that the copy destroys is "".
func guardForeign(cmd *cobra.Command, hazard, key string) error {
	if hazard == "" || key == "" {
		return nil
	}
	return cliutil.Guard(cmd, "allow-foreign", fmt.Sprintf("%s, where it replaces or deletes keys such as %q", hazard, key), foreignAdvice)
}

// checkExposure requires --allow-wider if c's cluster has a weaker ACL mode than the origin.
func (o origin) checkExposure(cmd *cobra.Command, c *client.Client) error {
	if !o.Mode.Enforces() {
		return nil
	}
	mode, _, err := c.ACLMode(cmd.Context()) // earlier versions have no mode
	if err := guard.FailedRead(cmd, "the cluster's ACL mode", err, "allow-wider"); err != nil {
		return err
	}
	if secret, _ := c.Secret(cmd.Context()); !mode.Valid() && secret == "" && (err == nil || guard.IsUnreadable(err)) {
		mode = command.ACLAllow // as in jobExposure
	}
	return guardExposure(cmd, o.exposedAt("this cluster", mode))
}

// checkReaders requires --allow-wider if a rule in c's cluster, which has the given ID, lets more clients read the copied keys.
func (o origin) checkReaders(cmd *cobra.Command, c *client.Client, cluster, from, to string, list guard.KeyLister) error {
	remote := o.Cluster != cluster && o.Mode == command.ACLDeny
	if remote {
		if err := guard.CheckPublished(cmd, c, from, to, list, false); err != nil {
			return err
		}
	}
	if from == to {
		return nil
	}
	if err := guard.CheckDenyRules(cmd, c, from, to, list, o.Mode.Enforces() && !remote); err != nil {
		return err
	}
	return guard.Renaming{From: from, To: to, List: list, External: o.Cluster == "" || o.Cluster != cluster}.CheckReplication(cmd, c)
}

// jobExposure is like exposedAt for the stores of a job, whose modes are as in command.Job.ACLModes.
// Consul, etcd and older clusters report no mode, so their credentials stand in for it.
func jobExposure(spec *command.JobSpec, modes []command.ACLMode) string {
	if spec.Kind == command.JobCompare || len(modes) != 1+len(spec.To) {
		return ""
	}
	source := origin{Mode: modes[0]}
	if !source.Mode.Valid() && spec.From.Credentials.Token != "" {
		source.Mode = command.ACLAllow
	}
	for i, e := range spec.To {
		mode := modes[1+i]
		if !mode.Valid() && !e.Local() && e.Credentials == (command.Credentials{}) {
			mode = command.ACLAllow
		}
		if hazard := source.exposedAt(e.String(), mode); hazard != "" {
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

// fileSource is the origin of a file that a directTask sends, with the hazard that foreignTo has found for each target.
type fileSource struct {
	origin
	foreign []string
}

// checkOrigin checks the ACL modes of the task's stores, and prepares fileSource.guard.
func (d *directTask) checkOrigin(from transfer.Info, to []transfer.Info) error {
	file := &d.flags.file
	file.foreign = make([]string, len(to))
	for i, e := range d.Spec.To {
		file.foreign[i] = file.foreignTo(e.String(), to[i].Cluster)
		if file.Cluster == "" && d.export.HasKeys {
			file.foreign[i] = file.unknownAt(e.String())
		} else if to[i].Cluster == file.Cluster {
			root := cmp.Or(strings.TrimSuffix(to[i].Scope.Prefix, e.Prefix), "/")
			file.foreign[i] = file.rerootedAt("the file", root, d.source.Prefix, e.Prefix)
			if d.Spec.Kind != command.JobCompare {
				if err := guardRerooted(d.report.cmd, file.foreign[i], "allow-foreign"); err != nil {
					return err
				}
			}
		}
	}
	from.Cluster, from.ACLMode = cmp.Or(from.Cluster, file.Cluster), from.ACLMode.AtLeast(file.Mode)
	return guardExposure(d.report.cmd, jobExposure(&d.Spec, transfer.ACLModes(from, to...)))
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
			if err := guardForeign(cmd, hazard, prefix+t.firstDestroyed); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkExportOrigin requires --force to replace an export of another cluster or root, or a complete export with a partial one.
func checkExportOrigin(cmd *cobra.Command, c *client.Client, path string, next origin) error {
	if !fileHasKeys(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var hazard string
	switch previous := exportOrigin(f); {
	case next.Partial && !previous.Partial:
		hazard = fmt.Sprintf("this export omits some keys, but the previous %s is not marked as partial", path)
	case previous.Cluster == next.Cluster:
		return previous.checkReplacedRoot(cmd, c, path, next.Prefix)
	case previous.Cluster == "":
		hazard = fmt.Sprintf("the previous %s does not record its origin, so it may be an export of another cluster", path)
	case next.Cluster == "":
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, and this node is too old to name its cluster", path, previous.Cluster)
	default:
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, but this is cluster %s", path, previous.Cluster, next.Cluster)
	}
	return cliutil.Guard(cmd, "force", hazard, "check the address, the token and the file name")
}
