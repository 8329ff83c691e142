package keydir

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// A pass visits names in order, and keeps the directories above the current one open. It thus checks and lists each
// directory once, and looks up a file in one step, however deep it is.

// folder is an open directory.
type folder struct {
	*os.Root
	path string // relative to the Writer's directory
}

// contains reports whether dir is f or lies below it.
func (f folder) contains(dir string) bool {
	rest, ok := strings.CutPrefix(dir, f.path)
	return f.path == "." || (ok && (rest == "" || rest[0] == '/'))
}

// enter opens dir, and creates it and its parents if needed. In a dry run, it returns a zero folder instead of creating one.
func (p *pass) enter(dir string) (folder, error) {
	if p.root == nil {
		return folder{}, nil
	}
	for !p.open[len(p.open)-1].contains(dir) {
		p.left, p.open = append(p.left, p.open[len(p.open)-1]), p.open[:len(p.open)-1]
	}
	if len(p.pending) == 0 || len(p.pending)+len(p.left) >= p.maxOpen {
		p.commit()
	}
	for {
		parent := p.open[len(p.open)-1]
		if parent.path == dir {
			return parent, nil
		}
		start := 0
		if parent.path != "." {
			start = len(parent.path) + 1
		}
		base, _, _ := strings.Cut(dir[start:], "/")
		child, err := p.openChild(parent, dir[:start+len(base)])
		if child.Root == nil {
			return folder{}, err
		}
		p.open = append(p.open, child)
	}
}

// openChild implements enter for a directory in parent.
func (p *pass) openChild(parent folder, dir string) (child folder, err error) {
	info, err := p.find(parent, dir)
	switch {
	case err != nil:
	case info != nil && !info.IsDir():
		err = errors.New(dir + " is a file or a symbolic link, not a directory")
	case info == nil && p.dryRun:
		return folder{}, nil
	case info == nil:
		err = p.makeDir(parent, dir)
	}
	if err != nil {
		return folder{}, err
	}
	if child.Root, err = parent.OpenRoot(path.Base(dir)); err != nil {
		return folder{}, err
	}
	child.path, p.exact[dir] = dir, true
	p.examineFolder(child)
	return child, nil
}

// examineFolder adds the entries of f that have no key to Others, if the pass looks at all files.
func (p *pass) examineFolder(f folder) {
	if !p.Examined || p.listings[f.path] != nil {
		return
	}
	_ = p.list(f) // The lookup of an entry reports the error.
	abandoned := false
	for base := range p.listings[f.path] {
		if strings.HasPrefix(base, atomicfile.TemporaryPrefix) {
			abandoned = true
		} else if name := path.Join(f.path, base); !p.Wants(name) {
			p.Others = append(p.Others, name)
		}
	}
	if abandoned && !p.dryRun {
		atomicfile.RemoveAbandoned(f, ".")
	}
}

// makeDir creates dir in parent.
func (p *pass) makeDir(parent folder, dir string) error {
	base := path.Base(dir)
	p.begin()
	p.changed[parent.path] = true
	if err := parent.Mkdir(base, dirMode(p.Mode)); err != nil {
		return err
	}
	p.noteCreated(parent, base)
	p.listings[dir] = map[string]bool{}
	p.Manifest.Folders.Set(dir, folderID(p.path(dir)))
	info, err := parent.Stat(".")
	if err == nil {
		err = parent.Chmod(base, dirMode(p.Mode)|info.Mode()&fs.ModeSetgid) // regardless of the umask, as for files
	}
	if err == nil {
		err = p.restoreDir(parent, dir)
	}
	return err
}

func (p *pass) noteCreated(f folder, base string) {
	if names := p.listings[f.path]; names != nil {
		names[base] = true
	}
}

// list reads the names in f.
func (p *pass) list(f folder) error {
	dir, err := f.OpenFile(".", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	listing := make(map[string]bool, len(names))
	for _, base := range names {
		listing[base] = true
	}
	p.listings[f.path] = listing
	return nil
}

// find returns the entry of f that has exactly this name, or nil. If the file system finds an entry that its
// directory does not list, it ignores case or Unicode normalization, and the entry has another name.
func (p *pass) find(f folder, name string) (fs.FileInfo, error) {
	base := path.Base(name)
	info, err := p.lstat(f.Root, base)
	if errors.Is(err, fs.ErrNotExist) || p.gone[name] {
		return nil, nil
	}
	if _, claimed := p.Manifest.Files.Entries[name]; !p.Examined && (claimed || p.exact[name]) { // A large folder need not be listed.
		return info, err
	}
	if err == nil && !p.listings[f.path][base] {
		err = p.list(f)
	}
	if err == nil && !p.listings[f.path][base] {
		err = errors.New("the file system does not distinguish " + name + " from an existing name that differs in case or accents")
	}
	return info, err
}

// closeFolders closes directories that no pending file needs.
func closeFolders(folders []folder) {
	for _, f := range folders {
		_ = f.Close()
	}
}
