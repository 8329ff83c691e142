package store

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A delta is received in two steps. First it is spooled, to memory or to a file beside the state,
// and verified by recomputing the lineage of each revision. This step does not touch the state, so
// a slow sender blocks nothing. The complete delta then becomes a memtable over the state file (see
// saveDelta). If it is too large for that, it is written into the file in transactions of bounded
// size.
//
// Applying entries waits only for the second step, which runs at the speed of the disk. Reads
// continue on the previous state, which they reach by following each key's chain of changes back.

// deltaKeys is the number of keys whose pointers writeDelta collects before it stores them. Each
// takes about 200 bytes of memory plus the key.
const deltaKeys = 128 << 10

// spool buffers and verifies an incoming delta.
type spool struct {
	file *os.File
	w    *bufio.Writer
	size int64 // total size of the accepted pages
	// memoryBytes is the approximate memory that the received changes need, and room is the limit
	// for it. Within that limit, the changes are held in memory and the spool's file is empty.
	memoryBytes, room int64
	building          *memtableBuilder
	from              revisionMark
	// through identifies the last revision that has been received completely. throughSize is the
	// offset in the spool at which that revision ends.
	through     revisionMark
	throughSize int64
	spare       []byte

	// open is the revision that is being received, with the lineage that its first record claims.
	open revisionMark
	next schema.Position
	sum  hash.Hash
}

// revisionMark is a revision and its lineage.
type revisionMark struct {
	rev     uint64
	lineage schema.Digest
}

// memtableBuilder builds a memtable from the changes of a delta in its own goroutine, while the
// receiver verifies the next page.
type memtableBuilder struct {
	table *memtable
	in    chan []schema.Change
	done  chan struct{}
}

// builderPages is the number of pages that may wait for a memtableBuilder.
const builderPages = 8

func newMemtableBuilder() *memtableBuilder {
	h := &memtableBuilder{table: newMemtable(), in: make(chan []schema.Change, builderPages), done: make(chan struct{})}
	go func() {
		defer close(h.done)
		for page := range h.in {
			for i := range page {
				h.table.add(&page[i])
			}
		}
	}()
	return h
}

// end waits until all queued changes are added and returns the memtable. No changes may be sent
// afterwards.
func (h *memtableBuilder) end() *memtable {
	close(h.in)
	<-h.done
	return h.table
}

func newSpool(path string, from revisionMark, room int64) (*spool, error) {
	f, err := nofollow.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	sp := spoolTo(f, from)
	sp.file, sp.room = f, room
	if room > 0 {
		sp.building = newMemtableBuilder()
	}
	return sp, nil
}

// spoolTo returns a spool that verifies a delta and writes its pages to w.
func spoolTo(w io.Writer, from revisionMark) *spool {
	return &spool{
		w: bufio.NewWriterSize(w, transfer.PageSize), from: from, through: from, open: from,
		next: schema.Position{Rev: from.rev + 1}, sum: sha256.New(),
	}
}

func (sp *spool) Buffer() []byte { return sp.spare }

// close releases the spool's goroutine and file.
func (sp *spool) close() {
	if sp.building != nil {
		sp.building.end()
		sp.building = nil
	}
	_ = sp.file.Close()
}

// spill moves the changes that are held in memory to the file.
func (sp *spool) spill() error {
	if sp.building == nil {
		return nil
	}
	l := sp.building.end()
	sp.building = nil
	var head []byte
	for _, c := range l.history {
		head = schema.AppendChange(head[:0], c.At, c.Enc)
		if _, err := sp.w.Write(head); err != nil {
			return err
		}
	}
	return nil
}

// History accepts a page. The page must continue where the previous one ended, and each revision's
// lineage must match its changes.
func (sp *spool) History(page []byte) error {
	at := sp.size
	var held []schema.Change
	if sp.building != nil {
		held = make([]schema.Change, 0, schema.CountChanges(page))
	}

	err := schema.EachChange(page, func(p schema.Position, enc []byte) error {
		var c schema.Change
		if err := c.Decode(p, enc, ""); err != nil {
			return err
		}
		switch {
		case p.K == 0 && p.Rev > sp.open.rev:
			if err := sp.closeRevision(at); err != nil {
				return err
			}
			sp.open = revisionMark{p.Rev, schema.Digest(c.Lineage())}
			sp.sum.Reset()
			_, _ = sp.sum.Write(sp.through.lineage[:])
			_, _ = sp.sum.Write(binary.BigEndian.AppendUint64(nil, p.Rev))
		case p != sp.next:
			return command.ErrCorrupt.With("state transfer: got revision %d.%d, expected %d.%d", p.Rev, p.K, sp.next.Rev, sp.next.K)
		}

		bytesutil.WriteLarge(sp.sum, c.Body())
		sp.next = schema.Position{Rev: p.Rev, K: p.K + 1}
		at += int64(schema.ChangeHeadSize + len(enc))
		sp.memoryBytes += statefile.ChangeMemory(&c)
		if held != nil {
			held = append(held, c)
		}
		return nil
	})
	if err != nil {
		return err
	}

	sp.size += int64(len(page))
	if sp.building != nil {
		sp.building.in <- held // the changes now own the page
		if sp.memoryBytes <= sp.room {
			return nil
		}
		return sp.spill()
	}
	sp.spare = page
	_, err = sp.w.Write(page)
	return err
}

func (sp *spool) Pointers([]byte) error {
	return command.ErrCorrupt.With("state transfer: unexpected key pointers in an incremental transfer")
}

// closeRevision verifies the lineage of the open revision, which ends at offset size.
func (sp *spool) closeRevision(size int64) error {
	if sp.open.rev == sp.through.rev {
		return nil // no revision is open
	}
	var sum [sha256.Size]byte
	sp.sum.Sum(sum[:0])
	if sp.open.lineage != schema.Digest(sum[:len(schema.Digest{})]) {
		return command.ErrDiverged.With("revision %d does not continue this node's history", sp.open.rev)
	}
	sp.through, sp.throughSize = sp.open, size
	return nil
}

// rewind drops the data after the last complete revision, so that the delta can be resumed from
// there.
func (sp *spool) rewind() error {
	_ = sp.closeRevision(sp.size) // the lineage shows whether the revision is complete
	if err := sp.spill(); err != nil {
		return err
	}
	if err := sp.w.Flush(); err != nil {
		return err
	}
	if err := sp.file.Truncate(sp.throughSize); err != nil {
		return err
	}
	if _, err := sp.file.Seek(sp.throughSize, io.SeekStart); err != nil {
		return err
	}
	sp.size, sp.open, sp.next = sp.throughSize, sp.through, schema.Position{Rev: sp.through.rev + 1}
	return nil
}

// complete verifies that the delta leads to the state that m describes.
func (sp *spool) complete(m *schema.Meta) error {
	if err := schema.CheckFormat(m.Format); err != nil {
		return err
	}
	if err := sp.closeRevision(sp.size); err != nil {
		return err
	}
	if sp.through != (revisionMark{m.Revision, m.Lineage}) {
		return command.ErrCorrupt.With("state transfer: its changes end at revision %d, but its state is at revision %d", sp.through.rev, m.Revision)
	}
	return sp.w.Flush()
}

// each calls fn for each change of a complete spool, in order. fn may retain the changes.
func (sp *spool) each(fn func(c *schema.Change) error) error {
	if err := sp.spill(); err != nil {
		return err
	}
	if err := sp.w.Flush(); err != nil {
		return err
	}
	if _, err := sp.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	r := bufio.NewReaderSize(sp.file, transfer.PageSize)
	var memory arena
	var head [schema.ChangeHeadSize]byte
	for {
		if _, err := io.ReadFull(r, head[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		at, err := schema.DecodePosition(head[:schema.PositionSize])
		if err != nil {
			return err
		}
		n := int(binary.BigEndian.Uint32(head[schema.PositionSize:]))
		enc := memory.reserve(n)[:n]
		if _, err := io.ReadFull(r, enc); err != nil {
			return err
		}
		memory.keep(enc)
		c := &schema.Change{}
		if err := c.Decode(at, enc, ""); err != nil {
			return err
		}
		if err := fn(c); err != nil {
			return err
		}
	}
}

// after calls fn for each change that is later than the receiver's current revision, which is
// passed as own. It fails unless the delta starts at or includes that revision, with the same
// lineage.
func (sp *spool) after(own revisionMark, fn func(c *schema.Change) error) error {
	known := own == sp.from
	err := sp.each(func(c *schema.Change) error {
		switch {
		case c.At.Rev > own.rev && !known:
			return errUnknownRevision(own)
		case c.At.Rev > own.rev:
			return fn(c)
		case c.At == schema.Position{Rev: own.rev}: // the state reached this revision through the log
			known = schema.Digest(c.Lineage()) == own.lineage
		}
		return nil
	})
	if err == nil && !known {
		err = errUnknownRevision(own)
	}
	return err
}

// memtable returns a memtable with the spool's changes after own.
func (sp *spool) memtable(own revisionMark) (*memtable, error) {
	if sp.building != nil && own == sp.from {
		l := sp.building.end()
		sp.building = nil
		return l, nil
	}
	l := newMemtable()
	return l, sp.after(own, func(c *schema.Change) error { l.add(c); return nil })
}

// maxDeltaMemory returns the size in memory of the largest delta that may become a memtable.
func (s *State) maxDeltaMemory() int64 { return 3 * s.cfg.BufferBytes }

// receiveDelta spools a delta and applies it.
func (s *State) receiveDelta(in *transfer.Reader, h *transfer.Header) error {
	sp, err := s.takeSpool(revisionMark{h.Revision, h.Lineage})
	if err != nil {
		return err
	}
	state, err := s.receiveBody(in, h, sp, sp.size > 0)
	if err != nil && err == in.StreamErr && sp.rewind() == nil {
		s.transfers.mu.Lock()
		s.transfers.spool = sp
		s.transfers.mu.Unlock()
		return err
	}
	if err == nil {
		s.dropResumeFile() // applying the delta may need the space
		if err = sp.complete(&state.Meta); err == nil {
			err = s.applyDelta(in.Ctx, sp, state)
		}
	}
	sp.close()
	s.dropIncoming()
	return err
}

// takeSpool returns the spool of an interrupted delta, if that delta can be resumed at the given
// revision. Otherwise it drops all earlier incoming data and returns a new spool.
func (s *State) takeSpool(from revisionMark) (*spool, error) {
	s.transfers.mu.Lock()
	sp := s.transfers.spool
	s.transfers.spool = nil
	s.transfers.mu.Unlock()
	if sp != nil {
		if sp.through == from {
			return sp, nil
		}
		sp.close()
	}
	s.dropIncoming()
	subdir := filepath.Join(s.cfg.Dir, datadir.IncomingDir)
	if err := os.Mkdir(subdir, 0o700); err != nil {
		return nil, err
	}
	return s.newIncomingSpool(from)
}

func (s *State) newIncomingSpool(from revisionMark) (*spool, error) {
	return newSpool(filepath.Join(s.cfg.Dir, datadir.IncomingDir, "delta"), from, s.maxDeltaMemory())
}

// applyDelta advances the state to the end of a complete spool.
func (s *State) applyDelta(ctx context.Context, sp *spool, state *transfer.State) (err error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	if err := s.lockFlushed(ctx); err != nil {
		return err
	}
	defer s.flushing.Unlock()

	ver := s.current.Load()
	m, now := state.Meta, &ver.meta
	own := revisionMark{now.Revision, now.Lineage}
	switch {
	case m.Cluster.ID != now.Cluster.ID:
		return command.ErrWrongCluster.With("the state transfer is from cluster %q, but this replica belongs to cluster %q", m.Cluster.ID, now.Cluster.ID)
	case own.rev < sp.from.rev, own.rev == sp.from.rev && own != sp.from, m.Applied <= now.Applied && m.Revision > now.Revision:
		return command.ErrDiverged.With("the state transfer goes from revision %d to revision %d (index %d), but this replica is at revision %d (index %d)",
			sp.from.rev, m.Revision, m.Applied, now.Revision, now.Applied)
	case m.Applied < now.Applied, m.Applied == now.Applied && m.RaftIndex <= now.RaftIndex:
		return nil // the state has caught up through the log
	}
	m.Raise(now.RaftIndex, now.RaftTerm, now.Conf, now.ConfIndex)

	// An older build would apply a saved delta, because the state file still has its former format.
	mem, small := newMemtable(), sp.memoryBytes <= s.maxDeltaMemory() && !raisesFormat(now, &m)
	if small {
		if mem, err = sp.memtable(own); err != nil {
			return err
		}
		mem.members, mem.delta = true, mem.bytes
		if err := s.saveDelta(ctx, own, mem, transfer.State{Meta: m, Members: state.Members}); err != nil {
			return err
		}
	} else if err := s.putDelta(ver, sp, own, state, &m); err != nil {
		return err
	}
	if err := s.checkMarkerWrite(s.marker.SetIndex(m.Applied)); err != nil {
		return err
	}

	s.mu.Lock()
	old := s.current.Load()
	n := &stateVersion{seq: old.seq + 1, active: mem, meta: m, members: state.Members, file: ver.file}
	raised := n.meta.Raise(old.meta.RaftIndex, old.meta.RaftTerm, old.meta.Conf, old.meta.ConfIndex)
	switch {
	case small:
		s.transfers.savedDelta.Store(&durableState{seq: n.seq, meta: m})
	case raised: // a Raft snapshot raised the index meanwhile, which needs a flush
		s.durable.Store(&durableState{seq: old.seq, meta: m})
	default:
		s.durable.Store(&durableState{seq: n.seq, meta: m})
	}
	s.current.Store(n)
	s.settingsChanges.Add(1)
	s.progress.Notify()
	s.mu.Unlock()

	s.applied.advance(n.meta.Applied)
	s.revised.advance(n.meta.Revision)
	if !small {
		s.outdateSpare()
	}
	s.watches.WakeAll() // deltas are rare, so do not work out which keys changed
	s.wakeFlusher()
	return nil
}

// putDelta writes a delta into the state file. If that fails, the partial write is rolled back.
func (s *State) putDelta(ver *stateVersion, sp *spool, own revisionMark, state *transfer.State, m *schema.Meta) error {
	// While the delta is being written, readers find the old state by following each key's chain of
	// changes back. That chain omits a delete if the key was recreated after the delete was
	// compacted. Raise Meta.Buried, the upper bound on compacted deletes, so that prefix revisions
	// still account for such a delete.
	now := &ver.meta
	s.setAhead(true, max(now.Buried, min(m.Buried, now.Revision)))
	err := s.writeDelta(ver.file, sp, own, state, m)
	if err != nil && s.Err() == nil && !s.isClosed() { // otherwise the next start rolls it back
		if terr := pages.Guard(func() error { return ver.file.DiscardAfter(*now) }); terr != nil {
			return s.failWith(fmt.Errorf("roll back incremental state transfer: %w", terr))
		}
		s.setAhead(false, now.Buried)
	}
	return err
}

// lockFlushed acquires s.flushing at a time when nothing is left to flush. The caller must hold
// s.applying.
func (s *State) lockFlushed(ctx context.Context) error {
	for {
		if err := s.Flush(ctx); err != nil {
			return err
		}
		s.flushing.Lock()
		if err := s.Err(); err != nil { // the store failed meanwhile, so the file must not be written
			s.flushing.Unlock()
			return err
		}
		if ver := s.current.Load(); ver.seq == s.durable.Load().seq && ver.immutable == nil {
			return nil
		}
		s.flushing.Unlock() // a Raft snapshot raised the index, so flush again
	}
}

// setAhead publishes a version that tells readers whether the file holds changes that they must not
// see yet. The second argument becomes that version's Meta.Buried.
func (s *State) setAhead(ahead bool, buried uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := *s.current.Load()
	n.ahead, n.meta.Buried = ahead, buried
	s.current.Store(&n)
}

// writeDelta writes the delta's changes to the file, and then the metadata m. It skips the changes
// up to the receiver's current revision, which is passed as own. After an error the file may be
// ahead of its metadata.
func (s *State) writeDelta(file *statefile.File, sp *spool, own revisionMark, state *transfer.State, m *schema.Meta) error {
	write := func(fn func() error) error {
		if s.isClosed() {
			return command.ErrStopping
		}
		err := s.retryWhileFull(fn)
		if err != nil && !errors.Is(err, command.ErrCorrupt) && !errors.Is(err, command.ErrStopping) {
			err = s.failWith(fmt.Errorf("apply incremental state transfer: %w", err))
		}
		return err
	}

	// Collect as many pointers as memory allows and store them in key order, because neighboring
	// keys share a page.
	var piece []*schema.Change
	newest := make(map[string]schema.Pointer)
	size := 0
	putHistory := func() error {
		err := write(func() error { return file.Extend(piece, false, func(*schema.Change) bool { return false }) })
		for _, c := range piece {
			if c.Table == schema.TableKV {
				newest[c.Rec.Key] = c.Pointer()
			}
		}
		piece, size = nil, 0
		return err
	}

	putKeys := func() error {
		all := make([]statefile.KeyPointer, 0, len(newest))
		for key, p := range newest {
			all = append(all, statefile.KeyPointer{Key: key, Pointer: p})
		}
		clear(newest)
		statefile.SortByKey(all)
		for some := range slices.Chunk(all, statefile.FlushChanges) {
			if err := write(func() error { return file.SetPointers(some) }); err != nil {
				return err
			}
		}
		return nil
	}

	if err := sp.after(own, func(c *schema.Change) error {
		piece = append(piece, c)
		if size += len(c.Enc); size < statefile.FlushBytes && len(piece) < statefile.FlushChanges {
			return nil
		}
		if err := putHistory(); err != nil || len(newest) < deltaKeys {
			return err
		}
		return putKeys()
	}); err != nil {
		return err
	}

	if err := putHistory(); err != nil {
		return err
	}
	if err := putKeys(); err != nil {
		return err
	}
	return write(func() error { return file.SetHead(*m, state.Members) })
}

func errUnknownRevision(own revisionMark) error {
	return command.ErrDiverged.With("revision %d of this replica differs from that of the state transfer", own.rev)
}
