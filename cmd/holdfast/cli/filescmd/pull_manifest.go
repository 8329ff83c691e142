package filescmd

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// The files in the directory of a manifest. The second one holds the path of the pulled directory.
const manifestFile, targetFile = "manifest", "target"

// openManifest reads the manifest from the first of the parents that has it, or starts one. If it cannot be saved, as
// while another pull of the directory is running, the notes on the files take its place at the next start.
func (p *puller) openManifest(parents []string, identity string) (failure error) {
	w := &p.writer
	dirs := make([]string, len(parents))
	for i, parent := range parents {
		dirs[i] = localstate.Dir(parent, identity+"\x00manifest")
	}
	existing := slices.IndexFunc(dirs, exists)
	for _, dir := range dirs[max(existing, 0):] {
		store, err := localstate.Open(filepath.Join(dir, manifestFile), &w.Manifest)
		if err == nil || errors.Is(err, localstate.ErrInUse) {
			w.Store, failure = store, nil
			break
		}
		w.Manifest, failure = keydir.Manifest{}, cmp.Or(failure, err)
	}
	if w.Store != nil && existing < 0 {
		removeOrphanedManifests(filepath.Dir(w.Store.Dir()))
		_ = os.WriteFile(filepath.Join(w.Store.Dir(), targetFile), []byte(realPath(w.Dir)), 0o600) // Without it, the manifest stays.
		adoptFormerNote(w)
	}
	w.Settle()
	return failure
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// removeOrphanedManifests removes the manifests under parent whose directories are gone.
func removeOrphanedManifests(parent string) {
	entries, _ := os.ReadDir(parent) // The next new manifest tries again.
	for _, e := range entries {
		dir := filepath.Join(parent, e.Name())
		if !strings.HasPrefix(e.Name(), localstate.Prefix) {
			continue
		}
		target := string(origin.RegularContents(filepath.Join(dir, targetFile)))
		if _, err := os.Stat(target); target == "" || !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if store, err := localstate.Open(filepath.Join(dir, manifestFile), new(keydir.Manifest)); err == nil {
			_ = os.RemoveAll(dir)
			store.Close()
		}
	}
}

// sourceID returns the value of keydir.Manifest.Source for an origin.
func sourceID(o origin.Record) string { return fmt.Sprintf("%s %q %q", o.Cluster, o.Root, o.Site) }

// takeOver decides, before the first write, which files of earlier pulls this one deletes with their keys. Those are
// the ones from the same source, unless its keys may be missing for another reason than a deletion.
func (p *puller) takeOver(cmd *cobra.Command) {
	w, now, last := &p.writer, p.source(origin.Record{}), origin.At(p.writer.Dir)
	before := w.Manifest.Source
	if before == "" && last.Revision != 0 && last.Prefix == now.Prefix {
		before = sourceID(last)
	}
	sameSource := before == "" || before == sourceID(now)
	if sameSource && last.Revision != 0 {
		p.adoptNotedFiles(now)
	}

	var left []string
	for name, claim := range w.Manifest.Files.Entries {
		switch {
		case w.Wants(name) || w.Filter.Skips(name) || claim.Borrowed:
		case !sameSource || (now.Partial && !p.isDeleted(cmd, name)):
			w.Manifest.Files.Delete(name)
		case exists(p.path(name)) && !w.NeedsPlaceOf(name):
			left = append(left, name)
		}
	}
	p.tried = nil
	if w.KeepsFiles && !w.Prune && len(left) > 0 {
		slices.Sort(left)
		fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(left, "kept "+units.Plural(len(left), "file")+" from an earlier pull that --prune would delete: "))
	}
}

// adoptNotedFiles adds the files to the manifest whose notes show that they come from the source, such as
// those that an operator has pulled with another state.
func (p *puller) adoptNotedFiles(source origin.Record) {
	w := &p.writer
	r, err := w.Trial(false)
	if err == nil && slices.ContainsFunc(w.Others, func(name string) bool { return !w.Filter.Skips(name) }) {
		r, err = w.Trial(true)
	}
	if err != nil {
		return // The write fails in the same way.
	}
	for _, name := range slices.Concat(r.Updated, r.Deleted) {
		note := origin.KeyNoteAt(p.path(name))
		ofSource := note.Cluster == source.Cluster && note.Prefix == source.Prefix && note.Name == name
		if !w.Manifest.Files.Entries[name].Borrowed && ofSource && p.isPulled(name) {
			w.Adopt(name, sha256.Sum256(origin.RegularContents(p.path(name))))
		}
	}
}

// isPulled reports whether the named file has the value that its note describes.
func (p *puller) isPulled(name string) bool {
	note := origin.KeyNoteAt(p.path(name))
	return note.Name != "" && note.Digest == origin.ContentDigest(origin.RegularContents(p.path(name)))
}

// isDeleted reports whether the key of the named file is known not to exist, although the listing is partial.
func (p *puller) isDeleted(cmd *cobra.Command, name string) bool {
	if gaps := p.layers[0].gaps; gaps != nil && (gaps.Unfinished || gaps.Contains(name)) {
		return false
	}
	_, _, err := p.client.Get(cmd.Context(), p.prefix+name, client.AtRevision(p.view.Revision(), 0))
	return errors.Is(err, command.ErrKeyNotFound)
}
