package store

import (
	"bufio"
	"context"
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
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A restore builds a new state file from a snapshot file, beside the file in use, and swaps it in
// when the restore entry is applied. It keeps the parts of this cluster that a snapshot file lacks:
// the identity, the members, the records in keptSpaces, Raft's configuration and the
// cluster time. The history and the lineage restart at the restore's revision r:
//
//	L(r) = first 16 bytes of SHA-256( first 16 bytes of the file's SHA-256 | r | bodies of r's changes )
//
// The changes of r are the kept records and the SpaceHolds records of the locks. The snapshot
// file's records lie below r, at their original revisions.

// StagePrefix returns the prefix of the system keys that hold the pieces of a staged snapshot file.
func StagePrefix(id string) string { return SpaceStage + id + "/" }

// StageKey returns the system key of one piece of a staged snapshot file.
func StageKey(id string, piece uint64) string { return fmt.Sprintf("%s%08x", StagePrefix(id), piece) }

// StagedRestore returns the ID of the snapshot file whose pieces are staged in the state, and the
// number of pieces. The ID is empty if there are none.
func (s *State) StagedRestore() (id string, pieces uint64, err error) {
	v, err := s.view()
	if err != nil {
		return "", 0, err
	}
	defer v.Close()
	err = v.scan(SpaceStage, "", false, func(key string, _ located) (bool, error) {
		pieces++
		if id == "" {
			id = strings.Clone(key[len(SpaceStage):strings.LastIndexByte(key, '/')])
		}
		return true, nil
	})
	return id, pieces, err
}

// SpoolRestore merges an uploaded snapshot file with this state; see restore.Merge.
func (s *State) SpoolRestore(
	ctx context.Context, r io.Reader, ready func() error, use func(snapshot io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error,
) error {
	return restore.Merge(ctx, mergeState{s}, r, ready, use)
}

// mergeState adapts State to restore.State.
type mergeState struct{ *State }

func (s mergeState) View() (restore.TimedView, error) { return s.view() }

// Restored returns the ID and the revision of the last restore, or zero values if there was none.
func (s *State) Restored() (id string, revision uint64) {
	r := &s.current.Load().meta.Restored
	return r.ID, r.Revision
}

// Restore atomically and durably replaces the state with the staged snapshot file that c names, and
// returns the revision of the restore. It ends the batch, as Publish does. The batch's earlier
// changes take effect to the extent that a restore keeps them. Open views continue to read the old
// state.
//
// If the snapshot file is incomplete or does not match c, Restore returns command.ErrSnapshotFile,
// changes nothing and leaves the batch usable. Any other error ends the batch.
func (b *Batch) Restore(c *command.Restore) (revision uint64, err error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.done:
		return 0, command.ErrStopping.With("batch has ended")
	case b.s.readOnly:
		return 0, b.fail(errReadOnly)
	case len(b.pending()) > 0:
		panic("store: Restore with a revision still open")
	}
	revision, err = b.restore(c)
	switch {
	case err == nil:
		b.Discard()
	case !errors.Is(err, command.ErrSnapshotFile):
		err = b.fail(fmt.Errorf("restore archive: %w", err))
	}
	return revision, err
}

func (b *Batch) restore(c *command.Restore) (revision uint64, err error) {
	s := b.s
	b.endView() // the restore would keep the transaction open too long
	ahead := s.takePrebuilt(b, c)
	defer func() {
		if ahead != nil {
			ahead.out.Discard()
		}
	}()

	attempt := func() error {
		if err := s.Err(); err != nil {
			// Do not wrap the error, or it could be taken for a full disk and be retried.
			return fmt.Errorf("%v", err)
		}
		r := ahead
		ahead = nil
		if r == nil {
			r = s.newRestorer(c, datadir.StateFile, b.newView)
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

	// Try a prebuilt file without waiting for space. It is already on disk, and swapping it in
	// frees the space of the old file.
	if ahead != nil {
		if err = attempt(); !disk.Full(err) && !atomicfile.Scarce(err) {
			return revision, err
		}
	}
	err = s.retryWhileFull(attempt)
	return revision, err
}

// endView closes the batch's file transaction. The next read opens a new one.
func (b *Batch) endView() {
	b.overlay.close()
	b.overlay.open = b.s.beginTx
}

// newView returns a separate overlay that sees the batch's changes so far.
func (b *Batch) newView() (*overlay, error) {
	return &overlay{top: b.top, under: b.under, oldest: b.oldest, floor: b.floor, open: b.s.beginTx}, nil
}

// swapRestored replaces the state with the complete state file at path. The caller must hold
// s.applying.
func (s *State) swapRestored(path string, m schema.Meta) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if err := s.usable(); err != nil {
		return err
	}
	now := s.current.Load()
	m.Raise(m.Applied, m.AppliedTerm, nil, 0)
	m.Raise(now.meta.RaftIndex, now.meta.RaftTerm, now.meta.Conf, now.meta.ConfIndex)
	return s.exchange(path, m)
}

// restorer builds the state file of a restore in two phases. The slow phase, build, depends only on
// the staged snapshot file, so it can run in advance. Then complete adds the restore's own
// revision.
type restorer struct {
	state     *State
	dir, path string
	checksum  [sha256.Size]byte
	staged    stagedReader
	limiter   statefile.RateLimiter // applies to build only

	snapshotRevision uint64      // revision of the snapshot file
	meta             schema.Meta // holds only the counters until complete
	members          []schema.Member

	out      *statefile.Builder
	page     []byte
	enc      []byte
	keys     keysort.Sorter
	expiring keysort.Sorter  // the keys that have a TTL
	last     schema.Position // of the last record
	sessions map[string]bool
	holds    []string
}

// newRestorer returns a restorer that builds a file with the given name. It reads each staged piece
// through an overlay from openView.
func (s *State) newRestorer(c *command.Restore, name string, openView func() (*overlay, error)) *restorer {
	subdir := filepath.Join(s.cfg.Dir, datadir.ScratchDir)
	return &restorer{
		state: s, dir: subdir, path: filepath.Join(subdir, name), checksum: c.SHA256,
		staged: stagedReader{openView: openView, id: c.ID, pieces: c.Pieces, sum: sha256.New()},
		meta:   schema.Meta{Format: schema.Format}, keys: keysort.Sorter{Dir: subdir}, expiring: keysort.Sorter{Dir: subdir}, sessions: map[string]bool{},
	}
}

// build writes the contents of the staged snapshot file to the new state file. It removes that file
// on error.
func (r *restorer) build() error {
	return r.buildFrom(func() error {
		if _, _, err := snapfile.Decode(bufio.NewReaderSize(&r.staged, transfer.PageSize), snapfile.Visitor{Begin: r.begin, Record: r.record}); err != nil {
			return err
		}
		if [sha256.Size]byte(r.staged.sum.Sum(nil)) != r.checksum {
			return command.ErrSnapshotFile.With("its pieces do not have the checksum of the whole")
		}
		return nil
	})
}

// buildFrom is like build, but calls the given function to supply the contents. That function must
// pass them to r.begin and r.record.
func (r *restorer) buildFrom(read func() error) (err error) {
	if err := makeSubdir(r.dir); err != nil {
		return err
	}
	if err := os.RemoveAll(r.path); err != nil {
		return err
	}
	defer func() {
		r.keys.Close()
		r.expiring.Close()
		r.keys, r.expiring, r.sessions = keysort.Sorter{}, keysort.Sorter{}, nil // free the memory, as the file may not be used for a while
		if r.out != nil && err != nil {
			r.out.Discard()
		}
	}()
	if err := read(); err != nil {
		return err
	}
	if err := r.expiring.Each(r.queueExpiring); err != nil {
		return err
	}
	if err := r.emit(r.out.History); err != nil {
		return err
	}
	if err := r.keys.Each(r.pointer); err != nil {
		return err
	}
	if err := r.emit(r.out.Pointers); err != nil {
		return err
	}
	if err := r.out.Drain(); err != nil {
		return err
	}
	if err := r.out.Check(&schema.Meta{Format: schema.Format, Revision: r.out.Next.Rev, Keys: r.meta.Keys}); err != nil {
		return err
	}
	return r.out.Sync()
}

// complete adds the restore's revision, based on the state of b. On success the file is complete,
// durable and closed. On error it is removed.
func (r *restorer) complete(b *Batch) (err error) {
	defer func() {
		if err != nil {
			r.out.Discard()
		}
	}()
	r.deriveMeta(&b.meta)
	r.out.Limiter = statefile.RateLimiter{}
	r.out.Start()
	if err := r.addRestoreRevision(b); err != nil {
		return err
	}
	if err := r.out.Drain(); err != nil {
		return err
	}
	if err := r.out.FinishAs(r.meta, r.members); err != nil {
		return err
	}
	return r.out.Close()
}

// begin creates the state file.
func (r *restorer) begin(info *snapfile.Info) (err error) {
	r.snapshotRevision = info.Revision
	if r.out, err = statefile.NewBuilder(r.path, &transfer.Header{Revision: info.Revision}, r.state.cfg.MaxData); err != nil {
		return err
	}
	if r.limiter.Rate > 0 {
		r.out.Unit, r.out.Limiter = rewriteUnit, r.limiter
	}
	r.out.Start()
	r.page = r.out.Buffer()
	return nil
}

// deriveMeta computes the restored state's metadata from the current state's metadata and the
// counters of the snapshot file.
func (r *restorer) deriveMeta(now *schema.Meta) {
	held, m := r.meta, &r.meta
	*m = *now
	rev := max(m.Revision, r.snapshotRevision) + 1
	m.Revision, m.KVRevision, m.MembersRevision, m.SessionsRevision = rev, rev, rev, rev
	// Blocking queries on any prefix must see that it may have changed.
	m.LastDelete, m.Oldest, m.Buried = rev, rev, rev
	m.Keys, m.DataBytes, m.SystemKeys, m.SystemBytes, m.OnceBytes = held.Keys, held.DataBytes, held.SystemKeys, held.SystemBytes, held.OnceBytes
	m.Changes, m.ChangeBytes, m.Protocol = held.Changes, held.ChangeBytes, max(m.Protocol, held.Protocol)
	m.Restored = schema.Restored{ID: r.staged.id, Revision: rev, Follows: now.Revision, Wall: now.Wall}
	m.RollHash(rev)
	// The file has no obsolete records.
	r.out.From.Compaction = schema.Local{Target: rev, NextRev: rev + 1}
}

// record adds one record of the snapshot file. A session always precedes the keys that it holds,
// because it was created earlier.
func (r *restorer) record(at schema.Position, rec *command.Record) error {
	if id, ok := strings.CutPrefix(rec.Key, SpaceSessions); ok {
		r.sessions[strings.Clone(id)] = true
	}
	if rec.Session != "" {
		if r.sessions[rec.Session] {
			r.holds = append(r.holds, SpaceHolds+rec.Session+"/"+rec.Key)
		} else {
			rec.Session = "" // without its session, the lock could never be released
		}
	}
	if rec.TTL != 0 {
		if err := r.expiring.Add(rec.Key, schema.Pointer{Deleted: true}); err != nil {
			return err
		}
		r.meta.Protocol = max(r.meta.Protocol, command.ProtocolExpiry)
	}
	if schema.IsFleetSetting(rec) {
		r.meta.Protocol = max(r.meta.Protocol, command.ProtocolFleets)
	}
	r.last = at
	c := schema.Change{At: at, Table: schema.TableKV, Rec: *rec}
	r.enc = c.Encode(r.enc[:0], schema.Header{}, nil)
	c.Seal(command.Lineage{})
	if err := r.keys.Add(c.Rec.Key, c.Pointer()); err != nil {
		return err
	}
	return r.put(&c)
}

// queueExpiring adds the record with which the leader starts a key's TTL. Its argument is an entry of
// r.expiring. There may be too many of these records for the restore's own revision, which is built
// in memory, so they extend the last revision of the snapshot file.
func (r *restorer) queueExpiring(entry []byte) error {
	d := command.Deadline{Key: string(keysort.Key(entry))}
	return r.record(schema.Position{Rev: r.last.Rev, K: r.last.K + 1}, &command.Record{Key: queuedName(d), CreateRevision: r.last.Rev})
}

// put adds a change to the file and to the counters.
func (r *restorer) put(c *schema.Change) error {
	m := &r.meta
	m.Changes++
	m.ChangeBytes += uint64(len(c.Enc))
	if c.Table == schema.TableKV {
		countData(m, c.Rec.Key, 1, len(c.Rec.Key)+len(c.Rec.Value))
	}
	r.page = schema.AppendChange(r.page, c.At, c.Enc)
	if len(r.page) < transfer.PageSize {
		return nil
	}
	return r.emit(r.out.History)
}

// emit passes the current page to the given function, which is a method of the builder, and starts
// a new page.
func (r *restorer) emit(to func(page []byte) error) error {
	if err := r.state.usable(); err != nil {
		return err
	}
	err := to(r.page)
	r.page = r.out.Buffer()
	return err
}

// keptSpaces returns the spaces of the system records that a restore takes from the current state. All
// results of idempotent writes are kept, even those of writes that the restore rolls back: such a write
// has been applied once, and a retry must not undo a part of the restore.
func (b *Batch) keptSpaces() []string {
	if b.HasUsedProtocol(command.ProtocolFleets) {
		return []string{SpaceRemoved, SpaceOnce, SpaceRetained}
	}
	return []string{SpaceRemoved}
}

// addRestoreRevision writes the restore's own revision, with which the new history begins.
func (r *restorer) addRestoreRevision(b *Batch) error {
	m := &r.meta
	h := schema.Header{Stamp: m.Stamp, Wall: m.Wall, Changes: m.Changes, Bytes: m.ChangeBytes}
	var changes []*schema.Change
	add := func(of schema.Table, rec command.Record) schema.Position {
		rec.ModifyRevision = m.Revision
		c := &schema.Change{At: schema.Position{Rev: m.Revision, K: uint32(len(changes))}, Table: of, Rec: rec}
		c.Encode(nil, h, nil)
		changes = append(changes, c)
		return c.At
	}

	at := add(schema.TableCluster, command.Record{Value: bytesutil.MustJSON(m.Cluster)})
	m.ClusterRev, m.ClusterK = at.Rev, at.K
	for _, row := range b.members {
		at := add(schema.TableMember, command.Record{Key: row.ID, Value: bytesutil.MustJSON(row.Member)})
		r.members = append(r.members, schema.Member{Member: row.Member, Rev: at.Rev, K: at.K})
	}

	for _, space := range b.keptSpaces() {
		err := b.scan(space, "", false, func(key string, l located) (bool, error) {
			rec, err := b.record(strings.Clone(key), l, nil)
			rec.CreateRevision = m.Revision
			add(schema.TableKV, rec)
			return err == nil, err
		})
		b.endView()
		if err != nil {
			return err
		}
	}

	slices.Sort(r.holds)
	for _, key := range r.holds {
		hold, _, err := b.Get(key) // its flags say whether the lock outlasts a delete of its key
		b.endView()
		if err != nil {
			return err
		}
		add(schema.TableKV, command.Record{Key: key, Flags: hold.Flags, CreateRevision: m.Revision})
	}

	var snapshot schema.Digest
	copy(snapshot[:], r.checksum[:])
	m.Lineage = schema.ExtendLineage(snapshot, m.Revision, changes)
	for _, c := range changes {
		c.Seal(command.Lineage(m.Lineage))
		if err := r.put(c); err != nil {
			return err
		}
	}
	return r.emit(r.out.History)
}

// pointer adds one entry of a pointer page to the file.
func (r *restorer) pointer(pointer []byte) error {
	r.page = append(r.page, pointer...)
	if len(r.page) < transfer.PageSize {
		return nil
	}
	return r.emit(r.out.Pointers)
}

// stagedReader reads a staged snapshot file. It opens a new view for each piece.
type stagedReader struct {
	openView func() (*overlay, error)
	id       string
	pieces   uint64
	read     []schema.Position // positions of the pieces read so far
	rest     []byte
	sum      hash.Hash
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
	o, err := r.openView()
	if err != nil {
		return err
	}
	defer o.close()
	key := StageKey(r.id, uint64(len(r.read)))
	l, ok, err := o.find(key, false)
	switch {
	case err != nil:
		return err
	case (!ok || l.deleted) && len(r.read) == 0: // a restore drops the pieces of other restores
		return command.ErrSnapshotFile.With("another restore took its place")
	case !ok || l.deleted:
		return command.ErrSnapshotFile.With("piece %d of %d is missing", len(r.read), r.pieces)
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

// unchanged reports whether the staged pieces that b sees are the ones that were read.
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

// HasLost reports whether a snapshot file is from a timeline that this cluster has lost in a disk revert or a
// site promotion. A revision that was assigned twice is only recognized while it is in history.
func (s *State) HasLost(file *snapfile.Info) bool {
	v, err := s.view()
	if err != nil {
		return true
	}
	defer v.Close()
	if file.Cluster != v.Cluster().ID {
		return false
	}
	h := recovery.HistoryOf(v)
	if h.Compare(recovery.LastWrite{Revision: file.Revision}).IsMissing() || h.Compare(recovery.LastWrite{Revision: file.Reached()}).IsMissing() {
		return true
	}
	own, err := v.pointOf(file.Revision)
	return err == nil && own.Time.After(file.Wall) // the file has no lineage, but cannot be older than its revision
}

// CheckPrefixRestore applies snapfile.Info.CheckRestore to the current state.
func (s *State) CheckPrefixRestore(info *snapfile.Info, prefix string) error {
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return info.CheckRestore(prefix, func(prefix string) (uint64, error) {
		keys, _, err := v.TreeSize(prefix)
		return keys, err
	})
}
