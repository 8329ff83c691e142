package filescmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
)

// filePlan describes the effect of a write.
type filePlan struct {
	// names holds the entries that may change, relative to the target or to the directory of a single file.
	names []string
	// all holds the entries of a directory that have keys, in order.
	all []string
	// owns, unless nil, reports whether a key has given the named file these contents.
	owns func(name string, contents []byte) bool
	// stage makes path a copy of the target as it would be after the write.
	stage func(path string) error
}

// plan implements followTarget.plan.
func (p *puller) plan(records []command.Record, _ client.Meta) (filePlan, error) {
	trial := p.writer.Clone()
	trial.DryRun = true
	r, err := trial.Write(records)
	if err != nil {
		return filePlan{}, err
	}
	names := slices.Concat(r.Created, r.Updated, r.Deleted)
	var all []string
	for _, record := range records {
		entry := strings.TrimPrefix(record.Key, p.writer.Prefix)
		name, folder := strings.CutSuffix(entry, "/")
		if entry == "" || p.writer.Filter.Skips(name) {
			continue
		}
		all = append(all, entry)
		if folder {
			if _, err := os.Lstat(p.path(name)); err != nil {
				names = append(names, name)
			}
		}
	}
	if len(names) > 0 {
		names = append(names, ".")
	}
	stage := func(path string) error {
		if err := copyTree(realPath(p.writer.Dir), path); err != nil {
			return err
		}
		w := p.writer.Clone()
		w.Dir, w.Cache, w.Protect, w.Confirm, w.Warn = path, p.staged, nil, nil, nil
		r, err := w.Write(records)
		if err != nil {
			return err
		}
		return firstFailure(r)
	}
	return filePlan{names: names, all: all, owns: p.writer.Holds, stage: stage}, p.shortfall(r)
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
	withHidden := keydir.Filter{Hidden: true, Exclude: p.writer.Filter.Exclude}
	for _, name := range r.Skipped {
		if len(r.Failed) == 0 && !withHidden.Skips(name) && filepath.Base(name) != ".lock" { // A lock on a prefix creates that key.
			return incompleteError{
				fmt.Errorf("the hidden key %s is not installed; delete it, add --hidden, or skip it with --exclude", cliutil.Printable(name)),
			}
		}
	}
	return firstFailure(r)
}

// restored implements followTarget.restored.
func (p *puller) restored(files savedFiles) {
	for name, file := range files {
		p.writer.SetHolds(name, file.Contents, file.Owned)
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
