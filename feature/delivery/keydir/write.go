package keydir

import (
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
	// OnlyChanges makes Write assume that the files for which Holds is true have not been touched since.
	// Write clears it if the directory has lost an entry at its top level, as when it was emptied.
	OnlyChanges bool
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
	// Cache is maintained by Write, and shared with clones. The caller may share it with other Writers of the same directory.
	Cache Cache

	// known holds the hash of each file that an earlier call has written or found to be current.
	known map[string][sha256.Size]byte
	// lstat replaces Root.Lstat in tests, to simulate a file system that ignores case.
	lstat func(root *os.Root, name string) (fs.FileInfo, error)
	// syncAll replaces atomicfile.SyncAll in tests.
	syncAll func([]*os.File) []error
}

// Result describes one call of Write. All names are relative to the directory.
type Result struct {
	Created, Updated, Deleted []string
	Unchanged                 int
	Skipped                   []string // keys that the filter skipped
	Failed                    []Failure
	// Touched holds the files that have their key's value, and were written or may have been modified since
	// an earlier Write with the same Cache. It is empty in a dry run.
	Touched map[string]bool
	// HasOthers is set if the directory has an entry that has no key, and is not skipped.
	HasOthers bool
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
	if w.syncAll == nil {
		w.syncAll = atomicfile.SyncAll
	}
	p := pass{
		Writer:   w,
		Touched:  map[string]bool{},
		maxOpen:  batchSize(),
		files:    make(map[string][]byte, len(records)),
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
		p.Created = p.names
		return &p.Result, nil
	}
	if err != nil {
		return nil, directoryProblem(w.Dir, err)
	}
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
		info, err := os.Lstat(file)
		if err != nil || !info.Mode().IsRegular() || w.Filter.Skips(name) {
			continue
		}
		if w.Cache.holds(name, info, sum, func(flag int) (*os.File, error) { return os.OpenFile(file, flag, 0) }) {
			w.known[name] = sum
		}
	}
}

// Clone returns an independent Writer that knows of the same earlier calls.
func (w *Writer) Clone() *Writer {
	w.init()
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
	if w.Cache == nil {
		w.Cache = Cache{}
	}
}

// pass holds the state of one call of Write.
type pass struct {
	*Writer
	Result
	root     *os.Root
	files    map[string][]byte          // the desired files
	names    []string                   // their names, in order
	folders  map[string]bool            // the desired directories
	markers  []string                   // the directories that have a key of their own
	held     []string                   // keys that cannot be written, and whose files must not be deleted
	listings map[string]map[string]bool // the exact names in each directory that has been listed
	gone     map[string]bool            // what a dry run would have deleted
	changed  map[string]bool            // the directories that must be synced

	open    []folder      // root, and the directories down to the current one
	pending []pendingFile // the current batch
	left    []folder      // the other directories that are open for that batch
	maxOpen int           // limits pending and left together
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
			p.names, p.files[file] = append(p.names, file), r.Value
		}
		for dir := path.Dir(file); dir != "." && !p.folders[dir]; dir = path.Dir(dir) {
			p.folders[dir] = true
		}
	}
	slices.Sort(p.names)
	p.names = slices.DeleteFunc(p.names, func(name string) bool {
		if p.folders[name] {
			p.check(name, errors.New("the key is also a prefix of other keys, and a file cannot also be a directory"))
			p.held = append(p.held, name)
			delete(p.files, name)
		}
		return p.folders[name]
	})
}

// run deletes first, because a deleted file may be in the way of a new directory or the reverse.
func (p *pass) run() {
	if p.Prune {
		p.prune(p.root, ".", false)
	} else {
		p.deleteKnown()
	}

	p.open = []folder{{p.root, "."}}
	defer func() { closeFolders(slices.Concat(p.open, p.left)) }()
	_ = p.list(p.open[0]) // The lookup of an entry reports the error.
	for name := range p.known {
		top, _, _ := strings.Cut(name, "/")
		p.OnlyChanges = p.OnlyChanges && p.listings["."][top]
	}
	for _, dir := range p.markers {
		_, err := p.enter(dir)
		p.check(dir+"/", err)
	}
	for _, name := range p.names {
		p.check(name, p.update(name, p.files[name]))
	}
	p.commit()
	p.syncFolders()
	maps.DeleteFunc(p.Cache, func(name string, _ cachedFile) bool { return !p.wants(name) })
}

func (p *pass) wants(name string) bool {
	_, ok := p.files[name]
	return ok || slices.Contains(p.held, name)
}

// prune deletes the files under dir that have no key, and the directories that this leaves empty. It
// does not follow links. It reports whether it has deleted every entry of dir, and at least one. If a
// file needs the place of dir or of a parent, inTheWay is true, and an empty dir counts as emptied too.
func (p *pass) prune(parent *os.Root, dir string, inTheWay bool) (emptied bool) {
	var entries []fs.DirEntry
	root, err := parent.OpenRoot(path.Base(dir))
	if err == nil {
		defer func() { _ = root.Close() }()
		entries, err = listDir(root, ".")
	}
	p.check(dir+"/", err)
	left := len(entries)
	for _, e := range entries {
		switch name := path.Join(dir, e.Name()); {
		case atomicfile.IfAbandoned(p.root, dir, e, p.remove):
			left--
		case p.Filter.Skips(name):
		case e.IsDir():
			_, isFile := p.files[name]
			if p.prune(root, name, inTheWay || isFile) && !p.folders[name] && p.remove(name) == nil {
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
	var unwanted []string
	for name := range p.known {
		if !p.wants(name) {
			unwanted = append(unwanted, name)
		}
	}
	slices.Sort(unwanted)
	for _, name := range unwanted {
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
	if p.Protect == nil {
		return nil
	}
	if info, _ := p.root.Lstat(name); info == nil || !info.Mode().IsRegular() {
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

// update adds one file to the batch, unless it is current.
func (p *pass) update(name string, value []byte) (err error) {
	var old fs.FileInfo
	f := pendingFile{name: name, sum: sha256.Sum256(value)}
	if p.OnlyChanges && p.known[name] == f.sum {
		p.Unchanged++
		return nil
	}
	if f.in, err = p.enter(path.Dir(name)); f.in.Root != nil {
		old, err = p.find(f.in, name)
	}
	switch {
	case err != nil:
		return err
	case old == nil:
		f.isNew = true
	case !old.Mode().IsRegular() && old.Mode().Type() != fs.ModeSymlink:
		return errors.New("a directory or a special file has that name")
	case old.Size() == int64(len(value)) && p.isCurrent(f, old):
		p.Unchanged++
		p.known[name] = f.sum
		if cached := p.Cache[name]; !p.DryRun && !cached.reported {
			cached.reported = true
			p.Cache[name], p.Touched[name] = cached, true
		}
		return nil
	default:
		if err := p.protect(name, value); err != nil {
			return err
		}
	}
	if p.DryRun {
		p.count(f)
		return nil
	}
	return p.add(f, value)
}

// isCurrent reports whether the existing entry that info describes equals f.
func (p *pass) isCurrent(f pendingFile, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() || (p.Mode != 0 && info.Mode().Perm() != p.Mode) {
		return false
	}
	return p.Cache.holds(f.name, info, f.sum, func(flag int) (*os.File, error) { return f.in.OpenFile(path.Base(f.name), flag, 0) })
}
