package keydir

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// deleteUnwanted deletes the files and folders that have no key, as far as the Writer may.
func (p *pass) deleteUnwanted() {
	if p.Prune && p.Examined {
		p.prune(p.root, ".")
	}
	scope := p.Scope
	if p.KeepsFiles && !p.Prune {
		scope = slices.DeleteFunc(slices.Clone(scope), func(name string) bool { return !p.NeedsPlaceOf(name) })
	}
	for _, name := range scope {
		if !p.wantsFile(name) {
			p.deleteClaimed(name)
		}
	}
	for _, name := range slices.Backward(scope) {
		_, claimed := p.Manifest.Folders.Entries[name]
		needsPlace := p.wantsFile(name) && (claimed || (p.Prune && !p.Holds(name, p.files[name].sum)))
		if p.folders[name] == 0 && (claimed || needsPlace) {
			p.removeFolder(name, needsPlace)
		}
	}
}

// prune deletes the files under dir that have no key. It does not follow links.
func (p *pass) prune(parent *os.Root, dir string) {
	var entries []fs.DirEntry
	root, err := parent.OpenRoot(path.Base(dir))
	if err == nil {
		defer func() { _ = root.Close() }()
		entries, err = listDir(root, ".")
	}
	p.check(dir+"/", err)
	for _, e := range entries {
		switch name := path.Join(dir, e.Name()); {
		case atomicfile.IfAbandoned(p.root, dir, e, p.remove), p.Filter.Skips(name):
		case e.IsDir():
			p.prune(root, name)
		case p.wantsFile(name), e.Type() == fs.ModeSymlink && p.folders[name] > 0:
		case e.Type().IsRegular(), e.Type() == fs.ModeSymlink:
			p.deleteFile(name)
		}
	}
}

// deleteClaimed deletes a file whose key is gone, unless it is another program's.
func (p *pass) deleteClaimed(name string) {
	claim, claimed := p.Manifest.Files.Entries[name]
	if !claimed && (!p.Prune || p.Examined) {
		return
	}
	info, err := p.root.Lstat(name)
	switch {
	case err != nil || !info.Mode().IsRegular():
	case p.Prune && p.Examined: // prune has tried.
		return
	case p.Prune || p.isUnmodified(name):
		p.deleteFile(name)
		return
	case !claim.Borrowed && !p.dryRun && p.Warn != nil:
		p.Warn("the key of " + p.path(name) + " was deleted, but the file is kept because another program has changed it")
	}
	p.release(name)
}

func (p *pass) deleteFile(name string) {
	err := p.remove(name)
	p.check(name, err)
	if err == nil {
		p.Deleted = append(p.Deleted, name)
		p.release(name)
	}
}

// release forgets a file.
func (p *pass) release(name string) {
	if !p.dryRun {
		p.Manifest.Files.Delete(name)
		delete(p.cache, name)
	}
}

// removeFolder removes a folder that a Writer has made, if it has no files, and reports whether it is gone. If a file
// needs its place, a folder that came with adopted files goes too, and with Prune any folder.
func (p *pass) removeFolder(dir string, needsPlace bool) (removed bool) {
	id, claimed := p.Manifest.Folders.Entries[dir]
	defer func() {
		if removed && !p.dryRun {
			p.Manifest.Folders.Delete(dir)
			delete(p.exact, dir)
		}
	}()
	now := folderID(p.path(dir))
	if now == 0 || p.gone[dir] {
		return true
	}
	givesWay := needsPlace && (claimed || p.Prune)
	if id != now && !givesWay {
		return false
	}
	entries, err := listDir(p.root, dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		gone := p.gone[name] || atomicfile.IfAbandoned(p.root, dir, e, p.remove)
		if !gone && !(e.IsDir() && p.removeFolder(name, needsPlace)) {
			return false
		}
	}
	if p.remove(dir) != nil { // A file that needs the place reports the failure.
		return false
	}
	p.Folders = append(p.Folders, dir)
	return true
}

// remove removes a file or an empty directory.
func (p *pass) remove(name string) error {
	if p.dryRun {
		p.gone[name] = true
		return nil
	}
	p.begin()
	p.rememberPermissions(p.root, name)
	if err := p.root.Remove(name); err != nil {
		return err
	}
	delete(p.changed, name)
	p.changed[path.Dir(name)] = true
	return nil
}
