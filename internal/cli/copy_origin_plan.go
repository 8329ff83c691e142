package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// planOrigin is the origin of the files behind some or all of the keys that kv sync or kv load writes.
type planOrigin struct {
	origin
	path string
	// folder is the part of a pulled directory that the command reads, and target is the prefix to which that goes.
	folder, target string
	cluster, root  string // of the target
	changes        []keysync.Change
}

// place identifies the target in origin.Pruned.
func (o *planOrigin) place() string {
	return o.cluster + "/" + strings.TrimLeft(o.root, "/") + o.target
}

// returns reports whether the keys go back to where they came from.
func (o *planOrigin) returns() bool {
	return o.Cluster == o.cluster && o.Prefix+o.folder == o.target && (o.root == "" || o.root == o.Root)
}

// planOrigins groups the changes of a plan by the rendered file, or the nearest pulled directory, that they come from.
func planOrigins(source planSource, cluster, prefix string, plan *keysync.Plan) (origins []*planOrigin) {
	if source.replaces {
		return []*planOrigin{{origin: originOf(source.file), path: source.name, target: prefix, cluster: cluster, changes: plan.Changes}}
	}
	found := map[string]*planOrigin{}
	var nearest func(dir, folder, target string) *planOrigin
	nearest = func(dir, folder, target string) *planOrigin {
		if found[dir] != nil {
			return found[dir]
		}
		switch o, parent, base := originAt(dir), filepath.Dir(dir), filepath.Base(dir)+"/"; {
		case o.Revision != 0 || parent == dir:
			found[dir] = &planOrigin{origin: o, path: dir, folder: folder, target: target, cluster: cluster}
			origins = append(origins, found[dir])
		case target == prefix:
			found[dir] = nearest(parent, base+folder, target)
		default:
			found[dir] = nearest(parent, "", strings.TrimSuffix(target, base))
		}
		return found[dir]
	}
	root, _ := filepath.Abs(source.name)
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

// sourceKeys is a keyLister for the names that the written keys had at their origin.
func (o *planOrigin) sourceKeys(context.Context) (keys []string, _ error) {
	for _, change := range o.changes {
		if change.Action != keysync.Delete {
			keys = append(keys, o.Prefix+o.folder+strings.TrimPrefix(change.Key, o.target))
		}
	}
	return keys, nil
}

// check guards the changes that disclose keys, or destroy a state that the files never held.
func (o *planOrigin) check(cmd *cobra.Command, c *client.Client) (err error) {
	if o.root, err = o.currentRoot(cmd, c, "force"); err != nil || o.Revision == 0 || len(o.changes) == 0 {
		return err
	}
	rerooted := o.rerootedAt(o.path, o.root, o.Prefix+o.folder, o.target) != "" && !slices.Contains(o.Pruned, o.place())
	if o.Cluster != o.cluster {
		if err := o.checkExposure(cmd, c); err != nil {
			return err
		}
	}
	if !o.returns() && o.Mode.Enforces() {
		if err := o.checkReaders(cmd, c, o.cluster, o.Prefix+o.folder, o.target, o.sourceKeys); err != nil {
			return err
		}
	}
	// Only history shows a deletion. If it is unavailable, the key is created again, which destroys nothing.
	earlier := sync.OnceValue(func() map[string]command.Record {
		records, _, _ := c.List(cmd.Context(), o.target, client.AtRevision(o.Revision, lookupTimeout))
		return recordsByKey(records)
	})
	for _, change := range o.changes {
		omitted, deletes := o.omits(o.folder+strings.TrimPrefix(change.Key, o.target)), change.Action == keysync.Delete
		var reason string
		switch {
		case deletes && o.Partial:
			reason = "comes from a command that could not read all keys, or lacks too many to record"
		case rerooted && change.Action != keysync.Create:
			return cliutil.Guard(cmd, "force", fmt.Sprintf("this command %ss %q under %q, but %s comes from a token with the root prefix %q", change.Action, change.Key, o.root, o.subject(o.path), o.Root), "check the token")
		case !o.returns():
			if deletes && allSet(cmd, "prune") && (omitted || !slices.Contains(o.Pruned, o.place())) {
				reason = fmt.Sprintf("comes from %q in cluster %s", cmp.Or(o.Prefix, "/"), command.ShortID(o.Cluster))
			}
		case change.Action == keysync.Create:
			if !omitted && earlier()[change.Key].Key != "" {
				reason = "is older than the deletion of that key"
			}
		case omitted || change.Old.ModifyRevision > o.Revision:
			reason = "never held the current value of that key"
		}
		if reason != "" {
			return cliutil.Guard(cmd, "force", fmt.Sprintf("this command %ss %q, but %s %s", change.Action, change.Key, o.subject(o.path), reason), "fetch all current keys, and repeat your edits")
		}
	}
	return nil
}

// warnOfNewerKey warns if the newest key with the given action was written after the source, which has no origin, was
// last modified. It never refuses, because that is also how an unchanged Git checkout removes a stray key.
func warnOfNewerKey(cmd *cobra.Command, c *client.Client, source planSource, prefix string, changes []keysync.Change, action keysync.Action) {
	var newest command.Record
	for _, change := range changes {
		if change.Action == action && change.Old.ModifyRevision > newest.ModifyRevision {
			newest = change.Old
		}
	}
	info, err := source.file.Stat()
	if !source.replaces {
		info, err = os.Stat(filepath.Join(source.name, strings.TrimPrefix(newest.Key, prefix)))
	}
	// Deleting a file modifies the nearest directory that is left.
	for dir := strings.TrimPrefix(newest.Key, prefix); err != nil && !source.replaces && dir != path.Dir(dir); {
		dir = path.Dir(dir)
		info, err = os.Stat(filepath.Join(source.name, dir))
	}
	if err != nil || newest.Key == "" {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), adviceTimeout)
	defer cancel()
	if last, _, _ := c.History(ctx, newest.Key, client.Span{Limit: 1}); len(last) > 0 && last[0].Time.Sub(info.ModTime()) > fileTimeResolution {
		cliutil.Warner(cmd)(fmt.Sprintf("this command %ss %q, which was written after %s was last modified", action, newest.Key, source.name))
	}
}

// advance updates the record after a plan has been applied in whole or in part, so that the next plan does
// not take these writes for those of another client. The argument pruned is set if --prune has succeeded.
func (o *planOrigin) advance(ctx context.Context, c *client.Client, source planSource, pruned bool) {
	if o.Revision == 0 {
		return
	}
	next := o.origin
	if o.returns() {
		// The plan's own listing lacks the keys that other clients have written in the meantime.
		stored, meta, err := c.List(ctx, o.Prefix, client.Consistent())
		if err != nil {
			return
		}
		next.Revision, next.Omitted = meta.Index, nil
		if root, _ := filepath.Abs(source.name); root == o.path {
			next.Filter.Hidden = o.Filter.Hidden || source.filter.Hidden
			next.Filter.Exclude = slices.DeleteFunc(slices.Clone(o.Filter.Exclude), func(p string) bool { return !slices.Contains(source.filter.Exclude, p) })
		}
		next.Partial = o.Partial && (!pruned || len(stored) != len(source.records))
		files := recordsByKey(source.records)
		for _, r := range stored {
			name := strings.TrimPrefix(r.Key, o.Prefix)
			if file, ok := files[r.Key]; (!ok || !bytes.Equal(file.Value, r.Value)) && (o.omits(name) || r.ModifyRevision > o.Revision) {
				next.omit(name)
			}
		}
	} else if pruned && !slices.Contains(o.Pruned, o.place()) {
		next.Pruned = append(next.Pruned, o.place())
	}
	if source.file != nil {
		next.writeTo(source.file)
	} else {
		next.writeAt(o.path)
	}
}

func recordsByKey(records []command.Record) map[string]command.Record {
	byKey := make(map[string]command.Record, len(records))
	for _, r := range records {
		byKey[r.Key] = r
	}
	return byKey
}
