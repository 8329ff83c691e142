package filescmd

import (
	"fmt"
	"os"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// trial returns a dry run of the first write. Several guards need it, so it is computed only once for each version.
func (p *puller) trial() (*keydir.Result, error) {
	if p.tried == nil {
		p.tried = sync.OnceValues(func() (*keydir.Result, error) { return p.writer.Trial(p.writer.Prune) })
	}
	return p.tried()
}

// replaced implements followTarget.replaced.
func (p *puller) replaced() (files []replacedFile) {
	r, err := p.trial()
	if err != nil {
		return nil // The write fails in the same way.
	}
	for i, name := range slices.Concat(r.Deleted, r.Updated) {
		files = append(files, replacedIn(p.writer.Dir, name, i < len(r.Deleted)))
	}
	return files
}

// warnIfPublic warns when a file that all users can read first gets the value of a protected key.
func (p *puller) warnIfPublic(cmd *cobra.Command, name string, value []byte) {
	o, note := p.source(origin.Record{}), origin.KeyNoteAt(p.path(name))
	protected := len(value) > 0 && o.Mode.Enforces()
	newSource := note.Cluster != o.Cluster || note.Prefix != o.Prefix
	if p.writer.Mode == 0 && protected && newSource {
		cliutil.WarnIfPublic(cmd, p.path(name))
	}
}

// changes implements followTarget.changes.
func (p *puller) changes() (changes []fileChange) {
	r, err := p.trial()
	if err != nil {
		return nil // The write fails in the same way.
	}
	for _, name := range slices.Concat(r.Updated, r.Deleted) {
		changes = append(changes, fileChange{path: p.path(name)})
	}
	if len(r.Created) == 0 || !p.isPopulated() {
		return changes
	}
	for _, name := range r.Created {
		changes = append(changes, fileChange{path: p.path(name), missing: true})
	}
	return changes
}

// isPopulated reports whether the directory has a file that is neither skipped nor empty.
func (p *puller) isPopulated() bool { return p.hasFile(".") }

// hasFile implements isPopulated for one folder. It reads only as many entries as it needs.
func (p *puller) hasFile(folder string) bool {
	dir, err := os.OpenFile(p.path(folder), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil { // as for lost+found
		return false
	}
	defer func() { _ = dir.Close() }()
	for {
		entries, _ := dir.ReadDir(1)
		if len(entries) == 0 {
			return false
		}
		switch name := path.Join(folder, entries[0].Name()); {
		case p.writer.Filter.Skips(name):
		case entries[0].IsDir() && p.hasFile(name), !entries[0].IsDir() && !isEmptyFile(p.path(name)):
			return true
		}
	}
}

// pruning implements followTarget.pruning.
func (p *puller) pruning(cmd *cobra.Command, plan *command.Plan) (action string) {
	if !p.writer.Prune || p.last != nil {
		return ""
	}
	r, err := p.trial()
	if err != nil || len(r.Deleted) == 0 {
		return "" // The write reports the error.
	}
	deleted, kept, foreign := len(r.Deleted), len(r.Updated)+r.Unchanged, r.Deleted
	if deleted > kept {
		foreign = p.foreignFiles(r.Deleted)
	}
	if all := deleted + kept; 2*len(foreign) > all && (kept+len(r.Created) > 0 || !p.allowEmpty) {
		summary := fmt.Sprintf("--prune deletes %d of the %d files in %s", deleted, all, p.writer.Dir)
		plan.Add(command.Effect{Kind: command.EffectMassDelete, Summary: summary, Count: deleted, Examples: r.Deleted})
	}
	if !cliutil.MustConfirm(cmd, p.yes) {
		return ""
	}
	return fmt.Sprintf("delete %s from %s (%s)", units.Plural(deleted, "file"), p.writer.Dir, cliutil.Printable(cliutil.Some(r.Deleted, cliutil.NamesShown)))
}

// foreignFiles returns those of the named files that no pull from this cluster has written. The deletion of any other
// file's key was reviewed at the cluster, if the listing is complete.
func (p *puller) foreignFiles(names []string) []string {
	now := p.source(origin.Record{})
	if hazard, _ := (replacedFile{Record: origin.At(p.writer.Dir)}).hazard(now, true); hazard != "" || now.Partial {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, listed := p.writer.Manifest.Files.Entries[name] // Not every file can have a note.
		note := origin.KeyNoteAt(p.path(name))
		return listed || (note.Name == name && note.Cluster == now.Cluster)
	})
}
