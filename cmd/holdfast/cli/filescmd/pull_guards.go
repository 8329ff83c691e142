package filescmd

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// wasPulled reports whether the named file holds the current value of its key, if any, or an earlier one. That
// identifies the files that have no origin.KeyNote. The result known is false if history is too short to tell.
func (p *puller) wasPulled(ctx context.Context, name string, current []byte) (pulled, known bool) {
	contents := origin.RegularContents(p.path(name))
	if len(current) > 0 && bytes.Equal(contents, current) {
		return true, true
	}
	p.past.update(ctx, p.client, p.writer.Prefix, name, p.source(origin.Record{}).Revision)
	pulled = contents != nil && p.past.has(p.writer.Prefix+name, contents)
	// If the directory has an origin, noteFiles has marked the files that came from keys.
	return pulled, pulled || p.past.complete || origin.At(p.writer.Dir).Revision != 0
}

// trial is a dry run of the first write, which several guards examine.
type trial struct {
	records []command.Record
	result  *keydir.Result
	err     error
}

// trial returns what the first write of records would do. It looks at the directory only once for each listing.
func (p *puller) trial(records []command.Record) (*keydir.Result, error) {
	if t := &p.tried; len(records) == 0 || len(t.records) != len(records) || &t.records[0] != &records[0] {
		t.records = records
		t.result, t.err = p.dryRun(records, p.writer.Prune)
	}
	return p.tried.result, p.tried.err
}

func (p *puller) dryRun(records []command.Record, prune bool) (*keydir.Result, error) {
	w := keydir.Writer{Dir: p.writer.Dir, Prefix: p.writer.Prefix, Filter: p.writer.Filter, Cache: p.writer.Cache, Prune: prune, DryRun: true}
	w.SetKnown(p.installer.knownFiles())
	return w.Write(records)
}

// replaced implements followTarget.replaced.
func (p *puller) replaced(records []command.Record) (files []replacedFile) {
	r, err := p.trial(records)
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

// reportLeftovers names the files of earlier pulls that have no key.
func (p *puller) reportLeftovers(cmd *cobra.Command, records []command.Record) {
	if r, err := p.trial(records); err != nil || !r.HasOthers || origin.At(p.writer.Dir).Revision == 0 {
		return
	}
	if r, err := p.dryRun(records, true); err == nil {
		known := p.installer.knownFiles()
		if left := slices.DeleteFunc(r.Deleted, func(name string) bool {
			_, deleted := known[name]
			return deleted || origin.KeyNoteAt(p.path(name)).Name != name
		}); len(left) > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(left, "kept "+units.Plural(len(left), "file")+" from an earlier pull that --prune would delete: "))
		}
	}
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
func (p *puller) changes(records []command.Record) (changes []fileChange) {
	r, err := p.trial(records)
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
func (p *puller) isPopulated() (found bool) {
	_ = fs.WalkDir(os.DirFS(p.writer.Dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch skipped := name != "." && p.writer.Filter.Skips(name); {
		case err != nil: // as for lost+found
		case skipped && e.IsDir():
			return fs.SkipDir
		case !skipped && !e.IsDir() && !isEmptyFile(p.path(name)):
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// pruning implements followTarget.pruning.
func (p *puller) pruning(cmd *cobra.Command, records []command.Record, plan *command.Plan) (action string) {
	if !p.writer.Prune || p.last != nil {
		return ""
	}
	r, err := p.trial(records)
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
	known := p.installer.knownFiles()
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		if note := origin.KeyNoteAt(p.path(name)); note.Name != "" || last.Revision == 0 {
			return note.Cluster == now.Cluster && note.Prefix == now.Prefix && note.Name == name
		}
		_, pulled := known[name] // Not every file can have a note.
		if !pulled {
			pulled, _ = p.wasPulled(ctx, name, nil)
		}
		return pulled
	})
}

// checkNewKeys warns if a key that is new to a watch replaces a local file, which the deletion of that key would not
// bring back. With hooks, the version fails instead.
func (p *puller) checkNewKeys(cmd *cobra.Command, records []command.Record) error {
	if p.last == nil || review.Allowed(cmd).Has(command.EffectOverwrite) {
		return nil
	}
	known := p.installer.knownFiles()
	for _, r := range records {
		name := strings.TrimPrefix(r.Key, p.writer.Prefix)
		if _, own := known[name]; own || p.keys[r.Key] || !fs.ValidPath(name) || p.writer.Filter.Skips(name) {
			continue
		}
		file := p.path(name)
		switch contents := origin.RegularContents(file); {
		case len(contents) == 0, slices.Equal(contents, r.Value), origin.KeyNoteAt(file).Digest == origin.ContentDigest(contents):
		case p.hooks.Any():
			return problem.New("move the file away, or add --allow overwrite",
				"nothing was changed, because %s is a local file that a new key would replace", cliutil.Printable(file))
		default:
			cliutil.Warner(cmd)(cliutil.Printable(file) + " is a local file, which a new key replaces")
		}
	}
	return nil
}
