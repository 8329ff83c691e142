package statefile

import (
	"bytes"
	"errors"
	"os"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// Builder creates a state file from the history and pointer pages of another state. The pages
// arrive in three stages: the history up to a revision called the anchor, the pointers in key
// order, and the history that was written meanwhile. The first two stages arrive in table order, so
// a pages.BulkFile writes them. The file is then opened with bbolt for the last stage. A pointer
// may refer to a change after the anchor, because pointers are read later than the first stage. The
// last stage supplies that change.
//
// The caller's goroutine verifies each page, and a writer goroutine stores it. Nothing is synced
// before finish. The writer starts writeback regularly, so that finish is quick and does not delay
// the syncs of other files.
type Builder struct {
	file    File // open once the bulk file is sealed
	osFile  *os.File
	Path    string
	reserve int64           // bytes of address space to map
	From    transfer.Header // from.Revision is the anchor
	Dropped uint64          // highest compaction point for which any source had dropped records
	Resumed bool            // the pages came in more than one stream

	// These fields track the accepted pages. They belong to the caller's goroutine.
	stage   transfer.Stage
	Next    schema.Position // where the history continues
	Lineage command.Lineage // lineage of the last revision
	key     string          // last key accepted
	reach   uint64          // highest revision that any accepted data refers to

	piece  piece
	pieces chan piece
	spare  chan []byte
	writer sync.WaitGroup
	failed *disk.FirstError // first error of the writer goroutine

	// These fields belong to the writer goroutine.
	bulk     bulk
	keys     uint64 // number of keys in the file, once it is open
	Unit     int    // bytes per writeback
	unpushed int
	pushing  chan error // nil unless a writeback is running
	Limiter  RateLimiter
}

// bulk holds the file and its tables until bbolt opens the file.
type bulk struct {
	file                 *pages.BulkFile
	history, keys, tombs *pages.BulkTable
}

// piece is a batch of received pages that the builder's writer goroutine stores together. All its
// pages belong to the same build stage.
type piece struct {
	stage transfer.Stage
	pages [][]byte
	bytes int
}

const (
	// pieceBytes is the size at which a piece is handed to the writer.
	pieceBytes = 1 << 20
	// pieceQueue is the number of pieces that may wait for the writer.
	pieceQueue = 4
	// writeBackUnit is the number of bytes that are written between two writebacks.
	writeBackUnit = 16 << 20
	// keysFill is the fill factor of key pages. It leaves room because later keys arrive in random
	// order.
	keysFill = 0.9
)

// NewBuilder creates the file at path. reserve is the address space to map, in bytes.
func NewBuilder(path string, from *transfer.Header, reserve int64) (*Builder, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	b := &Builder{
		osFile: file, failed: disk.NewFirstError(nil), Path: path, reserve: reserve, From: *from, Dropped: from.Compaction.Target,
		Unit:  writeBackUnit,
		spare: make(chan []byte, (pieceQueue+2)*pieceBytes/transfer.PageSize),
	}
	b.bulk.file = pages.NewBulkFile(file)
	b.bulk.history = b.bulk.file.Table(1)
	b.bulk.keys, b.bulk.tombs = b.bulk.file.Table(keysFill), b.bulk.file.Table(keysFill)
	return b, nil
}

// open seals the bulk file, with empty metadata, and opens it with bbolt. It does nothing if the
// file is already open.
func (b *Builder) open() error {
	if b.file.DB != nil {
		return nil
	}
	head := b.bulk.file.Table(1)
	for _, r := range []struct {
		name []byte
		v    any
	}{
		{schema.RecordLocal, schema.Local{Records: b.bulk.history.Records, Floor: b.From.Floor}},
		{schema.RecordMembers, []schema.Member(nil)},
		{schema.RecordState, schema.Meta{Format: schema.Format}},
	} {
		if err := head.Put(r.name, schema.EncodeJSON(r.v)); err != nil {
			return err
		}
	}
	if err := b.bulk.file.Seal([]pages.BulkBucket{
		{Name: schema.BucketHistory, Table: b.bulk.history},
		{Name: schema.BucketKeys, Table: b.bulk.keys},
		{Name: schema.BucketMeta, Table: head},
		{Name: schema.BucketTombs, Table: b.bulk.tombs},
	}); err != nil {
		return err
	}
	sealed := b.bulk.file
	b.keys = b.bulk.keys.Records
	b.bulk, b.file.Sums = bulk{}, pages.NewChecksums(b.Path, schema.IsIntact)
	db, err := bbolt.Open(b.Path, 0o600, &bbolt.Options{
		FreelistType: bbolt.FreelistMapType, NoSync: true, NoGrowSync: true, NoStatistics: true, InitialMmapSize: int(b.reserve),
	})
	if err != nil {
		return err
	}
	b.file.DB = db
	return db.View(func(tx *bbolt.Tx) error { return b.file.Sums.Adopt(sealed, tx) })
}

// Start starts the writer goroutine. The builder accepts pages until drain is called.
func (b *Builder) Start() {
	b.pieces = make(chan piece, pieceQueue)
	b.writer.Go(func() {
		for p := range b.pieces {
			if b.failed.Err() == nil {
				if err := b.write(p); err != nil {
					_ = b.failed.Fail(err)
				}
			}
			for _, page := range p.pages {
				b.recycle(page)
			}
		}
	})
}

// Drain waits until all accepted pages are in the file, and stops the writer goroutine.
func (b *Builder) Drain() error {
	b.emit()
	close(b.pieces)
	b.writer.Wait()
	b.pieces = nil
	return b.failed.Err()
}

// Buffer returns an empty buffer for a page.
func (b *Builder) Buffer() []byte {
	select {
	case page := <-b.spare:
		return page[:0]
	default:
		return make([]byte, 0, transfer.PageSize+transfer.PageSize/4)
	}
}

func (b *Builder) recycle(page []byte) {
	if cap(page) > 4*transfer.PageSize {
		return // it held one huge record
	}
	wake.TrySend(b.spare, page)
}

// History verifies a history page and takes ownership of it. The page must follow the earlier pages
// and lie entirely on one side of the anchor.
func (b *Builder) History(page []byte) error {
	stage, next, n := b.stage, b.Next, uint64(0)
	err := schema.EachChange(page, func(at schema.Position, enc []byte) error {
		side := transfer.StageHistory
		if at.Rev > b.From.Revision {
			side = transfer.StageRounds
		}
		switch {
		case at.Less(next) || side < stage || (n > 0 && side != stage):
			return command.ErrCorrupt.With("revision %d.%d comes after the place it belongs to", at.Rev, at.K)
		case at.K == 0 && len(enc) < 4+len(b.Lineage):
			return command.ErrCorrupt.With("fields of revision %d.%d", at.Rev, at.K)
		case at.K == 0:
			copy(b.Lineage[:], enc[4:])
		}
		stage, next = side, schema.Position{Rev: at.Rev, K: at.K + 1}
		n++
		return schema.VerifyChange(at, enc)
	})
	if err != nil || n == 0 {
		return err
	}
	b.stage, b.Next, b.reach = stage, next, max(b.reach, next.Rev)
	return b.put(stage, page)
}

// Pointers verifies a pointer page and takes ownership of it.
func (b *Builder) Pointers(page []byte) error {
	if b.DerivesPointers() {
		return nil // an older release has resumed the transfer
	}
	if b.stage > transfer.StageKeys {
		return command.ErrCorrupt.With("keys come after later history")
	}
	last := b.key
	var key []byte
	err := schema.EachPointer(page, func(k, pointer []byte, deleted bool) error {
		if schema.StringOf(k) <= last {
			return command.ErrCorrupt.With("key %q comes after the place it belongs to", k)
		}
		p, err := schema.DecodePointerIn(deleted, k, pointer)
		if err != nil {
			return err
		}
		b.reach = max(b.reach, p.At.Rev)
		key, last = k, schema.StringOf(k)
		return nil
	})
	if err != nil {
		return err
	}
	if key != nil {
		b.key = string(key)
	}
	b.stage = transfer.StageKeys
	return b.put(transfer.StageKeys, page)
}

// put hands a verified page to the writer.
func (b *Builder) put(stage transfer.Stage, page []byte) error {
	if b.piece.stage != stage {
		b.emit()
		b.piece.stage = stage
	}
	b.piece.pages = append(b.piece.pages, page)
	b.piece.bytes += len(page)
	if b.piece.bytes >= pieceBytes {
		b.emit()
	}
	return b.failed.Err()
}

func (b *Builder) emit() {
	if len(b.piece.pages) > 0 {
		b.pieces <- b.piece
	}
	b.piece = piece{stage: b.piece.stage}
}

// write stores a piece in the file.
func (b *Builder) write(p piece) error {
	var err error
	switch p.stage {
	case transfer.StageHistory:
		err = p.each(func(page []byte) error {
			return schema.EachChange(page, func(at schema.Position, enc []byte) error {
				key := at.Bytes()
				return b.bulk.history.Put(key[:], enc)
			})
		})
	case transfer.StageKeys:
		err = p.each(func(page []byte) error {
			return schema.EachPointer(page, func(key, pointer []byte, deleted bool) error {
				if deleted {
					return b.bulk.tombs.Put(key, pointer)
				}
				return b.bulk.keys.Put(key, pointer)
			})
		})
	case transfer.StageRounds:
		if err := b.open(); err != nil {
			return err
		}

		var changes []*schema.Change
		err = p.each(func(page []byte) error {
			return schema.EachChange(page, func(at schema.Position, enc []byte) error {
				c := &schema.Change{}
				changes = append(changes, c)
				return c.Decode(at, enc, "")
			})
		})
		for len(changes) > 0 && err == nil {
			n := min(len(changes), FlushChanges)
			err = b.addChanges(changes[:n])
			changes = changes[n:]
		}
	}
	if err != nil {
		return err
	}

	b.Limiter.Wait(p.bytes)
	return b.writeBack(p.bytes)
}

// addChanges stores changes that were made after the anchor, and updates the number of keys.
// Counting the keys at the end would have to read all of them again.
func (b *Builder) addChanges(changes []*schema.Change) error {
	newest := NewestOf(changes)
	return b.file.Update(func(tx *WriteTx, local *schema.Local) error {
		if err := b.countKeys(tx, changes, newest); err != nil {
			return err
		}
		local.Records += uint64(len(changes))
		return PutChanges(tx, changes, true, newest)
	})
}

// countKeys updates the number of keys for changes whose pointers are about to be stored.
func (b *Builder) countKeys(tx *WriteTx, changes []*schema.Change, newest func(*schema.Change) bool) error {
	keys := tx.Table(schema.BucketKeys)
	keys.Prefetch(keysOf(changes))
	for _, c := range changes {
		if c.Table != schema.TableKV || !newest(c) {
			continue
		}
		switch old, err := keys.Get(schema.BytesOf(c.Rec.Key)); {
		case err != nil:
			return err
		case old == nil && !c.Deleted:
			b.keys++
		case old != nil && c.Deleted:
			b.keys--
		}
	}
	return nil
}

// DerivesPointers reports whether the pointers come from the history instead of from pointer pages.
func (b *Builder) DerivesPointers() bool { return b.From.Abridged() }

func (p *piece) each(fn func(page []byte) error) error {
	for _, page := range p.pages {
		if err := fn(page); err != nil {
			return err
		}
	}
	return nil
}

// NewestOf returns a function that reports whether a change is the last change of its key in
// changes.
func NewestOf(changes []*schema.Change) func(*schema.Change) bool {
	newest := make(map[string]*schema.Change, len(changes))
	for _, c := range changes {
		if c.Table == schema.TableKV {
			newest[c.Rec.Key] = c
		}
	}
	return func(c *schema.Change) bool { return newest[c.Rec.Key] == c }
}

// writeBack counts the bytes written, and starts writing them to disk in the background after every
// writeBackUnit bytes. At most two such writebacks are in flight.
func (b *Builder) writeBack(bytes int) error {
	b.unpushed += bytes
	if b.unpushed < b.Unit {
		return nil
	}
	b.unpushed = 0
	if err := b.awaitPush(); err != nil {
		return err
	}
	done := make(chan error, 1)
	b.pushing = done
	go func() { done <- pushToDisk(b.osFile) }()
	return nil
}

// Sync makes the data written so far durable, even if the file is incomplete. The builder must have
// been drained.
func (b *Builder) Sync() error {
	if err := b.awaitPush(); err != nil {
		return err
	}
	b.unpushed = 0
	return b.osFile.Sync()
}

// awaitPush waits until the last writeback has been submitted to the disk.
func (b *Builder) awaitPush() error {
	if b.pushing == nil {
		return nil
	}
	err := <-b.pushing
	b.pushing = nil
	return err
}

// AddSource is called when another peer resumes an interrupted transfer. c tells how far that peer
// has compacted its file. The new file starts with the compaction progress of whichever sender had
// compacted least.
func (b *Builder) AddSource(c *schema.Local) {
	b.Dropped = max(b.Dropped, c.Target)
	if c.Next().Less(b.From.Compaction.Next()) {
		b.From.Compaction = *c
	}
}

// Resume returns the position at which an interrupted transfer continues.
func (b *Builder) Resume() *transfer.Resume {
	return &transfer.Resume{
		Anchor: b.From.Revision, Lineage: b.From.Lineage, Stage: b.stage, NextRev: b.Next.Rev, NextK: b.Next.K,
		Key: []byte(b.key), Reach: b.reach, Compaction: b.From.Compaction, Dropped: b.Dropped, Present: b.From.Floor > 0,
		NoPointers: b.DerivesPointers(),
	}
}

// Complete verifies the file against the transfer's final state frame, stores that state, and makes
// the file durable.
func (b *Builder) Complete(state *transfer.State) error {
	if b.DerivesPointers() {
		if err := b.derivePointers(); err != nil {
			return err
		}
	}
	if err := b.Check(&state.Meta); err != nil {
		return err
	}
	if b.From.Floor > 0 {
		if err := b.checkTombs(); err != nil {
			return err
		}
	}
	return b.FinishAs(state.Meta, state.Members)
}

// FinishAs stores the metadata and makes the file durable. The builder must have been drained and checked.
func (b *Builder) FinishAs(m schema.Meta, members []schema.Member) error {
	return b.finish(func(tx *WriteTx) error { return PutMeta(tx.Tx, m, members, true) })
}

// FinishLike is like FinishAs, with the metadata of another file.
func (b *Builder) FinishLike(old *File) error {
	return b.finish(func(tx *WriteTx) error { return copyMeta(tx.Tx, old) })
}

// Check verifies that the accepted pages match the metadata m.
func (b *Builder) Check(m *schema.Meta) error {
	if err := schema.CheckFormat(m.Format); err != nil {
		return err
	}
	last := b.Next.Rev
	switch {
	case b.reach > m.Revision:
		return command.ErrCorrupt.With("the state is at revision %d, its parts are of %d", m.Revision, b.reach)
	case last != m.Revision:
		return command.ErrCorrupt.With("history ends at revision %d, the state is at %d", last, m.Revision)
	case last > 0 && b.Lineage != command.Lineage(m.Lineage):
		return command.ErrCorrupt.With("lineage of revision %d", m.Revision)
	}
	if err := b.open(); err != nil {
		return err
	}
	if b.keys != m.Keys {
		return command.ErrCorrupt.With("%d keys came, the state has %d", b.keys, m.Keys)
	}
	return nil
}

// checkTombs verifies that the history contains the delete that each tombstone points to. This is
// needed for a transfer that omits the older history. If such a transfer is resumed by a second
// peer, that peer may send a tombstone for a delete that the first peer had already compacted and
// therefore left out.
func (b *Builder) checkTombs() error {
	return b.file.DB.View(func(tx *bbolt.Tx) error {
		records := tx.Bucket(schema.BucketHistory).Cursor()
		tombs := tx.Bucket(schema.BucketTombs).Cursor()
		for k, v := pages.FirstRecord(tombs); k != nil; k, v = tombs.Next() {
			p, err := schema.DecodePointer(k, v)
			if err != nil {
				return err
			}
			if at := p.At.Bytes(); pages.ValueAt(records, at[:]) == nil {
				return command.ErrCorrupt.With("the delete of key %q at revision %d.%d is missing", k, p.At.Rev, p.At.K)
			}
		}
		return nil
	})
}

// finish calls put to store the metadata, and makes the file durable. The builder must have been
// drained and checked.
func (b *Builder) finish(put func(tx *WriteTx) error) error {
	if err := b.file.Update(func(tx *WriteTx, local *schema.Local) error {
		c := &b.From.Compaction
		local.Target, local.NextRev, local.NextK = c.Target, c.NextRev, c.NextK
		return put(tx)
	}); err != nil {
		return err
	}
	return b.Sync()
}

// Close closes the file without removing it.
func (b *Builder) Close() error {
	err := b.awaitPush()
	if b.file.DB != nil {
		err = errors.Join(err, b.file.Close())
	}
	return errors.Join(err, b.osFile.Close())
}

// Discard closes and removes the file.
func (b *Builder) Discard() {
	if b.pieces != nil {
		_ = b.Drain()
	}
	_ = b.Close()
	_ = pages.RemoveFile(b.Path)
}

// WriteHistory is like History, but copies the page.
func (b *Builder) WriteHistory(page []byte, _ uint64) error {
	return b.History(append(b.Buffer(), page...))
}

// WritePointers is like Pointers, but copies the page.
func (b *Builder) WritePointers(page []byte, _ uint64) error {
	return b.Pointers(append(b.Buffer(), page...))
}

// copyMeta copies all records of the meta bucket, except the local record, from another file.
func copyMeta(to *bbolt.Tx, from *File) error {
	return from.Read(func(t *Tx) error {
		c, err := t.Cursor(schema.BucketMeta)
		if err != nil {
			return err
		}
		for err = c.Seek(nil); err == nil && c.Key != nil; err = c.Next() {
			switch string(c.Key) {
			case string(schema.RecordLocal):
			case string(schema.RecordState):
				var m schema.Meta
				if m, err = schema.DecodeMeta(c.Value); err == nil {
					err = PutMeta(to, m, nil, false) // PutMeta picks the new file's format number
				}
			default:
				err = to.Bucket(schema.BucketMeta).Put(c.Key, bytes.Clone(c.Value))
			}
			if err != nil {
				return err
			}
		}
		return err
	})
}
