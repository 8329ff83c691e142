package cli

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
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// fileOrigin names at least one protected key whose value is in a file. Directory is set for a pulled file.
type fileOrigin struct {
	origin
	keys []string
}

// protectedOrigins returns the origins with ACLs that are recorded for a file in any way: in its contents, in its
// attributes, or on a directory above it. The path is "" for a pipe.
func protectedOrigins(path string, contents []byte) (found []fileOrigin) {
	var recorded origin
	if path != "" {
		path, _ = filepath.Abs(path)
		path, _ = filepath.EvalSymlinks(path)
		recorded = originAt(path).orInherited(path)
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
		recorded = recorded.withRecords(bytes.NewReader(contents), len(exported))
	}
	for _, o := range documentOrigins(recorded, contents) {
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
		found = append(found, fileOrigin{o, keys})
	}
	note := keyNoteAt(path)
	// An editor may have dropped the note.
	for at, name := path, ""; note.Mode == "" && recorded.Revision == 0 && path != "" && at != filepath.Dir(at); at = filepath.Dir(at) {
		name = filepath.Join(filepath.Base(at), name)
		if o := directoryOrigin(filepath.Dir(at)); o.Revision != 0 {
			note = keyNote{Cluster: o.Cluster, Prefix: o.Prefix, Name: name, Mode: o.Mode}
			break
		}
	}
	if note.Mode.Enforces() {
		found = append(found, fileOrigin{origin{Cluster: note.Cluster, Mode: note.Mode, Prefix: note.Prefix, Directory: true}, []string{note.Prefix + note.Name}})
	}
	return found
}

// partMark joins a key and the name of a part of its value. The same prefix rules apply to the result as to the key.
const partMark = "#"

// checkUpload requires --allow-wider if more clients can read the targets, which are keys under prefix in the given
// cluster, than the keys of the origin. One of the two sides has a single key.
func (o fileOrigin) checkUpload(cmd *cobra.Command, c *client.Client, cluster, prefix string, targets ...string) error {
	if o.Cluster != cluster {
		if err := o.checkExposure(cmd, c); err != nil {
			return err
		}
	}
	check := func(from, to string, keys ...string) error {
		return o.checkReaders(cmd, c, cluster, from, to, func(context.Context) ([]string, error) { return keys, nil })
	}
	// The first pair has its exact names, which finds a rule for the single key. The others are checked together.
	if err := check(o.keys[0], targets[0], o.keys[0]); err != nil || len(o.keys)+len(targets) == 2 {
		return err
	}
	if len(targets) == 1 {
		return check(o.Prefix, targets[0]+partMark, o.keys[1:]...)
	}
	var parts []string
	for _, key := range targets[1:] {
		parts = append(parts, o.keys[0]+partMark+strings.TrimPrefix(key, prefix))
	}
	return check(o.keys[0]+partMark, prefix, parts...)
}

// checkValueOrigins calls checkUpload for a value that kv put stores.
func checkValueOrigins(cmd *cobra.Command, c *client.Client, key string, origins []fileOrigin) error {
	if len(origins) == 0 || cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	var meta client.Meta
	err := guard.Read(cmd, "the cluster's ID", func(ctx context.Context) (err error) {
		_, meta, err = c.Keys(ctx, key, "", client.Stale(), client.Limit(1))
		return err
	}, "allow-wider")
	for i := 0; err == nil && i < len(origins); i++ {
		err = origins[i].checkUpload(cmd, c, meta.ClusterID(), "", key)
	}
	return err
}

// checkFiles calls checkUpload for the origins of single files, unless check covers them.
func (o *planOrigin) checkFiles(cmd *cobra.Command, c *client.Client, source planSource) error {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	var written []string
	for _, change := range o.changes {
		if change.Action == keysync.Delete {
			continue
		}
		if written = append(written, change.Key); source.replaces {
			continue
		}
		name := o.nameOf(change.Key)
		for _, file := range protectedOrigins(filepath.Join(o.path, name), change.New.Value) {
			if file.Directory && file.Cluster == o.Cluster && file.keys[0] == o.Prefix+name {
				continue
			}
			if err := file.checkUpload(cmd, c, o.cluster, "", change.Key); err != nil {
				return err
			}
		}
	}
	for _, file := range protectedOrigins(pathOf(source.file), nil) {
		if file.Directory && written != nil {
			return file.checkUpload(cmd, c, o.cluster, o.target, written...)
		}
	}
	return nil
}
