package keydir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Writer makes a directory equal to the keys that Want has been given. After the first Write, it looks only at the
// names whose keys have changed, unless Examine is set.
type Writer struct {
	Dir    string
	Filter Filter
	// Mode, unless zero, is the mode of all files. Otherwise new files are private to their owner, and
	// existing ones keep their mode.
	Mode fs.FileMode
	// Prune deletes all files that have no key. Without it, Write deletes only the unmodified files of its manifest,
	// and with KeepsFiles only those whose place a key needs.
	Prune, KeepsFiles bool
	// SparesLocal makes a key fail instead of replacing a file that comes from no key.
	SparesLocal bool
	// Examine makes the next Write look at all files, so that it finds local changes. Write clears it.
	Examine bool
	// Warn, unless nil, is told about a file that is kept, or whose owner or group could not be.
	Warn func(message string)
	// Confirm is atomicfile.Options.Confirm.
	Confirm func(hazard string) error
	// Replaces, unless nil, is called before a regular file that this Writer has not written is replaced with next.
	Replaces func(name string, next []byte)
	// Pulled, unless nil, reports whether a Writer with another manifest has written the named file, and it is unmodified.
	Pulled func(name string) bool
	// Manifest is maintained by Write, and saved in Store unless that is nil. The caller that reads it must call Settle.
	Manifest Manifest
	Store    *localstate.Store
	// Others holds the entries that had no key when all files were last examined, without the contents of folders.
	Others []string

	wanted
	cache cache
	// exact holds the folders whose names are known to have the right case and accents.
	exact map[string]bool
	// lstat replaces Root.Lstat in tests, to simulate a file system that ignores case.
	lstat func(root *os.Root, name string) (fs.FileInfo, error)
	// syncAll replaces atomicfile.SyncAll in tests.
	syncAll func([]*os.File) []error
}

// Result describes one call of Write or Plan. All names are relative to the directory.
type Result struct {
	Created, Updated, Deleted []string
	Unchanged                 int
	Skipped                   []string // keys that the filter skipped, although they are not excluded
	Failed                    []Failure
	// Folders holds the folders that are removed, and those that are created for a key of their own.
	Folders []string
	// Scope holds the names that were looked at, in order. Examined is set if those are all.
	Scope    []string
	Examined bool
	// Touched holds the files that have their key's value, and were written or may have been modified since
	// an earlier Write. It is empty for Plan.
	Touched []string
}

// Failure is a file that could not be written or deleted.
type Failure struct{ Name, Reason string }

// errLocalFile is the failure that Writer.SparesLocal causes.
var errLocalFile = errors.New("it is a local file, which a new key would replace; move it away, or add --allow overwrite")

// Write updates the directory, and creates it if needed. A file that cannot be written is listed in
// the result, and does not hold up the others.
func (w *Writer) Write() (*Result, error) {
	if err := os.MkdirAll(w.Dir, dirMode(w.Mode)); err != nil {
		return nil, directoryProblem(w.Dir, err)
	}
	r, err := w.newPass(false).run()
	if err != nil {
		return nil, err
	}
	w.Examine, w.outdated = false, map[string]bool{}
	for _, f := range r.Failed {
		if name := strings.TrimSuffix(f.Name, "/"); w.invalid[f.Name] == nil && name != "." {
			w.outdated[name] = true
		}
	}
	w.finish()
	return r, nil
}

// Plan returns what Write would do.
func (w *Writer) Plan() (*Result, error) { return w.newPass(true).run() }

// Trial is like Plan, but examines all files, does not call Replaces, and uses the argument instead of Prune.
func (w *Writer) Trial(prune bool) (*Result, error) {
	w.init()
	trial := *w
	trial.Examine, trial.Prune, trial.Replaces = true, prune, nil
	defer func() { w.Others = trial.Others }()
	return trial.Plan()
}

// Retouch makes the next Write list all current files in Result.Touched.
func (w *Writer) Retouch() {
	clear(w.cache)
	w.Examine = true
}

func (w *Writer) init() {
	if w.files != nil {
		return
	}
	w.wanted = wanted{map[string]wantedFile{}, map[string]bool{}, map[string]int{}, map[string]error{}, map[string]bool{}, map[string]bool{}}
	w.cache, w.exact, w.Examine = cache{}, map[string]bool{}, true
	if w.lstat == nil {
		w.lstat = (*os.Root).Lstat
	}
	if w.syncAll == nil {
		w.syncAll = atomicfile.SyncAll
	}
}

// pass holds the state of one call of Write or Plan.
type pass struct {
	*Writer
	Result
	dryRun   bool
	begun    bool // see begin
	root     *os.Root
	listings map[string]map[string]bool // the exact names in each directory that has been listed
	gone     map[string]bool            // what a dry run would have deleted
	changed  map[string]bool            // the directories that must be synced

	open    []folder      // root, and the directories down to the current one
	pending []pendingFile // the current batch
	left    []folder      // the other directories that are open for that batch
	maxOpen int           // limits pending and left together
}

func (w *Writer) newPass(dryRun bool) *pass {
	w.init()
	for name := range w.Manifest.Files.Entries { // One sample shows whether the directory has been emptied.
		if _, err := os.Lstat(w.path(name)); err != nil && !w.outdated[name] {
			w.Examine = true
		}
		break
	}
	p := &pass{Writer: w, dryRun: dryRun, maxOpen: batchSize(), listings: map[string]map[string]bool{}, gone: map[string]bool{}, changed: map[string]bool{}}
	p.Scope, p.Examined = slices.Collect(maps.Keys(w.outdated)), w.Examine
	if p.Examined {
		p.Scope = slices.AppendSeq(slices.AppendSeq(p.Scope, maps.Keys(w.files)), maps.Keys(w.folders))
		p.Scope = slices.AppendSeq(slices.AppendSeq(p.Scope, maps.Keys(w.Manifest.Files.Entries)), maps.Keys(w.Manifest.Folders.Entries))
		w.Others = nil
	}
	slices.Sort(p.Scope)
	p.Scope = slices.DeleteFunc(slices.Compact(p.Scope), func(name string) bool { return !w.Wants(name) && w.Filter.Skips(name) })
	p.Skipped = slices.Sorted(maps.Keys(w.skipped))
	for _, name := range slices.Sorted(maps.Keys(w.invalid)) {
		p.check(name, w.invalid[name])
	}
	return p
}

func (p *pass) check(name string, err error) {
	if err != nil {
		p.Failed = append(p.Failed, Failure{Name: name, Reason: cause(err).Error()})
	}
}

// run deletes first, because a deleted file may be in the way of a new directory or the reverse.
func (p *pass) run() (_ *Result, err error) {
	p.root, err = openRoot(p.Dir)
	if err != nil && !(p.dryRun && errors.Is(err, fs.ErrNotExist)) {
		return nil, directoryProblem(p.Dir, err)
	}
	if p.root != nil {
		p.open = []folder{{p.root, "."}}
		defer func() { closeFolders(slices.Concat(p.open, p.left)) }()
		p.deleteUnwanted()
		p.examineFolder(p.open[0])
	}
	for _, name := range p.Scope {
		if p.markers[name] {
			p.check(name+"/", p.updateMarker(name))
		}
		if p.wantsFile(name) {
			p.check(name, p.update(name))
		}
	}
	p.commit()
	p.syncFolders()

	p.Unchanged = len(p.files) - len(p.Created) - len(p.Updated)
	for _, f := range p.Failed {
		if p.wantsFile(f.Name) {
			p.Unchanged--
		}
	}
	return &p.Result, nil
}

// begin must precede each change on disk. It saves all changes that the pass may make.
func (p *pass) begin() {
	if p.begun {
		return
	}
	p.begun = true
	files := map[string]Claim{}
	var folders []string
	for _, name := range p.Scope {
		claim, claimed := p.Manifest.Files.Entries[name]
		if f, ok := p.files[name]; ok && claim.Sum != f.sum {
			files[name] = Claim{Sum: f.sum}
		} else if !ok && claimed {
			files[name] = Claim{}
		}
		if p.folders[name] > 0 {
			folders = append(folders, name)
		} else if p.wantsFile(name) {
			folders = append(folders, path.Dir(name))
		}
	}
	p.Expect(files, folders)
}

func (p *pass) updateMarker(dir string) error {
	if folderID(p.path(dir)) == 0 {
		p.Folders = append(p.Folders, dir)
	}
	_, err := p.enter(dir)
	return err
}

// update adds one file to the batch, unless it is current.
func (p *pass) update(name string) (err error) {
	if p.folders[name] > 0 {
		return errors.New("the key is also a prefix of other keys, and a file cannot also be a directory")
	}
	var old fs.FileInfo
	f := pendingFile{name: name, wantedFile: p.files[name]}
	if f.in, err = p.enter(path.Dir(name)); f.in.Root != nil {
		old, err = p.find(f.in, name)
	}
	switch {
	case err != nil:
		return err
	case old == nil:
		f.isNew = true
	case old.IsDir():
		return errors.New("a directory has that name, and it has other files or was not made by a pull")
	case !old.Mode().IsRegular() && old.Mode().Type() != fs.ModeSymlink:
		return errors.New("a special file has that name")
	case old.Size() == int64(len(f.value)) && p.isCurrent(f, old):
		p.keep(f)
		return nil
	case old.Size() > 0 && p.isSpared(name) && !slices.Contains(p.replaceable(f), p.SumOf(name)):
		return errLocalFile
	case p.Replaces != nil && old.Mode().IsRegular() && !p.isUnmodified(name):
		p.Replaces(name, f.value)
	}
	if p.dryRun {
		p.count(f)
		return nil
	}
	return p.add(f)
}

// isSpared reports whether SparesLocal applies to an existing file.
func (p *pass) isSpared(name string) bool { return p.SparesLocal && !p.Prune && !p.Made(name) }

// replaceable returns the hashes that a spared file may have, because its key has or had that value.
func (p *pass) replaceable(f pendingFile) []localstate.Sum {
	if claim, claimed := p.Manifest.Files.Entries[f.name]; claimed {
		return []localstate.Sum{f.sum, claim.Sum}
	}
	return []localstate.Sum{f.sum}
}

// keep claims a file that has its key's value already.
func (p *pass) keep(f pendingFile) {
	switch claim := p.Manifest.Files.Entries[f.name]; {
	case p.dryRun:
		return
	case claim == Claim{Sum: f.sum}:
	case !p.isSpared(f.name):
		p.Adopt(f.name, f.sum)
	default:
		if borrowed := (Claim{Sum: f.sum, Borrowed: true}); claim != borrowed {
			p.Manifest.Files.Set(f.name, borrowed)
		}
		return
	}
	if cached := p.cache[f.name]; !cached.reported {
		cached.reported = true
		p.cache[f.name], p.Touched = cached, append(p.Touched, f.name)
	}
}

// isCurrent reports whether the existing entry that info describes equals f.
func (p *pass) isCurrent(f pendingFile, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() || (p.Mode != 0 && info.Mode().Perm() != p.Mode) {
		return false
	}
	return p.cache.holds(f.name, info, f.sum, func(flag int) (*os.File, error) { return f.in.OpenFile(path.Base(f.name), flag, 0) })
}

// isUnmodified reports whether the named file is as a Writer has left it.
func (p *pass) isUnmodified(name string) bool {
	_, claimed := p.Manifest.Files.Entries[name]
	return claimed && p.Holds(name, p.SumOf(name))
}
