// Package origin records the cluster, prefix and revision that a file was written from, and checks that
// record before the file is stored in a cluster or replaced.
package origin

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
)

// Record describes where copied keys come from. A field is zero if it is unknown. All commands that
// copy keys between clusters share its checks, and copyMatrix in the tests lists which ones apply.
type Record struct {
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
	// EmptyLayers holds the positions of the prefixes that gave no keys to a file that was rendered from several.
	EmptyLayers []int `json:",omitzero"`
	// Digest is the ContentDigest of an export, or of a rendered file when it was last written or loaded.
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

// Source returns the origin in the form that a server examines.
func (o Record) Source() *command.BulkSource {
	return &command.BulkSource{Cluster: o.Cluster, ACLMode: o.Mode, Root: o.Root, Prefix: o.Prefix, Revision: max(o.Revision, o.Newest), Partial: o.Partial}
}

// maxOmitted keeps a record within the 4 KiB that ext4 has for all attributes of a file.
const maxOmitted = 200

// Omits reports whether the source is known to lack the key whose name follows Prefix.
func (o Record) Omits(name string) bool {
	return o.Directory && o.Filter.Skips(name) || slices.Contains(o.Omitted, crc32.ChecksumIEEE([]byte(name)))
}

// Omit records that the source lacks the key whose name follows Prefix.
func (o *Record) Omit(name string) {
	switch {
	case o.Omits(name):
	case len(o.Omitted) < maxOmitted:
		o.Omitted = append(o.Omitted, crc32.ChecksumIEEE([]byte(name)))
	default:
		o.Partial = true
	}
}

// ExposureHelp is the help text of --allow-wider.
const ExposureHelp = "confirm copying protected keys to a place where more clients can read them"

// AddFlags adds the flags that confirm the hazards of an origin.
func AddFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("allow-wider", false, ExposureHelp)
	if name := cmd.Name(); name != "mirror" && name != "to" && name != "export" { // "copy mirror" and "migrate to" read no files.
		AddAllowForeign(cmd)
	}
}

// ForeignTo describes the hazard if the target belongs to another cluster, and otherwise returns "".
func (o Record) ForeignTo(target, cluster string) string {
	from, to := command.ShortID(o.Cluster), command.ShortID(cluster)
	if from == "" || to == "" || from == to {
		return ""
	}
	return fmt.Sprintf("the data is from cluster %s, but %s belongs to cluster %s", from, target, to)
}

// UnknownAt describes the hazard of an export that names no single cluster.
func (o Record) UnknownAt(target string) string {
	if o.Mixed {
		return "the input joins exports that may be of several clusters or root prefixes, so it may not be meant for " + target
	}
	return "the input does not record its origin, so it may not be meant for " + target
}

// RerootedAt describes the hazard if a token with another root takes the origin's prefix from for its own
// prefix to, and the two name different keys. Otherwise it returns "".
func (o Record) RerootedAt(name, root, from, to string) string {
	if o.Root == "" || root == "" || o.Root == root || strings.TrimLeft(o.Root+from, "/") == strings.TrimLeft(root+to, "/") {
		return ""
	}
	return fmt.Sprintf("%s comes from a token with the root prefix %q, but this command works under %q", o.Subject(name), o.Root, root)
}

// GuardRerooted requires --allow-wider for a result of RerootedAt, because the clients of the other root can read even keys
// that replace nothing. The flag named by accepted, which allows replacing keys in that root, confirms this too.
func GuardRerooted(cmd *cobra.Command, hazard, accepted string) error {
	if hazard == "" || cliutil.AllSet(cmd, accepted) {
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", hazard+", where other clients may read the keys", "check the token")
}

// Subject returns the words by which a message refers to the named file.
func (o Record) Subject(name string) string {
	if o.Inherited {
		return name + " (or the file that it replaced)"
	}
	return name
}

// CurrentRoot returns the root of c's token, if the origin has one to compare it with. The flag skips a failed read.
func (o Record) CurrentRoot(cmd *cobra.Command, c *client.Client, flag string) (string, error) {
	if o.Root == "" {
		return "", nil
	}
	root, err := guard.TokenRoot(cmd.Context(), c)
	return root, guard.FailedRead(cmd, "the token's root prefix", err, flag)
}

// CheckReplacedRoot guards replacing the origin's files at path with the keys under prefix in another root.
// Like SourceMode, it tolerates a failed read.
func (o Record) CheckReplacedRoot(cmd *cobra.Command, c *client.Client, path, prefix string) error {
	if o.Root == "" {
		return nil
	}
	root, _ := guard.TokenRoot(cmd.Context(), c)
	if hazard := o.RerootedAt("the previous "+path, root, o.Prefix, prefix); hazard != "" {
		return cliutil.Guard(cmd, "force", hazard, "check the token, or move the previous output away")
	}
	return nil
}

// ExposedAt describes the hazard if the target has a weaker ACL mode, and otherwise returns "".
func (o Record) ExposedAt(target string, mode command.ACLMode) string {
	if !mode.Valid() || o.Mode.Compare(mode) <= 0 {
		return ""
	}
	return fmt.Sprintf("the source has stricter ACLs than %s, where the copied keys need no token", target)
}

// GuardExposure requires --allow-wider for a result of ExposedAt.
func GuardExposure(cmd *cobra.Command, hazard string) error {
	if hazard == "" {
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", hazard, "enforce ACLs at the target first")
}

// GuardForeign requires --allow-foreign for a result of ForeignTo, unless the key that the copy destroys is "".
func GuardForeign(cmd *cobra.Command, hazard, key string) error {
	if hazard == "" || key == "" {
		return nil
	}
	return cliutil.Guard(cmd, "allow-foreign", fmt.Sprintf("%s, where it replaces or deletes keys such as %q", hazard, key), ForeignAdvice)
}

// CheckExposure requires --allow-wider if c's cluster has a weaker ACL mode than the origin.
func (o Record) CheckExposure(cmd *cobra.Command, c *client.Client) error {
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
	return GuardExposure(cmd, o.ExposedAt("this cluster", mode))
}

// CheckReaders requires --allow-wider if a rule in c's cluster, which has the given ID, lets more clients read the copied keys.
func (o Record) CheckReaders(cmd *cobra.Command, c *client.Client, cluster, from, to string, list guard.KeyLister) error {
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

// AddAllowForeign adds the flag that confirms a source for which ForeignSource reports a hazard.
func AddAllowForeign(cmd *cobra.Command) {
	cmd.Flags().Bool("allow-foreign", false, "confirm that the data comes from another cluster")
}

// ForeignAdvice is the remedy if a source comes from another cluster.
const ForeignAdvice = "check the address and the source"

// ForeignSource checks whether data comes from a cluster other than the one that c is connected to. The argument
// source is the full or short ID of the data's cluster. If both IDs are known and differ, hazard is a message that
// names them. The result HasKeys reports whether the connected cluster has keys under prefix.
func ForeignSource(ctx context.Context, c *client.Client, source, prefix string) (hazard string, hasKeys bool, err error) {
	if source == "" {
		return "", false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, guard.QuickPlanTime)
	defer cancel()
	keys, meta, err := c.Keys(ctx, prefix, "", client.Stale(), client.Limit(1))
	return Record{Cluster: source}.ForeignTo(meta.Address, meta.ClusterID()), len(keys) > 0 || meta.Filtered, err
}
