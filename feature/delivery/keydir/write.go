package keydir

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Writer makes a directory equal to the keys under a prefix, once or repeatedly.
type Writer struct {
	Dir    string
	Prefix string
	Filter Filter
	// Mode, unless zero, is the mode of all files. Otherwise new files are private to their owner, and
	// existing ones keep their mode.
	Mode fs.FileMode
	// Prune deletes all files that have no key. Without it, Write deletes a file only if an earlier call
	// saw its key, and the file still has that key's value.
	Prune  bool
	DryRun bool
	// Warn, unless nil, is told about a file whose owner or group could not be kept.
	Warn func(message string)
	// Confirm is atomicfile.Options.Confirm.
	Confirm func(hazard string) error
	// Protect, unless nil, is called before a regular file that this Writer has not written is replaced with
	// next, or deleted, in which case next is nil. If it returns an error, the file is kept and listed as failed.
	Protect func(name string, next []byte) error
	// Pulled, unless nil, reports whether another Writer has written the named file.
	Pulled func(name string) bool
	// Former is maintained by Write. The caller may store it for a later Writer.
	Former Former

	// known holds the hash of each file that an earlier call has written or found to be current.
	known map[string][sha256.Size]byte
	// lstat replaces Root.Lstat in tests, to simulate a file system that ignores case.
	lstat func(root *os.Root, name string) (fs.FileInfo, error)
}

// Result describes one call of Write. All names are relative to the directory.
type Result struct {
	Created, Updated, Deleted []string
	Unchanged                 int
	Skipped                   []string // keys that the filter skipped
	Failed                    []Failure
}

// Failure is a file that could not be written or deleted.
type Failure struct{ Name, Reason string }

// Write updates the directory, and creates it if needed. A file that cannot be written is listed in
// the result, and does not hold up the others.
func (w *Writer) Write(records []command.Record) (*Result, error) {
	w.init()
	if w.lstat == nil {
		w.lstat = (*os.Root).Lstat
	}
	p := pass{
		Writer:   w,
		files:    map[string][]byte{},
		folders:  map[string]bool{},
		listings: map[string]map[string]bool{},
		gone:     map[string]bool{},
		changed:  map[string]bool{},
	}
	p.collect(records)
	var err error
	if !w.DryRun {
		err = os.MkdirAll(w.Dir, dirMode(w.Mode))
	}
	if err == nil {
		p.root, err = openRoot(w.Dir)
	}
	if w.DryRun && errors.Is(err, fs.ErrNotExist) {
		p.Created = slices.Sorted(maps.Keys(p.files))
		return &p.Result, nil
	}
	if err != nil {
		return nil, directoryProblem(w.Dir, err)
	}
	defer func() { _ = p.root.Close() }()
	p.run()
	return &p.Result, nil
}

// Holds reports whether Write has left the named file with the given value.
func (w *Writer) Holds(name string, value []byte) bool { return w.known[name] == sha256.Sum256(value) }

// SetHolds sets the result of Holds for a file that the caller has restored or removed.
func (w *Writer) SetHolds(name string, value []byte, holds bool) {
	w.init()
	if holds {
		w.known[name] = sha256.Sum256(value)
	} else {
		delete(w.known, name)
	}
}

// Hashes holds the hash of each file that a Writer has written or found to be current.
type Hashes map[string][sha256.Size]byte

// Known returns the files that w would delete with their keys.
func (w *Writer) Known() Hashes { return maps.Clone(w.known) }

// SetKnown replaces the result of Known. It leaves out the files that are skipped or have been modified.
func (w *Writer) SetKnown(files Hashes) {
	w.init()
	clear(w.known)
	for name, sum := range files {
		file := path.Join(w.Dir, name)
		if info, err := os.Lstat(file); err != nil || !info.Mode().IsRegular() || w.Filter.Skips(name) {
			continue
		}
		if value, err := os.ReadFile(file); err == nil && sha256.Sum256(value) == sum {
			w.known[name] = sum
		}
	}
}

// Clone returns an independent Writer that knows of the same earlier calls.
func (w *Writer) Clone() *Writer {
	c := *w
	c.known, c.Former = maps.Clone(w.known), maps.Clone(w.Former)
	return &c
}

func (w *Writer) init() {
	if w.known == nil {
		w.known = Hashes{}
	}
	if w.Former == nil {
		w.Former = Former{}
	}
}

// pass holds the state of one call of Write.
type pass struct {
	*Writer
	Result
	root     *os.Root
	files    map[string][]byte          // the desired files
	folders  map[string]bool            // the desired directories
	markers  []string                   // the directories that have a key of their own
	held     []string                   // keys that cannot be written, and whose files must not be deleted
	listings map[string]map[string]bool // the exact names in each directory that has been listed
	gone     map[string]bool            // what a dry run would have deleted
	changed  map[string]bool            // the directories that must be synced
}

func (p *pass) check(name string, err error) {
	if err != nil {
		p.Failed = append(p.Failed, Failure{Name: name, Reason: cause(err).Error()})
	}
}

// collect derives the desired files and directories from the keys.
func (p *pass) collect(records []command.Record) {
	for _, r := range records {
		name := strings.TrimPrefix(r.Key, p.Prefix)
		file, isMarker := strings.CutSuffix(name, "/")
		switch {
		case name != "" && p.Filter.Skips(name):
			p.Skipped = append(p.Skipped, name)
			continue
		case (isMarker || name == "") && len(r.Value) > 0:
			p.check(cmp.Or(name, "./"), errors.New("the key ends in a slash but has a value, which a directory cannot hold"))
			continue
		case name == "":
			continue
		case !fs.ValidPath(file) || file == ".":
			p.check(name, errors.New(`the key has an empty segment, "." or ".."`))
			continue
		case isMarker:
			p.markers, p.folders[file] = append(p.markers, file), true
		default:
			p.files[file] = r.Value
		}
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			p.folders[dir] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.files)) {
		if p.folders[name] {
			p.check(name, errors.New("the key is also a prefix of other keys, and a file cannot also be a directory"))
			p.held = append(p.held, name)
			delete(p.files, name)
		}
	}
}

// run deletes first, because a deleted file may be in the way of a new directory or the reverse.
func (p *pass) run() {
	if p.Prune {
		p.prune(".", false)
	} else {
		p.removeAbandoned()
		p.deleteKnown()
	}
	for _, dir := range p.markers {
		_, err := p.makeDir(dir)
		p.check(dir+"/", err)
	}
	for _, name := range slices.Sorted(maps.Keys(p.files)) {
		p.check(name, p.update(name, p.files[name]))
	}
	for dir := range p.changed {
		p.check(dir+"/", syncDir(p.root, dir))
	}
}

// removeAbandoned removes the temporary files that a killed run has left in the desired directories.
func (p *pass) removeAbandoned() {
	if p.DryRun {
		return
	}
	atomicfile.RemoveAbandoned(p.root, ".")
	for dir := range p.folders {
		atomicfile.RemoveAbandoned(p.root, dir)
	}
}

func (p *pass) wants(name string) bool {
	_, ok := p.files[name]
	return ok || slices.Contains(p.held, name)
}

// prune deletes the files under dir that have no key, and the directories that this leaves empty. It
// does not follow links. It reports whether it has deleted every entry of dir, and at least one. If a
// file needs the place of dir or of a parent, inTheWay is true, and an empty dir counts as emptied too.
func (p *pass) prune(dir string, inTheWay bool) (emptied bool) {
	entries, err := listDir(p.root, dir)
	p.check(dir+"/", err)
	left := len(entries)
	for _, e := range entries {
		switch name := path.Join(dir, e.Name()); {
		case atomicfile.IfAbandoned(p.root, dir, e, p.remove):
			left--
		case p.Filter.Skips(name):
		case e.IsDir():
			_, isFile := p.files[name]
			if p.prune(name, inTheWay || isFile) && !p.folders[name] && p.remove(name) == nil {
				left--
			}
		case p.wants(name), e.Type() == fs.ModeSymlink && p.folders[name]:
		case e.Type().IsRegular(), e.Type() == fs.ModeSymlink:
			if p.deleteFile(name) {
				left--
			}
		}
	}
	return left == 0 && (len(entries) > 0 || inTheWay)
}

// deleteKnown deletes the files whose keys have disappeared since an earlier pass.
func (p *pass) deleteKnown() {
	for _, name := range slices.Sorted(maps.Keys(p.known)) {
		if p.wants(name) {
			continue
		}
		if info, err := p.root.Lstat(name); err != nil || !info.Mode().IsRegular() {
			delete(p.known, name)
			continue
		}
		if value, err := p.root.ReadFile(name); err != nil || sha256.Sum256(value) != p.known[name] {
			p.check(name, cmp.Or(err, errors.New("the key was deleted, but the file is kept because another program has changed it")))
			delete(p.known, name)
			continue
		}
		p.deleteFile(name)
		for dir := path.Dir(name); dir != "." && !p.folders[dir]; dir = path.Dir(dir) {
			if info, err := p.root.Lstat(dir); err != nil || !info.IsDir() || p.remove(dir) != nil {
				break
			}
		}
	}
}

// protect calls Protect if it applies to the named file.
func (p *pass) protect(name string, next []byte) error {
	if info, _ := p.root.Lstat(name); p.Protect == nil || info == nil || !info.Mode().IsRegular() {
		return nil
	}
	if sum, ok := p.known[name]; ok {
		if value, err := p.root.ReadFile(name); err == nil && sha256.Sum256(value) == sum {
			return nil
		}
	}
	return p.Protect(name, next)
}

func (p *pass) deleteFile(name string) bool {
	err := p.protect(name, nil)
	if err == nil {
		err = p.remove(name)
	}
	p.check(name, err)
	if err == nil {
		p.Deleted = append(p.Deleted, name)
		delete(p.known, name)
	}
	return err == nil
}

// remove removes a file or an empty directory.
func (p *pass) remove(name string) error {
	if p.DryRun {
		p.gone[name] = true
		return nil
	}
	p.rememberPermissions(p.root, name)
	if err := p.root.Remove(name); err != nil {
		return err
	}
	delete(p.changed, name)
	p.changed[path.Dir(name)] = true
	return nil
}

// find returns the entry that has exactly this name, or nil. If the file system finds an entry that its
// directory does not list, it ignores case or Unicode normalization, and the entry has another name.
func (p *pass) find(name string) (fs.FileInfo, error) {
	info, err := p.lstat(p.root, name)
	if errors.Is(err, fs.ErrNotExist) || p.gone[name] {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	dir, base := path.Dir(name), path.Base(name)
	if !p.listings[dir][base] {
		entries, err := listDir(p.root, dir)
		if err != nil {
			return nil, err
		}
		p.listings[dir] = map[string]bool{}
		for _, e := range entries {
			p.listings[dir][e.Name()] = true
		}
	}
	if !p.listings[dir][base] {
		return nil, errors.New("the file system does not distinguish " + name + " from an existing name that differs in case or accents")
	}
	return info, nil
}

// makeDir creates dir and its parents. It reports whether dir now exists, which it may not in a dry run.
func (p *pass) makeDir(dir string) (exists bool, err error) {
	if dir == "." {
		return true, nil
	}
	if exists, err := p.makeDir(path.Dir(dir)); !exists {
		return false, err
	}
	switch info, err := p.find(dir); {
	case err != nil:
		return false, err
	case info != nil && !info.IsDir():
		return false, errors.New(dir + " is a file or a symbolic link, not a directory")
	case info != nil || p.DryRun:
		return info != nil, nil
	}
	p.changed[path.Dir(dir)] = true
	if err := p.root.Mkdir(dir, dirMode(p.Mode)); err != nil {
		return false, err
	}
	parent, err := p.root.Stat(path.Dir(dir))
	if err == nil {
		err = p.root.Chmod(dir, dirMode(p.Mode)|parent.Mode()&fs.ModeSetgid) // regardless of the umask, as for files
	}
	if err == nil {
		err = p.restoreDir(dir)
	}
	return err == nil, err
}

// update writes one file, unless it is current.
func (p *pass) update(name string, value []byte) error {
	var old fs.FileInfo
	dirExists, err := p.makeDir(path.Dir(name))
	if dirExists {
		old, err = p.find(name)
	}
	switch {
	case err != nil:
		return err
	case old != nil && !old.Mode().IsRegular() && old.Mode().Type() != fs.ModeSymlink:
		return errors.New("a directory or a special file has that name")
	case old != nil && p.isCurrent(name, old, value):
		p.Unchanged++
		p.known[name] = sha256.Sum256(value)
		return nil
	case old != nil:
		if err := p.protect(name, value); err != nil {
			return err
		}
	}
	if !p.DryRun {
		if err := p.replaceFile(name, value); err != nil {
			return err
		}
		delete(p.Former, name)
		p.changed[path.Dir(name)], p.known[name] = true, sha256.Sum256(value)
	}
	if old == nil {
		p.Created = append(p.Created, name)
	} else {
		p.Updated = append(p.Updated, name)
	}
	return nil
}

func (p *pass) isCurrent(name string, info fs.FileInfo, value []byte) bool {
	if !info.Mode().IsRegular() || info.Size() != int64(len(value)) || (p.Mode != 0 && info.Mode().Perm() != p.Mode) {
		return false
	}
	current, err := p.root.ReadFile(name)
	return err == nil && bytes.Equal(current, value)
}
