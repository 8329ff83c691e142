package edgedb

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/revocation"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// unstored is a change of the catalog that could not be committed, because the disk is full or the
// replica's file is corrupt. It is kept in a revocation.File, so that a restart
// does not bring a withdrawn token or prefix back.
type unstored struct {
	// commit names the commit that the change follows, and base is the digest of its catalog.
	commit, base uint64
	head         Head
	diff         CatalogDiff
	// omits is set if diff leaves out revocations.
	omits bool
}

const unstoredSlot = 128 << 10

// tokenEntries holds the names of all tokens, including the anonymous one.
var tokenEntries = namesUnder(EntryOfSetting + command.SettingsOfSecrets)

// encode returns the content of the file:
//
//	commit | base | head | omissions | their range, for earlier versions | count | deleted names | entries
func (u *unstored) encode() []byte {
	b := u.head.Append(binary.AppendUvarint(binary.AppendUvarint(nil, u.commit), u.base))
	omissions, names := "", NameRange{}
	if u.omits {
		omissions, names = revocation.Omitted, tokenEntries
	}
	b = bytesutil.AppendText(bytesutil.AppendText(bytesutil.AppendText(b, omissions), names.From), names.To)
	b = binary.AppendUvarint(b, uint64(len(u.diff.Delete)))
	for _, name := range u.diff.Delete {
		b = bytesutil.AppendText(b, name)
	}
	for _, e := range u.diff.Put {
		b = AppendEntry(b, e)
	}
	return b
}

// encodeToFit is like encode, but leaves out changes until the result fits. They apply to the catalog stored.
func (u *unstored) encodeToFit(fits func([]byte) bool, stored *Catalog) []byte {
	b := u.encode()
	if !fits(b) { // sessions and new tokens revoke nothing
		b = u.only(false, func(name string) bool { return isCommon(name) || (tokenEntries.has(name) && stored.get(name) != nil) }).encode()
	}
	if !fits(b) {
		b = u.only(true, isCommon).encode()
	}
	if !fits(b) { // these restrict even a client without a token
		b = u.only(true, func(name string) bool { return name == EntrySubset || name == EntryOfSetting+command.SettingACLMode }).encode()
	}
	return b
}

// only returns u with the changes of the entries that keep selects.
func (u *unstored) only(omits bool, keep func(name string) bool) *unstored {
	return &unstored{commit: u.commit, base: u.base, head: u.head, omits: omits, diff: CatalogDiff{
		Delete: slices.DeleteFunc(slices.Clone(u.diff.Delete), func(name string) bool { return name == EntryLost || !keep(name) }),
		Put:    append(slices.DeleteFunc(slices.Clone(u.diff.Put), func(e Entry) bool { return !keep(e.Name) }), Entry{Name: EntryPartial}),
	}}
}

// decodeUnstored is the inverse of encode. It returns nil for an empty or invalid record.
func decodeUnstored(b []byte) *unstored {
	f := &bytesutil.Fields{Left: b}
	u := &unstored{commit: f.Uvarint(), base: f.Uvarint(), head: DecodeHead(f)}
	u.omits, _, _ = len(f.Bytes()) > 0, f.Bytes(), f.Bytes()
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
	var record []byte
	if r.stored != nil {
		s := r.current.Load()
		u := unstored{commit: s.meta.commit, base: r.stored.Digest(), head: s.Head, diff: s.Catalog.DiffFrom(r.stored.Catalog)}
		record = u.encodeToFit(r.revocations.Fits, r.stored.Catalog)
	}
	err := r.revocations.Save(record, r.stored != nil && r.stored.outdated)
	r.unstoredNeedsRepair = err != nil
	if was := r.cannotRecordRevocations.Swap(err != nil); err != nil && !was {
		r.log.Debug("cannot record revocations", "error", err)
	}
}

// openUnstored reads and reserves the file, and notes whether it is corrupt. A new file gets an empty record, so
// that it differs from one whose content is lost.
func (r *Replica) openUnstored() (u *unstored, incomplete bool) {
	r.revocations = revocation.File{Path: r.path(unstoredName), Slot: unstoredSlot, FormerHost: r.path(headName)}
	record, incomplete, err := r.revocations.Load()
	missing := errors.Is(err, fs.ErrNotExist)
	if missing && !incomplete {
		r.saveUnstored()
		return nil, false
	}
	reserveErr := r.revocations.Reserve()
	r.unstoredNeedsRepair = incomplete || err != nil || reserveErr != nil
	r.mayHaveLostRevocations.Store(err != nil && !missing && r.State().Head.Revision > 0)
	r.cannotRecordRevocations.Store(reserveErr != nil)
	return decodeUnstored(record), incomplete
}

// applyUnstored applies u if it follows the current commit or the commit in the spare file. If revocations are
// missing, all tokens count as lost. u and spare may be nil.
func (r *Replica) applyUnstored(u *unstored, incomplete bool, spare *spare) {
	s := r.current.Load()
	head, c := s.Head, s.Catalog
	hasCommit := u != nil && u.commit != 0
	followsCurrent := hasCommit && u.commit == s.meta.commit
	followsSpare := hasCommit && spare != nil && u.commit == spare.meta.commit && u.base == c.Digest()
	if followsCurrent || followsSpare {
		if u.base != c.Digest() { // more entries may have been lost since
			u.diff.Delete = slices.DeleteFunc(u.diff.Delete, func(name string) bool { return name == EntryLost })
		}
		head, c, incomplete = head.WithCatalogOf(u.head), c.With(u.diff), incomplete || u.omits
	}
	if incomplete && c.Digest() != 0 {
		c = c.withTokensLost()
	}
	if c != s.Catalog {
		r.setInMemory(head, c.DiffFrom(s.Catalog))
	}
}

// repairUnstored repeats a write that has failed. It also creates a missing file, and overwrites a corrupt one
// once the next restart need not warn of it. The caller holds writing.
func (r *Replica) repairUnstored() {
	writeFailed := r.stored != nil && r.cannotRecordRevocations.Load()
	repairDue := r.stored == nil && r.unstoredNeedsRepair && !r.mayHaveLostRevocations.Load()
	if writeFailed || repairDue {
		r.saveUnstored()
	}
}

// MayHaveLostRevocations reports whether the record of uncommitted revocations was unreadable at Open, and
// the replica has had no freshness proof since.
func (r *Replica) MayHaveLostRevocations() bool { return r.mayHaveLostRevocations.Load() }

// MayForgetRevocations reports whether a change of the catalog that cannot be committed would be lost
// in a restart, because not even the reserved space can be written.
func (r *Replica) MayForgetRevocations() bool { return r.cannotRecordRevocations.Load() }
