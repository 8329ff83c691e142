package edgedb

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/revocation"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Open opens or creates the replica in dir, which only one process may use. It verifies the whole
// replica. If that is corrupt, or if the disk cannot be written, Open leaves the file as it is and
// returns a replica that serves what can be read; see Corruptions and DiskError. log may be nil.
func Open(dir string, log hclog.Logger) (*Replica, error) {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	r := &Replica{dir: dir, log: log}
	if err := r.open(); err != nil {
		return nil, fmt.Errorf("open %s: %w", r.path(replicaName), err)
	}
	return r, nil
}

// Exists reports whether dir holds the file of a replica.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, replicaName))
	return err == nil
}

// Path returns the path of the replica's file.
func (r *Replica) Path() string { return r.path(replicaName) }

// HeadAtOpen returns the last head that Open has found in the files beside the replica, or zero. It shows how
// far a replica had come before it lost all its commits.
func (r *Replica) HeadAtOpen() Head { return r.headAtOpen }

func (r *Replica) path(name string) string { return filepath.Join(r.dir, name) }

func (r *Replica) open() error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}

	r.loadDeletedTokens()
	r.settings = readSettings(r.path(settingsName))
	spare := readSpare(r.path(spareName), r.settings.catalog)
	s, cause := r.loadOrCreate()
	if cause != nil {
		var err error
		if s, err = r.rescueFile(spare); err != nil {
			return err
		}
	}

	var corruption error
	if errors.Is(cause, command.ErrCorrupt) {
		corruption, cause = cause, nil
	}
	cause = cmp.Or(cause, removeFiles(r.path(newName)))
	if checkDisk(r.dir) != nil { // updates and revocations need the space more than a download does
		cause = cmp.Or(cause, removeFiles(r.path(workName)))
	}
	r.setDiskError(cmp.Or(cause, checkDisk(r.dir)))

	r.headFile = headFile{path: r.path(headName)}
	p, ok := r.headFile.read()
	r.headAtOpen = p.head
	if spare != nil && spare.meta.head.Revision > p.head.Revision {
		r.headAtOpen = spare.meta.head
	}
	if ok && p.commit == s.meta.commit {
		s.Head, s.meta.head, s.meta.certified = p.head, p.head, p.certified
	} else if spare != nil && spare.meta.commit == s.meta.commit {
		s.Head, s.meta.head, s.meta.certified = spare.meta.head, spare.meta.head, spare.meta.certified
	}
	r.certified.Store(s.meta.certified)
	r.current.Store(s)

	recorded, incomplete := r.openUnstored() // revocations need the space more than the spare copies do
	if spare.hasLaterCatalog(s) {
		r.setInMemory(s.Head.WithCatalogOf(spare.meta.head), spare.catalog.DiffFrom(s.Catalog))
	} else if corruption != nil && (spare == nil || spare.meta.commit != s.meta.commit) {
		r.salvageCatalog(p)
	} else {
		r.saveSpare(s)
	}
	if corruption != nil {
		s.reader.file.note(corruption)
	}

	r.applyUnstored(recorded, incomplete, spare)
	r.resumeWork()
	return nil
}

// loadOrCreate opens the file for writing, and creates it if it is missing.
func (r *Replica) loadOrCreate() (*snapshot, error) {
	s, err := r.load()
	if errors.Is(err, fs.ErrNotExist) {
		return r.rewrite(nil, meta{}, nil)
	}
	return s, err
}

// openExisting checks the pages of the existing file, and opens it for writing.
func (r *Replica) openExisting() (*file, error) {
	path := r.path(replicaName)
	// The last process may have stopped before it had synced its last commit or rename.
	if err := syncWritable(path); err != nil {
		return nil, err
	}
	if err := atomicfile.Sync(r.dir); err != nil {
		return nil, err
	}
	if err := cmp.Or(boltfile.CheckMetas(path), boltfile.Verify(path)); err != nil {
		_, ofSystem := errors.AsType[*fs.PathError](err)
		if ofSystem = ofSystem || disk.Remedy(err) != ""; (ofSystem && !errors.Is(err, syscall.EIO)) || errors.Is(err, command.ErrCorrupt) {
			return nil, err // an error of the system does not show that the file is corrupt
		}
		return nil, command.ErrCorrupt.With("%s: %v", replicaName, err)
	}
	return openDurable(path, hclog.NewNullLogger()) // the caller logs corruption
}

// load opens and verifies the existing file.
func (r *Replica) load() (*snapshot, error) {
	f, err := r.openExisting()
	if err != nil {
		return nil, err
	}
	defer f.release()
	rd, err := f.read()
	if err != nil {
		return nil, err
	}
	m, catalog, err := rd.load()
	if err != nil {
		rd.release()
		return nil, err
	}
	f.log = r.log
	return newSnapshot(rd, m, catalog, decodeCatalog(catalog)), nil
}

// syncWritable syncs a file, and fails if it cannot be opened for writing.
func syncWritable(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// Close closes the replica, after a running write has ended. Later views and writes fail with
// command.ErrStopping. Open views stay valid.
func (r *Replica) Close() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.publishing.Lock()
	defer r.publishing.Unlock()
	if r.closed.Swap(true) {
		return nil
	}
	s := r.current.Load()
	close(s.replaced)
	s.reader.release()
	r.watches.WakeAll()
	if r.work != nil && r.work.file.firstCorruption() != nil {
		r.eraseWork()
	}
	r.closeWork()
	if err := r.headFile.close(); err != nil {
		return fmt.Errorf("close the replica: %w", err)
	}
	return nil
}

// Erase removes every file of the replica, which must have been closed.
func (r *Replica) Erase() error {
	if !r.closed.Load() {
		return errors.New("cannot erase a replica that is open")
	}
	if err := removeFiles(r.path(replicaName), r.path(headName), r.path(spareName), r.path(settingsName), r.path(unstoredName),
		r.path(unstoredName+revocation.MarkSuffix), r.path(deletedName), r.path(reserveName), r.path(workName), r.path(newName)); err != nil {
		return err
	}
	return atomicfile.Sync(r.dir)
}
