package keydir

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
)

// wanted holds the files and folders that the keys call for. All names are relative to the directory.
type wanted struct {
	files   map[string]wantedFile
	markers map[string]bool  // the folders that have a key of their own
	folders map[string]int   // the number of files and markers in each folder and below it
	invalid map[string]error // the keys that can be neither
	skipped map[string]bool  // the keys that the filter skips although they are not excluded
	// outdated holds the files and folders that may differ from their keys.
	outdated map[string]bool
}

type wantedFile struct {
	value []byte
	sum   localstate.Sum
}

// Want makes the next Write give the named key its file or folder, or remove that if r is nil. It keeps r.Value.
func (w *Writer) Want(name string, r *command.Record) {
	w.init()
	file, isMarker := strings.CutSuffix(name, "/")
	_, isFile := w.files[name]
	if isFile || (isMarker && w.markers[file]) {
		w.countKey(name, -1)
	}
	if isMarker {
		delete(w.markers, file)
	}
	delete(w.files, name)
	delete(w.invalid, cmp.Or(name, "./"))
	delete(w.skipped, name)

	switch {
	case r == nil, w.Filter.Excludes(name), name == "" && len(r.Value) == 0:
	case w.Filter.Skips(name):
		w.skipped[name] = true
	case (isMarker || name == "") && len(r.Value) > 0:
		w.invalid[cmp.Or(name, "./")] = errors.New("the key ends in a slash but has a value, which a directory cannot hold")
	case !fs.ValidPath(file) || file == ".":
		w.invalid[name] = errors.New(`the key has an empty segment, "." or ".."`)
	case isMarker:
		w.markers[file] = true
		w.countKey(name, 1)
	default:
		w.files[name] = wantedFile{r.Value, sha256.Sum256(r.Value)}
		w.countKey(name, 1)
	}
}

// countKey adds n to the folders of a key. It marks the key as outdated, and each folder that comes or goes with it.
func (w *wanted) countKey(name string, n int) {
	w.outdated[strings.TrimSuffix(name, "/")] = true
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		before := w.folders[dir]
		w.folders[dir] += n
		if before+n == 0 {
			delete(w.folders, dir)
		}
		if before == 0 || before+n == 0 {
			w.outdated[dir] = true
		}
	}
}

// Wants reports whether a key calls for a file or a folder of that name.
func (w *wanted) Wants(name string) bool { return w.wantsFile(name) || w.folders[name] > 0 }

// NeedsPlaceOf is like Wants, but also true if a key calls for a file in the place of a folder above the name.
func (w *wanted) NeedsPlaceOf(name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if w.wantsFile(dir) {
			return true
		}
	}
	return w.Wants(name)
}

func (w *wanted) wantsFile(name string) bool {
	_, ok := w.files[name]
	return ok
}

// Len returns the number of files and folders that the keys call for.
func (w *wanted) Len() int { return len(w.files) + len(w.folders) }

// Outdated reports whether the next Write has a name to look at.
func (w *wanted) Outdated() bool { return len(w.outdated) > 0 }
