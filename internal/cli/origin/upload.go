package origin

import (
	"bytes"
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
)

// File names at least one protected key whose value is in a file. Directory is set for a pulled file.
type File struct {
	Record
	Names []string
}

// Protected returns the origins with ACLs that are recorded for a file in any way: in its contents, in its
// attributes, or on a directory above it. The path is "" for a pipe.
func Protected(path string, contents []byte) (found []File) {
	var recorded Record
	if path != "" {
		path, _ = filepath.Abs(path)
		path, _ = filepath.EvalSymlinks(path)
		recorded = At(path)
	}
	var exported []string
	if recorded.Listing || bytes.Contains(contents, []byte(`"key"`)) && bytes.Contains(contents, []byte(`"flags"`)) {
		for p, err := range kvexport.ParsePairs(bytes.NewReader(contents)) {
			if err != nil {
				break
			}
			exported = append(exported, p.Key)
		}
	}
	if exported != nil {
		recorded = recorded.WithRecords(bytes.NewReader(contents), len(exported))
	}
	for _, o := range OfDocument(path, contents) {
		if !o.Mode.Enforces() {
			continue
		}
		keys := exported
		if keys == nil {
			records, _ := document.Parse(cmp.Or(document.FormatOf(path), document.YAML), contents, o.Prefix)
			for _, r := range records {
				keys = append(keys, r.Key)
			}
		}
		if keys == nil {
			keys = []string{o.Prefix + "*"}
		}
		found = append(found, File{o, keys})
	}
	note := KeyNoteAt(path)
	// An editor may have dropped the note.
	for at, name := path, ""; note.Mode == "" && recorded.Revision == 0 && path != "" && at != filepath.Dir(at); at = filepath.Dir(at) {
		name = filepath.Join(filepath.Base(at), name)
		if o := OfDirectory(filepath.Dir(at)); o.Revision != 0 {
			note = KeyNote{Cluster: o.Cluster, Prefix: o.Prefix, Name: name, Mode: o.Mode}
			break
		}
	}
	if note.Mode.Enforces() {
		found = append(found, File{Record{Cluster: note.Cluster, Mode: note.Mode, Prefix: note.Prefix, Directory: true}, []string{note.Prefix + note.Name}})
	}
	return found
}

// partMark joins a key and the name of a part of its value. The same prefix rules apply to the result as to the key.
const partMark = "#"

// CheckUpload requires --allow-wider if more clients can read the targets, which are keys under prefix in the given
// cluster, than the keys of the origin. One of the two sides has a single key.
func (o File) CheckUpload(cmd *cobra.Command, c *client.Client, cluster, prefix string, targets ...string) error {
	if o.Cluster != cluster {
		if err := o.CheckExposure(cmd, c); err != nil {
			return err
		}
	}
	check := func(from, to string, keys ...string) error {
		return o.CheckReaders(cmd, c, cluster, from, to, func(context.Context) ([]string, error) { return keys, nil })
	}
	// The first pair has its exact names, which finds a rule for the single key. The others are checked together.
	if err := check(o.Names[0], targets[0], o.Names[0]); err != nil || len(o.Names)+len(targets) == 2 {
		return err
	}
	if len(targets) == 1 {
		return check(o.Prefix, targets[0]+partMark, o.Names[1:]...)
	}
	var parts []string
	for _, key := range targets[1:] {
		parts = append(parts, o.Names[0]+partMark+strings.TrimPrefix(key, prefix))
	}
	return check(o.Names[0]+partMark, prefix, parts...)
}

// CheckValue calls CheckUpload for a value that kv put stores.
func CheckValue(cmd *cobra.Command, c *client.Client, key string, origins []File) error {
	if len(origins) == 0 || cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	var meta client.Meta
	err := guard.Read(cmd, "the cluster's ID", func(ctx context.Context) (err error) {
		_, meta, err = c.Keys(ctx, key, "", client.Stale(), client.Limit(1))
		return err
	}, "allow-wider")
	for i := 0; err == nil && i < len(origins); i++ {
		err = origins[i].CheckUpload(cmd, c, meta.ClusterID(), "", key)
	}
	return err
}
