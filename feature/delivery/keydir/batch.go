package keydir

import (
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Files are written in batches, so that many can share one flush of the disk. A file gets its name only after
// that flush, so a power loss leaves it with its old or its new contents.

// maxBatch is the largest number of files and directories that a batch keeps open.
const maxBatch = 2048

// batchSize returns maxBatch, or less if the process may not open that many files.
func batchSize() int {
	var limit syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) // Without a result, each file is a batch.
	return int(max(1, min(maxBatch, limit.Cur/4)))
}

// pendingFile is a file that has been written under a temporary name.
type pendingFile struct {
	*atomicfile.Replacement
	in   folder
	name string
	wantedFile
	isNew bool
}

// add writes a file, and adds it to the batch. A new file is private by default, because ACLs may protect its key.
func (p *pass) add(f pendingFile) (err error) {
	p.begin()
	options := atomicfile.Options{Privacy: atomicfile.Private, Mode: p.Mode, Former: p.Manifest.Former.Entries[f.name], Warn: p.Warn, Confirm: p.Confirm}
	f.Replacement, err = atomicfile.Prepare(f.in, path.Base(f.name), options, func(w io.Writer) error {
		_, err := w.Write(f.value)
		return err
	})
	if err == nil {
		p.pending = append(p.pending, f)
	}
	return err
}

// commit syncs and renames the files of the batch, and closes the directories that only they have needed.
func (p *pass) commit() {
	var files []*os.File
	for _, f := range p.pending {
		files = append(files, f.File)
	}
	for i, err := range p.syncAll(files) {
		f := p.pending[i]
		if err == nil && f.isNew {
			err = p.checkStillFree(f)
		}
		if err := f.Finish(err); err != nil {
			p.check(f.name, err)
			continue
		}
		p.Manifest.Former.Delete(f.name)
		p.Manifest.Files.Set(f.name, Claim{Sum: f.sum})
		delete(p.cache, f.name)
		p.noteCreated(f.in, path.Base(f.name))
		p.changed[f.in.path], p.Touched = true, append(p.Touched, f.name)
		p.count(f)
	}
	closeFolders(p.left)
	p.pending, p.left = p.pending[:0], p.left[:0]
}

// checkStillFree fails if the name of a new file has been taken since the batch began. That may have been another
// program, or an earlier file whose name the file system does not distinguish.
func (p *pass) checkStillFree(f pendingFile) error {
	info, err := p.find(f.in, f.name)
	if err == nil && info != nil && p.isSpared(f.name) {
		return errLocalFile
	}
	return err
}

// count adds a written file to the result.
func (p *pass) count(f pendingFile) {
	if f.isNew {
		p.Created = append(p.Created, f.name)
	} else {
		p.Updated = append(p.Updated, f.name)
	}
}

// syncFolders makes the changes to the entries of directories durable.
func (p *pass) syncFolders() {
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(p.changed)), p.maxOpen) {
		var names []string
		var files []*os.File
		for _, dir := range batch {
			var file *os.File
			f, err := p.enter(dir)
			if err == nil {
				file, err = f.OpenFile(".", os.O_RDONLY|syscall.O_NONBLOCK, 0)
			}
			p.check(dir+"/", err)
			if err == nil {
				names, files = append(names, dir), append(files, file)
			}
		}
		for i, err := range p.syncAll(files) {
			p.check(names[i]+"/", err)
			_ = files[i].Close()
		}
	}
}
