package subset

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// unstored is a change of the catalog that could not be committed, because the disk is full or the
// replica's file is corrupt. It is kept in a file whose space is reserved in advance, so that a restart
// does not bring a withdrawn token or prefix back.
type unstored struct {
	// commit names the commit that the change follows, and base is the digest of its catalog.
	commit, base uint64
	head         Head
	diff         CatalogDiff
	// omitted has the names of the changed entries for which diff had no room, and common is the range of those
	// that concern more than one token.
	omitted bytesutil.Bloom
	common  NameRange
}

const (
	unstoredFormat = 1
	unstoredSlot   = 128 << 10
)

func (r *Replica) unstoredFile() atomicfile.Reserved {
	return atomicfile.Reserved{Path: r.path(unstoredName), Perm: fileMode, Format: unstoredFormat, Slot: unstoredSlot, Host: r.path(headName)}
}

// encode returns the content of the file:
//
//	commit | base | head | omitted | common | count | deleted names | entries
func (u *unstored) encode() []byte {
	b := u.head.Append(binary.AppendUvarint(binary.AppendUvarint(nil, u.commit), u.base))
	b = bytesutil.AppendText(bytesutil.AppendText(bytesutil.AppendText(b, []byte(u.omitted)), u.common.From), u.common.To)
	b = binary.AppendUvarint(b, uint64(len(u.diff.Delete)))
	for _, name := range u.diff.Delete {
		b = bytesutil.AppendText(b, name)
	}
	for _, e := range u.diff.Put {
		b = AppendEntry(b, e)
	}
	return b
}

// readUnstored returns the content of the file, or nil if it has none.
func readUnstored(file atomicfile.Reserved) *unstored {
	b, err := file.Read()
	if err != nil {
		return nil
	}
	f := &bytesutil.Fields{Left: b}
	u := &unstored{commit: f.Uvarint(), base: f.Uvarint(), head: DecodeHead(f)}
	u.omitted, u.common = f.Bytes(), NameRange{string(f.Bytes()), string(f.Bytes())}
	for n := f.Uvarint(); n > 0 && !f.Failed(); n-- {
		u.diff.Delete = append(u.diff.Delete, string(f.Bytes()))
	}
	for len(f.Left) > 0 && !f.Failed() {
		u.diff.Put = append(u.diff.Put, DecodeEntry(f))
	}
	if f.Failed() {
		return nil
	}
	return u
}

// saveUnstored records how the current catalog differs from the stored one. If there is no difference,
// it only reserves the space. The caller holds writing.
func (r *Replica) saveUnstored() {
	s := r.current.Load()
	inHead, err := r.unstoredFile().Write(func(limit int) []byte {
		if r.stored == nil {
			return nil
		}
		u := unstored{commit: s.meta.commit, base: r.stored.Digest(), head: s.Head, diff: s.Catalog.DiffFrom(r.stored.Catalog)}
		return u.encodeWithin(limit, r.stored.Catalog)
	})
	r.unstoredNeedsRepair = inHead || err != nil
	if was := r.cannotRecordRevocations.Swap(err != nil); err != nil && !was {
		r.log.Debug("cannot record revocations", "error", err)
	}
}

// loadUnstored applies the change that saveUnstored has recorded, if it follows the current commit or
// the commit in the spare file. spare may be nil.
func (r *Replica) loadUnstored(spare *spare) {
	u, s := readUnstored(r.unstoredFile()), r.current.Load()
	if u == nil || u.commit == 0 || u.commit != s.meta.commit && (spare == nil || u.commit != spare.meta.commit || u.base != s.Catalog.Digest()) {
		return
	}
	if u.base != s.Catalog.Digest() { // more entries may have been lost since
		u.diff.Delete = slices.DeleteFunc(u.diff.Delete, func(name string) bool { return name == EntryLost })
	}
	r.loadedOmissions = len(u.omitted) > 0
	r.setInMemory(s.Head.WithCatalogOf(u.head), u.applyTo(s.Catalog).DiffFrom(s.Catalog))
}

// prepareUnstored reserves the file, and notes whether it is corrupt. A new file gets an empty record, so
// that it differs from one whose content is lost.
func (r *Replica) prepareUnstored() {
	file := r.unstoredFile()
	_, err := file.Read()
	if errors.Is(err, fs.ErrNotExist) {
		r.saveUnstored()
		return
	}
	reserveErr := file.Reserve()
	r.unstoredNeedsRepair = err != nil || reserveErr != nil
	r.mayHaveLostRevocations.Store(err != nil && r.State().Head.Revision > 0)
	r.cannotRecordRevocations.Store(reserveErr != nil && syncWritable(file.Host) != nil)
}

// repairUnstored repeats a write that has failed. It also creates a missing file, and overwrites a corrupt one
// once the next restart need not warn of it. The caller holds writing.
func (r *Replica) repairUnstored() {
	if r.stored != nil && r.cannotRecordRevocations.Load() || r.stored == nil && r.unstoredNeedsRepair && !r.mayHaveLostRevocations.Load() {
		r.saveUnstored()
	}
}

// MayHaveLostRevocations reports whether the record of uncommitted revocations was unreadable at Open, and
// the replica has had no freshness proof since.
func (r *Replica) MayHaveLostRevocations() bool { return r.mayHaveLostRevocations.Load() }

// MayForgetRevocations reports whether a change of the catalog that cannot be committed would be lost
// in a restart, because not even the reserved space can be written.
func (r *Replica) MayForgetRevocations() bool { return r.cannotRecordRevocations.Load() }
