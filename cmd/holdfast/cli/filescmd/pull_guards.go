package filescmd

import (
	"bytes"
	"context"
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

// wasPulled reports whether the named file holds the current value of its key, if any, or an earlier one. That
// identifies the files that have no origin.KeyNote. The result known is false if history is too short to tell.
func (p *puller) wasPulled(ctx context.Context, name string, current []byte) (pulled, known bool) {
	contents := origin.RegularContents(p.path(name))
	if len(current) > 0 && bytes.Equal(contents, current) {
		return true, true
	}
	p.past.update(ctx, p.client, p.prefix, name, p.source(origin.Record{}).Revision)
	pulled = contents != nil && p.past.has(p.prefix+name, contents)
	// If the directory has an origin, writeFiles has marked the files that came from keys.
	return pulled, pulled || p.past.complete || origin.At(p.writer.Dir).Revision != 0
}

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
		if file := p.path(name); !isLink(file) && origin.KeyNoteAt(file).Name == "" && cliutil.StrayKind(file, origin.RegularContents(file)) != "" {
			continue // Writer.Protect has a stricter check.
		}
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
		foreign = p.foreignFiles(cmd.Context(), r.Deleted)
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

// foreignFiles returns those of the named files that are not known to come from the present source. If a complete
// listing lacks the key of any other file, a client has deleted that key, and the deletion was reviewed there.
func (p *puller) foreignFiles(ctx context.Context, names []string) []string {
	last, now := origin.At(p.writer.Dir), p.source(origin.Record{})
	if hazard, _ := (replacedFile{Record: last}).hazard(now, true); hazard != "" || now.Partial {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		if note := origin.KeyNoteAt(p.path(name)); note.Name != "" || last.Revision == 0 {
			return note.Cluster == now.Cluster && note.Prefix == now.Prefix && note.Name == name
		}
		_, pulled := p.writer.Manifest.Files.Entries[name] // Not every file can have a note.
		if !pulled {
			pulled, _ = p.wasPulled(ctx, name, nil)
		}
		return pulled
	})
}
