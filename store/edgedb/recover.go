package edgedb

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"reflect"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// isRescued reports whether s reads the remains of its file. Such a snapshot never writes to the
// disk, so it can be ahead of the file.
func (s *snapshot) isRescued() bool { return s.reader.remains != nil }

// rescueFile returns a snapshot of what can be read of the replica's file, without writing to it.
func (r *Replica) rescueFile(spare *spare) (*snapshot, error) {
	data, err := mapFile(r.path(replicaName))
	if err != nil {
		return nil, err
	}
	unmap := func() { _ = unix.Munmap(data) } // fails only for an empty file
	t := &tree{file: &file{name: replicaName, log: r.log}, data: data}
	res, err := rescueNewest(t, spare)
	if err != nil {
		unmap()
		return nil, err
	}
	return r.snapshotOf(res, *t, unmap), nil
}

// mapFile maps a file for reading. A missing file counts as empty.
func mapFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
}

// snapshotOf returns the snapshot of a rescued commit in t's file, and reports its losses. It calls
// done when the last reference to its reader is released.
func (r *Replica) snapshotOf(res *rescued, t tree, done func()) *snapshot {
	t.commit, t.remains = res.commit, &res.remains
	rd := &reader{tree: &t, done: done}
	rd.refs.Store(1)
	s := newSnapshot(rd, res.meta, res.catalog, decodeCatalog(res.catalog))
	switch {
	case res.commit.Pages == 0 && len(t.data) > 0:
		t.file.note(command.ErrCorrupt.With("%s has no usable commit, so this edge serves no keys until it has fetched them again", replicaName))
	case res.lostVersions > 0 || len(res.remains.gaps) > 0 || s.HasLostEntries():
		t.file.note(command.ErrCorrupt.With("%s has lost %s", replicaName, res.describeLosses(s.decoded.lost)))
	}
	return s
}

// describeLosses says what is lost and which requests that affects. entries holds the catalog's gaps.
func (res *rescued) describeLosses(entries gaps) (text string) {
	add := func(lost bool, what string) {
		if lost && text != "" {
			text += ", and " + what
		} else if lost {
			text = what
		}
	}
	add(res.lostVersions > 0, fmt.Sprintf("%d of its %d versions of keys", res.lostVersions, res.meta.totals.versions))
	add(len(res.remains.gaps) > 0, "a range of keys")
	if len(entries) == 0 {
		return text + "; all other data is served"
	}
	onlyIndividual := reflect.DeepEqual(entries, entries.ofIndividuals())
	add(onlyIndividual, "some tokens or sessions")
	add(!onlyIndividual, "some tokens, policies, sessions or settings")
	return text + "; requests that need them fail, even for keys that are intact"
}

// applyInMemory changes the head and the catalog of a replica that cannot be written, so that it stops
// accepting withdrawn tokens at once. The next commit, or the Sync that repairs the file, stores them.
func (r *Replica) applyInMemory(head Head, d CatalogDiff) {
	old := r.current.Load().Catalog
	r.setInMemory(head, d)
	if withdraws(old, r.current.Load().Catalog) {
		r.saveUnstored()
	}
}

// setInMemory is like applyInMemory, but writes nothing.
func (r *Replica) setInMemory(head Head, d CatalogDiff) {
	s := r.current.Load()
	if r.stored == nil {
		r.stored = &storedCatalog{Catalog: s.Catalog}
	}
	next, catalog := s.withHead(head), s.Catalog.With(d)
	r.stored.outdated = r.stored.outdated || withdraws(s.Catalog, catalog)
	r.publishing.Lock()
	r.replace(newSnapshot(next.reader, next.meta, catalog, decodeCatalog(catalog)))
	r.publishing.Unlock()
	r.watches.WakeAll()
	if r.work != nil && narrows(s.Catalog, catalog) {
		r.eraseWork()
	}
}

// Check looks for a disk that is full or read-only, and recovers from faults as far as that needs no
// upstream. It confines corruption that a read has found to the records that are lost, and once the
// disk allows it, opens the file for writing, stores a catalog that is only in memory, erases withdrawn
// keys, and gives unused space back. Check should be called every few seconds. It is cheap unless it has something to recover from.
func (r *Replica) Check() {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.closed.Load() {
		return
	}
	var err error
	switch s := r.current.Load(); {
	case r.Corruptions() != nil && !s.isRescued():
		r.confine(s)
	case r.Corruptions() == nil && s.isRescued():
		if err = r.reopen(s); errors.Is(err, command.ErrCorrupt) {
			err = nil
		}
	case r.Corruptions() == nil && r.stored != nil:
		err = r.storeChanges(&Update{Head: s.Head, Staged: s.meta.staged, Deferred: s.deferred()}, true)
	}
	r.repairUnstored()
	// Each step runs even after an error, because it may free the space that an earlier one lacked.
	reclaimErr := r.reclaim()
	eraseErr := r.eraseWithdrawn()
	shrinkErr := r.shrink()
	diskErr := checkDisk(r.dir)
	r.setDiskError(cmp.Or(err, reclaimErr, eraseErr, shrinkErr, diskErr))
	if r.work == nil {
		r.fillReserve(reserveSize)
	}
}

// confine replaces a snapshot whose file has become corrupt with one of its remains. If it cannot
// tell what is missing, reads keep verifying the pages that they use.
func (r *Replica) confine(s *snapshot) {
	if r.unconfined == s.reader {
		return
	}
	spare := spareOf(s, s.meta.certified)
	res, err := rescue(s.reader.unverified(), s.reader.commit, spare, false)
	if err != nil || res.outdated || len(res.remains.gaps) > 0 {
		// The records in the corrupt pages may be out of date, so use only the pages that match their checksums.
		res, err = rescue(s.reader.tree, s.reader.commit, spare, false)
	}
	if err != nil {
		r.unconfined = s.reader
		return
	}
	s.reader.acquire()
	r.publish(r.snapshotOf(res, *s.reader.unverified(), s.reader.release))
}

// reopen replaces a rescued snapshot, whose file could not be written, with one that can be.
func (r *Replica) reopen(s *snapshot) error {
	f := s.reader.file
	if err := f.firstCorruption(); err != nil {
		return err
	}
	loaded, err := r.loadOrCreate()
	if errors.Is(err, command.ErrCorrupt) {
		f.note(err)
	}
	if err != nil {
		return err
	}
	defer loaded.reader.release()
	if loaded.meta.commit != s.meta.commit && (s.meta.commit != 0 || loaded.Generation != 0) {
		return f.corrupt(errors.New("the file has been replaced"))
	}
	next := loaded.withHead(s.Head)
	r.publish(newSnapshot(next.reader, next.meta, s.Catalog, s.decoded))
	return nil
}

// checkDisk returns an error if the file system of dir is read-only, or has no room for the replica
// to grow. It writes nothing.
func checkDisk(dir string) error {
	if err := unix.Access(dir, unix.W_OK); errors.Is(err, unix.EROFS) {
		return err
	}
	if free, err := disk.Free(dir); err == nil && free < growthStep {
		return unix.ENOSPC
	}
	return nil
}

// DiskError returns the reason why the replica cannot be written, as of Open or the last Check, or nil.
func (r *Replica) DiskError() error {
	if err := r.diskError.Load(); err != nil {
		return *err
	}
	return nil
}

func (r *Replica) setDiskError(err error) { r.diskError.Store(&err) }
