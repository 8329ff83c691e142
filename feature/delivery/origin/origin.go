// Package origin records the cluster, prefix and revision that a file was written from.
package origin

import (
	"hash/crc32"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
)

// Record describes where copied keys come from. A field is zero if it is unknown.
type Record struct {
	Cluster  string
	Mode     command.ACLMode
	Prefix   string
	Revision uint64 `json:",omitzero"`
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
	// Document is set for the output of kv render.
	Document bool `json:",omitzero"`
	// EmptyLayers holds the positions of the prefixes that gave no keys to a file that was rendered from several.
	EmptyLayers []int `json:",omitzero"`
	// Listing is set for the JSON output of kv get or kv list. Unlike an export, it may omit keys without saying so.
	Listing bool `json:",omitzero"`
	// Parts holds the prefix of each export in a file, which may be a concatenation. They all begin with Prefix.
	Parts []string `json:"-"`
}

// Source returns the origin in the form that a server examines.
func (o Record) Source() *command.BulkSource {
	return &command.BulkSource{Cluster: o.Cluster, ACLMode: o.Mode, Root: o.Root, Prefix: o.Prefix, Revision: o.Revision, Partial: o.Partial}
}

// maxOmitted keeps a record within the 4 KiB that ext4 has for all attributes of a file.
const maxOmitted = 200

// Omits reports whether the source is known to lack the key whose name follows Prefix.
func (o Record) Omits(name string) bool {
	return (o.Directory && o.Filter.Skips(name)) || slices.Contains(o.Omitted, crc32.ChecksumIEEE([]byte(name)))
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
