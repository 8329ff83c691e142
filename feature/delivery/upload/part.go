package upload

import (
	"bytes"
	"context"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// part holds the changes whose files have the same origin.
type part struct {
	origin.Record
	path string
	// folder is the part of a pulled directory that the command reads, and target is the prefix to which that goes.
	folder, target string
	cluster, root  string // of the target
	changes        []keysync.Change
}

// returns reports whether the keys go back to where they came from.
func (o *part) returns() bool {
	return o.Cluster == o.cluster && o.Prefix+o.folder == o.target && (o.root == "" || o.root == o.Root)
}

// nameOf returns the name that follows Prefix at the origin, for a key of the target.
func (o *part) nameOf(key string) string { return o.folder + strings.TrimPrefix(key, o.target) }

// splitByOrigin groups the changes of a plan by the rendered file, or the nearest pulled directory, that they come from.
func splitByOrigin(source Source, cluster, prefix string, plan *keysync.Plan) (origins []*part) {
	if source.IsDocument() {
		return []*part{{Record: source.origin, path: source.Name, target: prefix, cluster: cluster, changes: plan.Changes}}
	}
	found := map[string]*part{}
	var nearest func(dir, folder, target string) *part
	nearest = func(dir, folder, target string) *part {
		if found[dir] != nil {
			return found[dir]
		}
		switch o, parent, base := origin.At(dir), filepath.Dir(dir), filepath.Base(dir)+"/"; {
		case o.Revision != 0 || parent == dir:
			found[dir] = &part{Record: o, path: dir, folder: folder, target: target, cluster: cluster}
			origins = append(origins, found[dir])
		case target == prefix:
			found[dir] = nearest(parent, base+folder, target)
		default:
			found[dir] = nearest(parent, "", strings.TrimSuffix(target, base))
		}
		return found[dir]
	}
	root, _ := filepath.Abs(source.Name)
	nearest(root, "", prefix)
	for _, c := range plan.Changes {
		dir, _ := path.Split(strings.TrimPrefix(c.Key, prefix))
		if !fs.ValidPath(dir + "file") {
			dir = ""
		}
		o := nearest(filepath.Join(root, dir), "", prefix+dir)
		o.changes = append(o.changes, c)
	}
	return origins
}

// pastReader returns a key as of a revision. The record is zero if the key did not exist, or if known is false.
type pastReader func(revision uint64, key string) (r command.Record, known bool)

// corrects reports whether a key has been rolled back to a state that the files held, and has since been edited in them.
// Without such an edit, the change would only repeat the write that was rolled back.
func (o *part) corrects(change keysync.Change, past pastReader) bool {
	same := func(a, b command.Record) bool {
		if min(a.Flags, b.Flags) == 0 && max(a.Flags, b.Flags) == document.QuotedFlags { // Both are strings.
			a.Flags = b.Flags
		}
		return (a.Key == "") == (b.Key == "") && a.Content().Equal(b.Content())
	}
	last, known := past(o.Revision, change.Key)
	switch {
	case !known || same(last, change.New):
		return false
	case same(last, change.Old):
		return last.Key != ""
	}
	return slices.ContainsFunc(o.Earlier, func(revision uint64) bool {
		held, known := past(revision, change.Key)
		return known && same(held, change.Old)
	})
}

// maxEarlier is the number of runs of kv sync or kv load whose rollback corrects recognizes.
const maxEarlier = 4

// noteStored returns the origin after the plan has been applied to it, and marks the files as free of local edits.
func (o *part) noteStored() origin.Record {
	next := o.Record
	if slices.ContainsFunc(o.changes, func(c keysync.Change) bool { return o.Omits(o.nameOf(c.Key)) }) {
		next.Earlier = nil // The files never held the earlier states of that key.
	} else if len(o.changes) > 0 {
		next.Earlier = append([]uint64{o.Revision}, o.Earlier[:min(len(o.Earlier), maxEarlier-1)]...)
	}
	for _, change := range o.changes {
		o.NoteKey(o.path, change.New)
	}
	return next
}

// advance updates the record after a plan has been applied, so that the next plan does
// not take these writes for those of another client. The argument pruned is set if --prune has succeeded.
func (o *part) advance(ctx context.Context, c *client.Client, source Source, pruned bool) {
	// The plan's own listing lacks the keys that other clients have written in the meantime.
	stored, meta, err := c.List(ctx, o.Prefix, client.Consistent())
	if err != nil {
		return
	}
	next := o.noteStored()
	next.Revision, next.Omitted = meta.Index, nil
	if root, _ := filepath.Abs(source.Name); root == o.path {
		next.Filter.Hidden = o.Filter.Hidden || source.Filter.Hidden
		next.Filter.Exclude = slices.DeleteFunc(slices.Clone(o.Filter.Exclude), func(p string) bool { return !slices.Contains(source.Filter.Exclude, p) })
	}
	next.Partial = o.Partial && (!pruned || len(stored) != len(source.Records))
	files := recordsByKey(source.Records)
	for _, r := range stored {
		name := strings.TrimPrefix(r.Key, o.Prefix)
		if file, ok := files[r.Key]; (!ok || !bytes.Equal(file.Value, r.Value)) && (o.Omits(name) || r.ModifyRevision > o.Revision) {
			next.Omit(name)
		}
	}
	if source.file != nil {
		next.WriteTo(source.file)
	} else if !source.IsDocument() {
		next.WriteAt(o.path)
	}
}

func recordsByKey(records []command.Record) map[string]command.Record {
	byKey := make(map[string]command.Record, len(records))
	for _, r := range records {
		byKey[r.Key] = r
	}
	return byKey
}
