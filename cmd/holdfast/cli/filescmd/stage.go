package filescmd

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// filePlan describes the effect of a write.
type filePlan struct {
	// names holds the entries that may change, relative to the target or to the directory of a single file.
	names []string
	// scope holds the entries that the plan has looked at, and wanted those of them that have keys. whole is set if that is all.
	scope, wanted []string
	whole         bool
	// wants reports whether an entry outside the scope has a key.
	wants func(name string) bool
	// stage makes path a copy of the target as it would be after the write. Unless thorough is set, it may rely on an earlier copy.
	stage func(path string, thorough bool) error
}

// plan implements followTarget.plan.
func (p *puller) plan() (filePlan, error) {
	r, err := p.writer.Plan()
	if err != nil {
		return filePlan{}, err
	}
	plan := filePlan{names: slices.Concat(r.Created, r.Updated, r.Deleted, r.Folders), scope: r.Scope, whole: r.Examined, wants: p.writer.Wants}
	if len(plan.names) > 0 {
		plan.names = append(plan.names, ".")
	}
	plan.wanted = append(slices.DeleteFunc(slices.Clone(r.Scope), func(name string) bool { return !p.writer.Wants(name) }), ".")
	plan.stage = func(path string, thorough bool) error { return p.stage(path, r, thorough) }
	return plan, p.shortfall(r)
}

// stage implements filePlan.stage. In a large directory, it copies only the local files and the names of a rejected version again.
func (p *puller) stage(path string, r *keydir.Result, thorough bool) error {
	names := slices.Concat(p.previewed, p.writer.Others, p.stagedOthers)
	if thorough || p.previewed == nil || p.writer.Len() <= smallDirectory {
		names = []string{"."}
	}
	p.previewed = nil
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if err := copyTree(realPath(p.writer.Dir), path, name); err != nil {
			return err
		}
	}
	if err := p.writer.Preview(path, r); err != nil {
		return err
	}
	p.previewed, p.stagedOthers = []string{}, p.writer.Others
	for _, name := range slices.Concat(r.Created, r.Updated, r.Deleted, r.Folders) {
		for !exists(p.path(filepath.Dir(name))) && filepath.Dir(name) != "." { // The preview has made that folder too.
			name = filepath.Dir(name)
		}
		p.previewed = append(p.previewed, name)
	}
	return nil
}

// firstFailure returns an incompleteError if r lists a file that could not be updated.
func firstFailure(r *keydir.Result) error {
	if len(r.Failed) == 0 {
		return nil
	}
	return incompleteError{fmt.Errorf("cannot update %s: %s", cliutil.Printable(r.Failed[0].Name), cliutil.Printable(r.Failed[0].Reason))}
}

// shortfall is like firstFailure, but also objects to a hidden key that was skipped although the user has not excluded it.
func (p *puller) shortfall(r *keydir.Result) error {
	for _, name := range r.Skipped {
		isHidden := !keydir.Filter{Hidden: true}.Skips(name)
		if len(r.Failed) == 0 && isHidden && filepath.Base(name) != ".lock" { // A lock on a prefix creates that key.
			return incompleteError{
				fmt.Errorf("the hidden key %s is not installed; delete it, add --hidden, or skip it with --exclude", cliutil.Printable(name)),
			}
		}
	}
	return firstFailure(r)
}

// restored implements followTarget.restored.
func (p *puller) restored(files savedFiles) {
	p.previewed = nil // The staged copy still has the undone version.
	o := origin.At(p.writer.Dir)
	o.Prefix = p.prefix
	for name, file := range files {
		if file.Owned && o.Cluster != "" {
			o.NoteKey(p.writer.Dir, command.Record{Key: p.prefix + name, Value: origin.RegularContents(p.path(name))})
		}
	}
}

// realPath returns path as an absolute path without symbolic links, as far as it exists.
func realPath(path string) string {
	path, _ = filepath.Abs(path)
	if resolved, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return resolved
	}
	return filepath.Join(realPath(filepath.Dir(path)), filepath.Base(path))
}
