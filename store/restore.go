package store

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A restore makes a new state file of an archive, beside the one in use, and puts
// it in its place with the entry that asks for it. Of this cluster it keeps what an
// archive does not have: identity, members, who is barred, Raft's configuration and
// cluster time. History and lineage begin anew at the restore's revision,
//
//	L(r) = first 16 bytes of SHA-256( first 16 bytes of the archive's SHA-256 | r | bodies of its changes )
//
// whose changes are what was kept, and the locks' holds. The archive's records lie
// below it, at the revisions they had.

// StagePrefix is what the system's keys of an archive's pieces start with.
func StagePrefix(id string) string { return SpaceStage + id + "/" }

// StageKey is the system's key of a piece of an archive.
func StageKey(id string, piece uint64) string { return fmt.Sprintf("%s%08x", StagePrefix(id), piece) }

// StagedRestore returns the id of the archive whose pieces are in the state, and their number.
// The id is empty if there are none.
func (s *State) StagedRestore() (id string, pieces uint64, err error) {
	v, err := s.view()
	if err != nil {
		return "", 0, err
	}
	defer v.Close()
	err = v.scan(SpaceStage, "", false, func(key string, _ located) (bool, error) {
		if pieces++; id == "" {
			id = strings.Clone(key[len(SpaceStage):strings.LastIndexByte(key, '/')])
		}
		return true, nil
	})
	return id, pieces, err
}

// restored says of a state that an archive took the place of another one.
type restored struct {
	ID string `json:"id"`
	// Revision is that of the restore. There is no record of what it changed.
	Revision uint64 `json:"revision"`
	// Follows is the revision before the restore; 0 if a version that did not record it made the restore.
	Follows uint64 `json:"follows,omitempty"`
}

// Restored is the id and the revision of the last restore of this state; zero when
// there was none.
func (s *State) Restored() (id string, revision uint64) {
	r := &s.current.Load().meta.Restored
	return r.ID, r.Revision
}

// Restore puts the staged archive that c names in the place of the state, in one
// step: durably, and visible to views. The batch ends with it, as with Publish;
// what is in it counts, as far as a restore keeps it. Views that are open go on
// reading the state before. It returns the revision of the restore.
//
// With command.ErrArchive, the archive is not all there or not what c says, nothing
// has changed and the batch goes on. Any other error ends it.
func (b *Batch) Restore(c *command.Restore) (revision uint64, err error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.done:
		return 0, command.ErrStopping.With("batch has ended")
	case len(b.revision()) > 0:
		panic("store: Restore with a revision still open")
	}
	revision, err = b.restore(c)
	switch {
	case err == nil:
		b.Discard()
	case !errors.Is(err, command.ErrArchive):
		err = b.fail(fmt.Errorf("restore archive: %w", err))
	}
	return revision, err
}

func (b *Batch) restore(c *command.Restore) (revision uint64, err error) {
	s := b.s
	b.endView() // it would be open for long
	ahead := s.builtAhead(b, c)
	defer func() {
		if ahead != nil {
			ahead.out.discard()
		}
	}()
	attempt := func() error {
		if err := s.Err(); err != nil {
			return fmt.Errorf("%v", err) // which space would not heal
		}
		r := ahead
		if ahead = nil; r == nil {
			r = s.newRestorer(c, stateName, b.newView)
			if err := r.build(); err != nil {
				return err
			}
		}
		if err := r.complete(b); err != nil {
			return err
		}
		revision = r.meta.Revision
		err := s.swapRestored(r.path, r.meta)
		if err != nil {
			_ = os.Remove(r.path)
		}
		return err
	}
	if ahead != nil { // its file has taken the space already, and the swap frees that of the old one
		if err = attempt(); !disk.Full(err) && !disk.Scarce(err) {
			return revision, err
		}
	}
	err = s.onceThereIsSpace(attempt)
	return revision, err
}

// endView lets go of the file until the batch reads from it again.
func (b *Batch) endView() {
	b.overlay.close()
	b.overlay.open = b.s.beginTx
}

// newView is a view of the batch so far, beside its own.
func (b *Batch) newView() (*overlay, error) {
	return &overlay{top: b.top, under: b.under, oldest: b.oldest, floor: b.floor, open: b.s.beginTx}, nil
}

// swapRestored puts a complete state file in place of the state. Needs applying.
func (s *State) swapRestored(path string, m meta) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	if err := s.usable(); err != nil {
		return err
	}
	now := s.current.Load()
	m.raise(m.Applied, m.AppliedTerm, nil, 0)
	m.raise(now.meta.RaftIndex, now.meta.RaftTerm, now.meta.Conf, now.meta.ConfIndex)
	return s.exchange(path, m)
}

// restorer builds the state file of a restore, in two parts: build makes of the staged
// archive what is the same whenever it is restored, and takes long; complete adds the
// restore's own revision.
type restorer struct {
	state        *State
	folder, path string
	checksum     [sha256.Size]byte
	pieces       stagedReader
	pace         pace // of build

	archived uint64 // the archive's revision
	meta     meta   // until complete only its counts
	members  []member

	out      *builder
	page     []byte
	enc      []byte
	keys     keySorter
	sessions map[string]bool
	holds    []string
}

// newRestorer returns one that builds a file of that name, and reads the pieces under
// the views that look gives.
func (s *State) newRestorer(c *command.Restore, name string, look func() (*overlay, error)) *restorer {
	folder := filepath.Join(s.cfg.Dir, archivesName)
	return &restorer{
		state: s, folder: folder, path: filepath.Join(folder, name), checksum: c.SHA256,
		pieces: stagedReader{look: look, id: c.ID, pieces: c.Pieces, sum: sha256.New()},
		meta:   meta{Format: stateFormat}, keys: keySorter{dir: folder}, sessions: map[string]bool{},
	}
}

// build makes the file with all that the archive holds. On an error there is none.
func (r *restorer) build() error {
	return r.buildOf(func() error {
		if _, err := readArchive(bufio.NewReaderSize(&r.pieces, copyPage), archiveTaker{begin: r.begin, record: r.record}); err != nil {
			return err
		}
		if [sha256.Size]byte(r.pieces.sum.Sum(nil)) != r.checksum {
			return command.ErrArchive.With("its pieces do not have the checksum of the whole")
		}
		return nil
	})
}

// buildOf is build with the archive that read hands to begin and record.
func (r *restorer) buildOf(read func() error) (err error) {
	if err := makeFolder(r.folder); err != nil {
		return err
	}
	if err := os.RemoveAll(r.path); err != nil {
		return err
	}
	defer func() {
		r.keys.close()
		r.keys, r.sessions = keySorter{}, nil // the file may wait for its use
		if r.out != nil && err != nil {
			r.out.discard()
		}
	}()
	if err := read(); err != nil {
		return err
	}
	if err := r.emit(r.out.history); err != nil {
		return err
	}
	if err := r.keys.each(r.pointer); err != nil {
		return err
	}
	if err := r.emit(r.out.pointers); err != nil {
		return err
	}
	if err := r.out.drain(); err != nil {
		return err
	}
	if err := r.out.check(&meta{Format: stateFormat, Revision: r.out.next.rev, Keys: r.meta.Keys}); err != nil {
		return err
	}
	return r.out.sync()
}

// complete adds the restore's revision, at the place where the batch is. On return the
// file is durable, complete and closed; on an error it is gone.
func (r *restorer) complete(b *Batch) (err error) {
	defer func() {
		if err != nil {
			r.out.discard()
		}
	}()
	r.resume(&b.meta)
	r.out.pace = pace{}
	r.out.start()
	if err := r.begins(b); err != nil {
		return err
	}
	if err := r.out.drain(); err != nil {
		return err
	}
	if err := r.out.finish(func(tx *writeTx) error { return putMeta(tx.Tx, r.meta, r.members, true) }); err != nil {
		return err
	}
	return r.out.close()
}

// begin begins the file.
func (r *restorer) begin(info *ArchiveInfo) (err error) {
	r.archived = info.Revision
	if r.out, err = newBuilder(r.path, &copyHeader{Revision: info.Revision}, r.state.cfg.MaxData); err != nil {
		return err
	}
	if r.pace.rate > 0 {
		r.out.unit, r.out.pace = rewriteUnit, r.pace
	}
	r.out.start()
	r.page = r.out.buffer()
	return nil
}

// resume makes of what the state says of itself what the restored one does.
func (r *restorer) resume(now *meta) {
	held, m := r.meta, &r.meta
	*m = *now
	rev := max(m.Revision, r.archived) + 1
	m.Revision, m.KVRevision, m.MembersRevision, m.SessionsRevision = rev, rev, rev, rev
	// Who knew any prefix before learns that it may have changed.
	m.LastDelete, m.Oldest, m.Buried = rev, rev, rev
	m.Keys, m.DataBytes, m.SystemKeys, m.SystemBytes, m.OnceBytes = held.Keys, held.DataBytes, held.SystemKeys, held.SystemBytes, held.OnceBytes
	m.Changes, m.ChangeBytes = held.Changes, held.ChangeBytes
	m.Restored = restored{ID: r.pieces.id, Revision: rev, Follows: now.Revision}
	m.rollHash(rev)
	// There is nothing superfluous in the file.
	r.out.from.Compaction = local{Target: rev, NextRev: rev + 1}
}

// record takes a record of the archive. Sessions come before the locks they hold,
// since they were made before.
func (r *restorer) record(at position, rec *command.Record) error {
	if id, ok := strings.CutPrefix(rec.Key, SpaceSessions); ok {
		r.sessions[id] = true
	}
	if rec.Session != "" {
		if r.sessions[rec.Session] {
			r.holds = append(r.holds, SpaceHolds+rec.Session+"/"+rec.Key)
		} else {
			rec.Session = "" // nobody could ever release it
		}
	}
	c := change{at: at, table: tableKV, rec: *rec}
	r.enc = c.encode(r.enc[:0], header{}, nil)
	c.seal(command.Lineage{})
	if err := r.keys.add(c.rec.Key, c.pointer()); err != nil {
		return err
	}
	return r.put(&c)
}

// put puts a change into the file and counts it.
func (r *restorer) put(c *change) error {
	m := &r.meta
	m.Changes++
	m.ChangeBytes += uint64(len(c.enc))
	if c.table == tableKV {
		m.count(c.rec.Key, 1, len(c.rec.Key)+len(c.rec.Value))
	}
	r.page = appendChange(r.page, c.at, c.enc)
	if len(r.page) < copyPage {
		return nil
	}
	return r.emit(r.out.history)
}

// emit gives a page to the file.
func (r *restorer) emit(to func(page []byte) error) error {
	if err := r.state.usable(); err != nil {
		return err
	}
	err := to(r.page)
	r.page = r.out.buffer()
	return err
}

// begins makes the revision that history begins with.
func (r *restorer) begins(b *Batch) error {
	m := &r.meta
	h := header{stamp: m.Stamp, wall: m.Wall, changes: m.Changes, bytes: m.ChangeBytes}
	var changes []*change
	add := func(of table, rec command.Record) position {
		rec.ModifyRevision = m.Revision
		c := &change{at: position{m.Revision, uint32(len(changes))}, table: of, rec: rec}
		c.encode(nil, h, nil)
		changes = append(changes, c)
		return c.at
	}
	at := add(tableCluster, command.Record{Value: mustJSON(m.Cluster)})
	m.ClusterRev, m.ClusterK = at.rev, at.k
	for _, row := range b.members {
		at := add(tableMember, command.Record{Key: row.ID, Value: mustJSON(row.Member)})
		r.members = append(r.members, member{Member: row.Member, Rev: at.rev, K: at.k})
	}
	err := b.scan(SpaceBarred, "", false, func(key string, l located) (bool, error) {
		rec, err := b.record(strings.Clone(key), l, nil)
		rec.CreateRevision = m.Revision
		add(tableKV, rec)
		return err == nil, err
	})
	b.endView()
	if err != nil {
		return err
	}
	slices.Sort(r.holds)
	for _, key := range r.holds {
		add(tableKV, command.Record{Key: key, CreateRevision: m.Revision})
	}
	var archive digest
	copy(archive[:], r.checksum[:])
	m.Lineage = extendLineage(archive, m.Revision, changes)
	for _, c := range changes {
		c.seal(command.Lineage(m.Lineage))
		if err := r.put(c); err != nil {
			return err
		}
	}
	return r.emit(r.out.history)
}

// pointer puts what a key leads to into the file.
func (r *restorer) pointer(pointer []byte) error {
	r.page = append(r.page, pointer...)
	if len(r.page) < copyPage {
		return nil
	}
	return r.emit(r.out.pointers)
}

// stagedReader reads a staged archive, piece by piece, each under a view of its
// own.
type stagedReader struct {
	look   func() (*overlay, error)
	id     string
	pieces uint64
	read   []position // where the pieces read so far were
	rest   []byte
	sum    hash.Hash
}

func (r *stagedReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if uint64(len(r.read)) == r.pieces {
			return 0, io.EOF
		}
		if err := r.fetch(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *stagedReader) fetch() error {
	o, err := r.look()
	if err != nil {
		return err
	}
	defer o.close()
	key := StageKey(r.id, uint64(len(r.read)))
	l, ok, err := o.find(key, false)
	switch {
	case err != nil:
		return err
	case (!ok || l.deleted) && len(r.read) == 0: // a restore drops the pieces of others
		return command.ErrArchive.With("another restore took its place")
	case !ok || l.deleted:
		return command.ErrArchive.With("piece %d of %d is missing", len(r.read), r.pieces)
	}
	rec, err := o.record(key, l, nil)
	if err != nil {
		return err
	}
	r.rest = rec.Value
	r.read = append(r.read, l.at)
	_, err = r.sum.Write(rec.Value)
	return err
}

// unchanged reports whether the pieces in the batch are those that were read.
func (r *stagedReader) unchanged(b *Batch) bool {
	n := 0
	err := b.scan(StagePrefix(r.id), "", false, func(key string, l located) (bool, error) {
		if n == len(r.read) || key != StageKey(r.id, uint64(n)) || l.at != r.read[n] {
			return false, nil
		}
		n++
		return true, nil
	})
	b.endView()
	return err == nil && n == len(r.read)
}
