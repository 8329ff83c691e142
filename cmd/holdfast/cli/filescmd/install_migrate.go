package filescmd

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// This file takes over the state of 77dac9a3 and earlier releases, which was next to the target by default.

// releasedFile is the name of the file that holds a releasedState.
const releasedFile = "state"

// releasedState is the predecessor of installState and keydir.Manifest. Its files hold their contents, and each earlier
// version has all files that bring it back.
type releasedState struct {
	Step                               loop.Step
	History                            loop.State[savedFiles]
	Undo, Copy                         savedFiles
	Known                              map[string]localstate.Sum
	Former                             map[string]*atomicfile.Permissions
	Reports, Checks, Reloads, Monitors bool
}

// releasedChanges holds the differences between two maps.
type releasedChanges[V any] struct {
	Set     map[string]V
	Removed []string
}

func (c releasedChanges[V]) apply(m map[string]V) map[string]V {
	return localstate.Map[V]{Entries: m}.With(localstate.Map[V]{Entries: c.Set, Removed: c.Removed}).Entries
}

// Update implements localstate.Updatable.
func (s *releasedState) Update(decode func(any) error) error {
	var u struct {
		Rest   releasedState
		Copy   releasedChanges[savedFile]
		Known  releasedChanges[localstate.Sum]
		Former releasedChanges[*atomicfile.Permissions]
	}
	if err := decode(&u); err != nil {
		return err
	}
	u.Rest.Copy, u.Rest.Known, u.Rest.Former = u.Copy.apply(s.Copy), u.Known.apply(s.Known), u.Former.apply(s.Former)
	*s = u.Rest
	return nil
}

// migrate replaces the installer's state with the released one in dir, if there is one, and then removes that.
// A kill in between only makes the next command repeat it.
func (n *installer) migrate(dir string) (err error) {
	var old releasedState
	file, leftover := filepath.Join(dir, releasedFile), dir
	switch {
	case dir == "" || !exists(file):
		return nil
	case realPath(dir) == realPath(n.store.Dir()):
		leftover, err = file, localstate.Read(file, &old)
	default:
		var lock *localstate.Store
		lock, err = localstate.Open(file, &old)
		defer lock.Close()
	}
	if err == nil {
		err = n.convert(old)
	}
	if err != nil {
		return err
	}
	if w := n.target.writer; w != nil {
		old.addTo(w)
	}
	if err := n.saveState(); err != nil {
		return err
	}
	// The rejected version goes first, because the next command would not look for it.
	if err := cmp.Or(os.RemoveAll(filepath.Join(dir, stagingName)), os.RemoveAll(leftover), atomicfile.Sync(filepath.Dir(leftover))); err != nil {
		return fmt.Errorf("cannot remove the state of an earlier release: %w", err)
	}
	return nil
}

func (n *installer) convert(old releasedState) (err error) {
	converted := func(files savedFiles) savedFiles {
		for name, file := range files {
			if file.hasValue() {
				err = cmp.Or(err, file.setContents(file.Contents, n.contents))
			}
			files[name] = file
		}
		return files
	}
	s := installState{Undo: converted(old.Undo), Reports: old.Reports, Checks: old.Checks, Reloads: old.Reloads, Monitors: old.Monitors}
	for name, file := range converted(old.Copy) {
		s.Copy.Set(name, file)
	}
	n.State = loop.Convert(old.History, func(files savedFiles, hasSuccessor bool) int {
		if !hasSuccessor && files == nil {
			return 0
		}
		failure := s.setUndo(s.LastUndo+1, converted(files), n.contents)
		err = cmp.Or(err, failure)
		return s.LastUndo
	})
	n.State.Step, n.stored = old.Step, s
	n.store.Replace()
	return err
}

// addTo adds the files of s to the manifest of w. Those include the ones that an undo would delete.
func (s *releasedState) addTo(w *keydir.Writer) {
	for name, sum := range s.Known {
		w.Adopt(name, sum)
	}
	files := map[string]keydir.Claim{}
	for name, file := range s.Undo {
		if !file.Exists {
			files[name] = keydir.Claim{Sum: w.SumOf(name)}
		}
	}
	var folders []string // Those of them that are folders now were made by a write.
	for _, v := range append(s.History.Earlier, s.History.Current) {
		for name, file := range s.Undo.overlaid(v.Saved) {
			if !file.Mode.IsDir() {
				folders = append(folders, name)
			}
		}
	}
	for name, permissions := range s.Former {
		w.Manifest.Former.Set(name, permissions)
	}
	w.Manifest.NextFiles, w.Manifest.NextFolders = files, folders
	w.Settle()
}

// adoptFormerNote moves the permissions of removed entries to the manifest, from the attribute in which 77dac9a3 kept them.
func adoptFormerNote(w *keydir.Writer) {
	const attribute = "user.holdfast.former"
	for line := range strings.Lines(origin.FileNote(w.Dir, attribute)) {
		var name string
		var was atomicfile.Permissions
		if _, err := fmt.Sscanf(line, "%q %o %d %d\n", &name, &was.Mode, &was.UID, &was.GID); err == nil {
			was.Path, was.Mode = filepath.Join(w.Dir, name), was.Mode&fs.ModePerm // Any user who can write the directory can set the attribute.
			w.Manifest.Former.Set(name, &was)
		}
	}
	w.Settle()
	origin.SetFileNote(w.Dir, attribute, "")
}

// renameReleased lets the loop recognize v in a migrated state. Up to 77dac9a3, directories had the same kind of digest
// as rendered documents.
func (n *installer) renameReleased(prefix string, keys source.Snapshot, v version) {
	n.Lock()
	defer n.Unlock()
	isReleased := func(digest string) bool { return digest != "" && !strings.HasPrefix(digest, summaryPrefix) }
	if v.digest == n.renamed || !n.State.HasName(isReleased) {
		return
	}
	_, old := mergeLayers([]string{prefix}, keys)
	n.State.Rename(strings.NewReplacer(n.attemptID(old), n.attemptID(v), old.digest, v.digest))
	n.renamed = v.digest
	n.save()
}
