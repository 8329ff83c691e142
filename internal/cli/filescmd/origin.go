package filescmd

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

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// planOrigin is the origin of the files behind some or all of the keys that kv sync or kv load writes.
type planOrigin struct {
	origin.Record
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

// isNewPrefix reports whether the keys go to another prefix of their cluster for the first time.
func (o *planOrigin) isNewPrefix() bool {
	from := o.Cluster + "/" + strings.TrimLeft(o.Root, "/") + o.Prefix + o.folder
	return o.Cluster == o.cluster && !slices.Contains(slices.Concat(o.Stored, o.Pruned, []string{from}), o.place())
}

// planOrigins groups the changes of a plan by the rendered file, or the nearest pulled directory, that they come from.
func planOrigins(source planSource, cluster, prefix string, plan *keysync.Plan) (origins []*planOrigin) {
	if source.replaces {
		for _, o := range source.origins {
			if len(source.origins) == 1 && o.Cluster == cluster && o.Prefix == prefix {
				o.Revision = cmp.Or(o.Revision, o.Newest)
			}
			origins = append(origins, &planOrigin{Record: o, path: source.name, target: prefix, cluster: cluster, changes: plan.Changes})
		}
		return origins
	}
	found := map[string]*planOrigin{}
	var nearest func(dir, folder, target string) *planOrigin
	nearest = func(dir, folder, target string) *planOrigin {
		if found[dir] != nil {
			return found[dir]
		}
		switch o, parent, base := origin.OfDirectory(dir), filepath.Dir(dir), filepath.Base(dir)+"/"; {
		case o.Revision != 0 || parent == dir:
			found[dir] = &planOrigin{Record: o, path: dir, folder: folder, target: target, cluster: cluster}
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

// sourceKeys is a guard.KeyLister for the names that the written keys had at their origin.
func (o *planOrigin) sourceKeys(context.Context) (keys []string, _ error) {
	for _, change := range o.changes {
		if change.Action != keysync.Delete {
			keys = append(keys, o.Prefix+o.nameOf(change.Key))
		}
	}
	return keys, nil
}

// check guards the changes that disclose keys, or destroy a state that the files never held.
func (o *planOrigin) check(cmd *cobra.Command, c *client.Client) (err error) {
	if o.root, err = o.CurrentRoot(cmd, c, "force"); err != nil || o.Revision == 0 && o.Cluster == "" || len(o.changes) == 0 {
		return err
	}
	if o.Cluster != o.cluster {
		if err := o.CheckExposure(cmd, c); err != nil {
			return err
		}
	}
	if !o.returns() && o.Mode.Enforces() {
		if err := o.CheckReaders(cmd, c, o.cluster, o.Prefix+o.folder, o.target, o.sourceKeys); err != nil {
			return err
		}
	} else if o.isNewPrefix() {
		if err := (guard.Renaming{From: o.Prefix + o.folder, To: o.target, List: o.sourceKeys}).CheckReplication(cmd, c); err != nil {
			return err
		}
	}
	if err := o.checkForeign(cmd); err != nil || cliutil.AllSet(cmd, "force") {
		return err
	}
	listings := map[uint64]map[string]command.Record{}
	past := func(revision uint64, key string) (command.Record, bool) {
		if _, asked := listings[revision]; !asked {
			listings[revision] = nil
			if records, _, err := c.List(cmd.Context(), o.target, client.AtRevision(revision, cliutil.LookupTimeout)); err == nil {
				listings[revision] = recordsByKey(records)
			}
		}
		return listings[revision][key], listings[revision] != nil
	}
	for _, change := range o.changes {
		if reason, advice := o.objection(change, cliutil.AllSet(cmd, "prune"), past); reason != "" {
			return cliutil.Guard(cmd, "force", fmt.Sprintf("this command %ss %q, but %s %s", change.Action, change.Key, o.Subject(o.path), reason), advice)
		}
	}
	if slices.Contains(slices.Concat(o.Stored, o.Pruned), o.place()) {
		return nil
	}
	return origin.GuardRerooted(cmd, o.RerootedAt(o.path, o.root, o.Prefix+o.folder, o.target), "force")
}

// checkForeign requires --allow-foreign to destroy keys in another cluster. The deletions of --prune need --force instead.
func (o *planOrigin) checkForeign(cmd *cobra.Command) error {
	for _, change := range o.changes {
		if change.Action == keysync.Update || change.Action == keysync.Delete && !cliutil.AllSet(cmd, "prune") {
			return origin.GuardForeign(cmd, o.ForeignTo("the target", o.cluster), change.Key)
		}
	}
	return nil
}

// pastReader returns a key as of a revision. The record is zero if the key did not exist, or if known is false.
type pastReader func(revision uint64, key string) (r command.Record, known bool)

// nameOf returns the name that follows Prefix at the origin, for a key of the target.
func (o *planOrigin) nameOf(key string) string { return o.folder + strings.TrimPrefix(key, o.target) }

// objection returns the reason why a change needs --force, or "".
func (o *planOrigin) objection(change keysync.Change, prunes bool, past pastReader) (reason, advice string) {
	const refetch, remove = "move your edits away, fetch all current keys, and repeat the edits", "remove the file or entry"
	name := o.nameOf(change.Key)
	omitted, deletes, confirmed := o.Omits(name), change.Action == keysync.Delete, slices.Contains(o.Pruned, o.place())
	switch note := origin.KeyNoteAt(filepath.Join(o.path, name)); {
	case deletes && o.Partial:
		return "comes from a command that could not read all keys, or lacks too many to record", refetch
	case change.Action != keysync.Create && !confirmed && o.RerootedAt(o.path, o.root, o.Prefix+o.folder, o.target) != "":
		return fmt.Sprintf("comes from a token with the root prefix %q instead of %q", o.Root, o.root), "check the token"
	case note.Name == name && (note.Prefix != o.Prefix || note.Cluster != o.Cluster):
		return fmt.Sprintf("has that file from an earlier pull of %q in cluster %s", cmp.Or(note.Prefix, "/"), command.ShortID(note.Cluster)), "use one directory for each prefix"
	case !o.returns():
		if deletes && prunes && (omitted || !confirmed) || change.Action != keysync.Create && o.isNewPrefix() {
			return fmt.Sprintf("comes from %q in cluster %s", cmp.Or(o.Prefix, "/"), command.ShortID(o.Cluster)), "check the prefix and the path"
		}
	case o.Revision == 0: // Joined documents have no single revision.
	case change.Action == keysync.Create:
		// Without a note or history, the key is created again, which destroys nothing.
		if last, _ := past(o.Revision, change.Key); (note.Name == name || !omitted && last.Key != "") && !o.corrects(change, past) {
			return "has a value from before the deletion of that key", remove
		}
	case omitted || change.Old.ModifyRevision > o.Revision && !o.corrects(change, past):
		return "never held the current value of that key", refetch
	}
	return "", ""
}

// corrects reports whether a key has been rolled back to a state that the files held, and has since been edited in them.
// Without such an edit, the change would only repeat the write that was rolled back.
func (o *planOrigin) corrects(change keysync.Change, past pastReader) bool {
	same := func(a, b command.Record) bool {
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

// noteStored returns the origin after the plan has been applied to it, and marks the files as free of local edits if it has succeeded.
func (o *planOrigin) noteStored(source planSource, succeeded bool) origin.Record {
	next := o.Record
	if slices.ContainsFunc(o.changes, func(c keysync.Change) bool { return o.Omits(o.nameOf(c.Key)) }) {
		next.Earlier = nil // The files never held the earlier states of that key.
	} else if len(o.changes) > 0 {
		next.Earlier = append([]uint64{o.Revision}, o.Earlier[:min(len(o.Earlier), maxEarlier-1)]...)
	}
	if succeeded {
		next.Digest, next.Keys = source.digest, min(o.Keys, len(source.records))
		for _, change := range o.changes {
			o.NoteKey(o.path, change.New)
		}
	}
	return next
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
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	if last, _, _ := c.History(ctx, newest.Key, client.Span{Limit: 1}); len(last) > 0 && last[0].Time.Sub(info.ModTime()) > fileTimeResolution {
		cliutil.Warner(cmd)(fmt.Sprintf("this command %ss %q, which was written after %s was last modified", action, newest.Key, source.name))
	}
}

// checkOutdated objects if a source without an origin looks like an earlier state of the stored keys. It asks on a terminal.
// A script gets only a warning, even in strict mode, because a Git checkout that reverts a change looks the same.
func checkOutdated(cmd *cobra.Command, c *client.Client, source planSource, stored []command.Record, changes []keysync.Change) error {
	sign := outdatedSign(cmd.Context(), c, source, stored, changes)
	if sign == "" {
		return nil
	}
	return askOrWarn(cmd, "force", source.name+" may be an outdated copy, because this command "+sign, "fetch all current keys, and repeat your edits")
}

// askOrWarn is like cliutil.Guard, but never stops a script.
func askOrWarn(cmd *cobra.Command, flag, hazard, advice string) error {
	if cliutil.Interactive(cmd) && cliutil.IsTerminal(cmd.ErrOrStderr()) && !cliutil.AllSet(cmd, "yes") {
		return cliutil.Guard(cmd, flag, hazard, advice)
	}
	cliutil.Warner(cmd)(hazard)
	return nil
}

// outdatedSign describes a change to which checkOutdated objects, or returns "".
func outdatedSign(ctx context.Context, c *client.Client, source planSource, stored []command.Record, changes []keysync.Change) string {
	var youngest uint64
	existing := recordsByKey(stored)
	for _, r := range source.records {
		youngest = max(youngest, existing[r.Key].CreateRevision)
	}
	var updates []keysync.Change
	for _, change := range changes {
		if change.Action == keysync.Update && !bytes.Equal(change.Old.Value, change.New.Value) {
			updates = append(updates, change)
		} else if change.Action == keysync.Delete && youngest > 0 && change.Old.CreateRevision > youngest {
			return fmt.Sprintf("deletes %q, which was created after all keys that it keeps", change.Key)
		}
	}
	slices.SortStableFunc(updates, func(a, b keysync.Change) int { return cmp.Compare(b.Old.ModifyRevision, a.Old.ModifyRevision) })
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	const versions = 20
	for _, change := range updates[:min(len(updates), guard.MaxKeysProbed)] {
		history, _, _ := c.History(ctx, change.Key, client.Span{Limit: versions}, client.Stale())
		for _, past := range history {
			if past.Op != client.OpDelete && bytes.Equal(past.Record.Value, change.New.Value) {
				return fmt.Sprintf("reverts %q to its value at revision %d", change.Key, past.Index)
			}
		}
	}
	return ""
}

// advance updates the record after a plan has been applied in whole or in part, so that the next plan does
// not take these writes for those of another client. The argument pruned is set if --prune has succeeded.
func (o *planOrigin) advance(ctx context.Context, c *client.Client, source planSource, succeeded, pruned bool) {
	next := o.Record
	if o.returns() {
		// The plan's own listing lacks the keys that other clients have written in the meantime.
		stored, meta, err := c.List(ctx, o.Prefix, client.Consistent())
		if err != nil {
			return
		}
		next = o.noteStored(source, succeeded)
		next.Revision, next.Omitted = meta.Index, nil
		if root, _ := filepath.Abs(source.name); root == o.path {
			next.Filter.Hidden = o.Filter.Hidden || source.filter.Hidden
			next.Filter.Exclude = slices.DeleteFunc(slices.Clone(o.Filter.Exclude), func(p string) bool { return !slices.Contains(source.filter.Exclude, p) })
		}
		next.Partial = o.Partial && (!pruned || len(stored) != len(source.records))
		files := recordsByKey(source.records)
		for _, r := range stored {
			name := strings.TrimPrefix(r.Key, o.Prefix)
			if file, ok := files[r.Key]; (!ok || !bytes.Equal(file.Value, r.Value)) && (o.Omits(name) || r.ModifyRevision > o.Revision) {
				next.Omit(name)
			}
		}
	} else if pruned && !slices.Contains(o.Pruned, o.place()) {
		next.Pruned = append(next.Pruned, o.place())
	} else if succeeded && o.isNewPrefix() {
		next.Stored = append(next.Stored, o.place())
	}
	if source.file != nil {
		next.WriteTo(source.file)
	} else if !source.replaces {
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

// checkFiles calls CheckUpload for the origins of single files, unless check covers them.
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
		for _, file := range origin.Protected(filepath.Join(o.path, name), change.New.Value) {
			if file.Directory && file.Cluster == o.Cluster && file.Names[0] == o.Prefix+name {
				continue
			}
			if err := file.CheckUpload(cmd, c, o.cluster, "", change.Key); err != nil {
				return err
			}
		}
	}
	for _, file := range origin.Protected(origin.PathOf(source.file), nil) {
		if file.Directory && written != nil {
			return file.CheckUpload(cmd, c, o.cluster, o.target, written...)
		}
	}
	return nil
}
