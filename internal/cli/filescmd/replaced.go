package filescmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// replacedFile is an existing file that kv pull or kv render is about to replace or delete.
type replacedFile struct {
	origin.Record
	path string
	// was and becomes follow the prefixes of the old and the new origin in the file's key. A document has neither.
	was, becomes string
	deleted      bool
	// edited reports whether the file has contents that were never stored.
	edited func() bool
	// unstored takes the place of edited if the file has no recorded origin. See storedValues.lack.
	unstored func() (unstored, certain bool)
}

// replacedDocument describes the earlier output of kv render at path.
func replacedDocument(path string) replacedFile {
	text := origin.RegularContents(path)
	origins := origin.OfDocument(origin.At(path).OrInherited(path), text)
	o := origins[len(origins)-1]
	return replacedFile{Record: o, path: path, edited: func() bool { return o.Digest != "" && o.Digest != origin.ContentDigest(text) }}
}

// replacedIn describes the named file of dir. The function inHistory reports whether its key has had its contents.
func replacedIn(dir, name string, deleted bool, inHistory func() bool) replacedFile {
	f := replacedFile{path: filepath.Join(dir, name), becomes: name, deleted: deleted}
	// The nearest pulled directory owns the file. Above dir, that holds only for a file that it has written.
	note := origin.KeyNoteAt(f.path)
	for at, _ := filepath.Abs(f.path); f.Revision == 0 && at != filepath.Dir(at) && len(f.was) < max(len(name), len(note.Name)); at = filepath.Dir(at) {
		f.Record, f.was = origin.At(filepath.Dir(at)), filepath.Join(filepath.Base(at), f.was)
	}
	if note.Name == f.was || note.Name == name {
		f.Cluster, f.Prefix, f.was = note.Cluster, note.Prefix, note.Name
	}
	f.edited = func() bool {
		// An editor that saves by renaming drops the note, but a read-only file may never have had one.
		info, err := os.Lstat(f.path)
		if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || note.Digest == "" && (deleted || info.Mode()&0o200 == 0) {
			return false
		}
		return note.Digest != origin.ContentDigest(origin.RegularContents(f.path)) && !inHistory()
	}
	return f
}

// hazard explains why the keys of next should not take the file's place, or returns "". The result otherOwner is set
// if the file belongs to another token root, or to another site whose files would be pruned.
func (f replacedFile) hazard(next origin.Record, prunes bool) (hazard string, otherOwner bool) {
	name, from, to := f.Subject(f.path), f.Prefix+f.was, next.Prefix+f.becomes
	switch rerooted := f.RerootedAt(name, next.Root, from, to); {
	case f.Cluster == "" && f.Revision == 0:
	case f.Site != "" && next.Site != "" && f.Site != next.Site:
		return fmt.Sprintf("%s was pulled at site %s, but this is site %s", name, f.Site, next.Site), prunes || rerooted != ""
	case rerooted != "":
		return rerooted, prunes || from == to
	case f.ForeignTo(name, next.Cluster) != "":
		return fmt.Sprintf("%s was pulled from cluster %s, but this is cluster %s", name, f.Cluster, next.Cluster), false
	case from != to && (f.Root == next.Root || f.Root == "" || next.Root == ""):
		return fmt.Sprintf("%s was pulled from %q, but this command reads %q", name, cmp.Or(f.Prefix, "/"), cmp.Or(next.Prefix, "/")), false
	}
	return "", false
}

// wrongPathError ends a watch at its start, because its path has files that no command has written.
type wrongPathError struct{ error }

func (e wrongPathError) Unwrap() error { return e.error }

// checkReplaced requires --force if the first write of kv pull or kv render destroys local edits, or files of another
// origin. A watch may start unattended, so it only warns, unless the files have another owner or the path has no origin. In strict
// mode it then stops pruning, if that would delete files of another origin.
func (f *followFlags) checkReplaced(cmd *cobra.Command, target followTarget, records []command.Record) error {
	if cliutil.AllSet(cmd, "force") {
		return nil
	}
	const store = "store them or move the file away"
	const neverStored = " has local edits or other contents that are not stored under the prefix, which this command discards"
	var first, advice, doubt string
	for _, file := range target.replaced(records) {
		hazard, otherOwner := file.hazard(f.source(origin.Record{}), target.complete)
		var unstored, certain bool
		unnoted := file.Revision == 0 || file.deleted && origin.KeyNoteAt(file.path).Digest == ""
		if hazard == "" && unnoted && cliutil.ReplacesContents(file.path) && (file.becomes == "" || !isLink(file.path)) {
			unstored, certain = file.unstored()
			certain = unstored && (certain || origin.FileNote(target.path, origin.SourceAttribute) != "")
		}
		switch {
		case hazard != "" && (otherOwner || !f.watch):
			return cliutil.Guard(cmd, "force", hazard+", so the file would be replaced or deleted", "check the address, the token, the prefix and the path")
		case hazard != "" && file.deleted && cliutil.Strict():
			target.stopPruning()
			first = hazard + ", so --prune is ignored unless --force is set"
		case certain && f.watch && cliutil.Strict() && file.Revision == 0 && file.Cluster == "":
			return wrongPathError{cliutil.Guard(cmd, "force", file.path+neverStored, store)}
		case first != "":
		case hazard != "":
			first = hazard + ", so the file is replaced or deleted"
		case file.becomes != "" && !file.deleted && isLink(file.path): // kv render follows a link.
			first, advice = file.path+" is a symbolic link, which this command replaces with a file", "remove the link, skip it with --exclude"
		case file.Revision != 0 && file.edited():
			first, advice = file.path+" has local edits, which this command discards", store
		case certain:
			first, advice = file.path+neverStored, store
		case unstored:
			doubt = cmp.Or(doubt, file.path+" has no recorded origin and may have local edits, which this command discards")
		}
	}
	// A doubt must not stop a script that updates its own earlier output.
	if first == "" && doubt != "" {
		if !cliutil.Interactive(cmd) || !cliutil.IsTerminal(cmd.ErrOrStderr()) || cliutil.AllSet(cmd, "yes") {
			cliutil.Warner(cmd)(doubt)
			return nil
		}
		first, advice = doubt, store
	}
	if first != "" && !f.watch {
		return cliutil.Guard(cmd, "force", first, advice)
	} else if first != "" {
		cliutil.Warner(cmd)(first)
	}
	return nil
}
