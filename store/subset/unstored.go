package subset

import (
	"cmp"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// unstored is a change of the catalog that could not be committed, because the disk is full or the
// replica's file is corrupt. It is kept in a file whose space is reserved in advance, so that a restart
// does not bring a withdrawn token or prefix back.
//
// The file has two slots with the same content, which are written one after the other, so that a torn
// write loses no earlier revocation.
type unstored struct {
	// commit names the commit that the change follows, and base is the digest of its catalog.
	commit, base uint64
	head         Head
	diff         CatalogDiff
}

const (
	unstoredFormat = 1
	unstoredSlot   = 128 << 10
)

var errUnstoredTooLarge = errors.New("the changes of the catalog exceed the reserved space")

// encode returns the used part of a slot:
//
//	CRC-32C of the rest (4) | length of the rest (4) | format | commit | base | head | count | deleted names | entries
func (u *unstored) encode() []byte {
	b := append(make([]byte, 8, 4096), unstoredFormat)
	b = u.head.Append(binary.AppendUvarint(binary.AppendUvarint(b, u.commit), u.base))
	b = binary.AppendUvarint(b, uint64(len(u.diff.Delete)))
	for _, name := range u.diff.Delete {
		b = bytesutil.AppendText(b, name)
	}
	for _, e := range u.diff.Put {
		b = AppendEntry(b, e)
	}
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-8))
	binary.BigEndian.PutUint32(b, bytesutil.CRC32C(0, b[4:]))
	return b
}

// readUnstored returns the content of the first valid slot of the file, or nil.
func readUnstored(path string) *unstored {
	file, _ := os.ReadFile(path)
	for b := range slices.Chunk(file, unstoredSlot) {
		if len(b) < 9 || b[8] != unstoredFormat {
			continue
		}
		end := 8 + uint64(binary.BigEndian.Uint32(b[4:]))
		if end < 9 || end > uint64(len(b)) || binary.BigEndian.Uint32(b) != bytesutil.CRC32C(0, b[4:end]) {
			continue
		}
		f := &bytesutil.Fields{Left: b[9:end]}
		u := &unstored{commit: f.Uvarint(), base: f.Uvarint(), head: DecodeHead(f)}
		for n := f.Uvarint(); n > 0 && !f.Failed(); n-- {
			u.diff.Delete = append(u.diff.Delete, string(f.Bytes()))
		}
		for len(f.Left) > 0 && !f.Failed() {
			u.diff.Put = append(u.diff.Put, DecodeEntry(f))
		}
		if !f.Failed() {
			return u
		}
	}
	return nil
}

// write overwrites both slots of the file. If u does not fit, write leaves out the sessions, and the
// tokens that are not in the stored catalog.
func (u *unstored) write(path string, stored *Catalog) error {
	b := u.encode()
	if len(b) > unstoredSlot {
		isSession := func(name string) bool { return strings.HasPrefix(name, EntryOfSession) }
		u.diff.Delete = slices.DeleteFunc(u.diff.Delete, func(name string) bool { return isSession(name) || name == EntryLost })
		u.diff.Put = append(slices.DeleteFunc(u.diff.Put, func(e Entry) bool {
			setting, isSetting := strings.CutPrefix(e.Name, EntryOfSetting)
			return isSession(e.Name) || isSetting && command.IsSettingOfOneToken(setting) && stored.get(e.Name) == nil
		}), Entry{Name: EntryPartial})
		if b = u.encode(); len(b) > unstoredSlot {
			return errUnstoredTooLarge
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	for slot := int64(0); slot < 2 && err == nil; slot++ {
		if _, err = f.WriteAt(b, slot*unstoredSlot); err == nil {
			err = f.Sync()
		}
	}
	return cmp.Or(err, f.Close())
}

// reserveUnstored extends the file to its full size. It fails if the file cannot be written.
func reserveUnstored(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && info.Size() < 2*unstoredSlot {
		_, err = f.WriteAt(make([]byte, 2*unstoredSlot-info.Size()), info.Size())
	}
	return cmp.Or(err, f.Close())
}

// saveUnstored records how the current catalog differs from the stored one. If there is no difference,
// it only reserves the space. The caller holds writing.
func (r *Replica) saveUnstored() {
	path := r.path(unstoredName)
	err := reserveUnstored(path)
	if s := r.current.Load(); r.stored != nil {
		u := unstored{commit: s.meta.commit, base: r.stored.Digest(), head: s.Head, diff: s.Catalog.DiffFrom(r.stored.Catalog)}
		err = u.write(path, r.stored.Catalog)
	}
	if was := r.forgetful.Swap(err != nil); err != nil && !was {
		r.log.Debug("cannot record revocations", "error", err)
	}
}

// loadUnstored applies the change that saveUnstored has recorded, if it follows the current commit or
// the commit in the spare file. spare may be nil.
func (r *Replica) loadUnstored(spare *spare) {
	u, s := readUnstored(r.path(unstoredName)), r.current.Load()
	if u == nil || u.commit == 0 || u.commit != s.meta.commit && (spare == nil || u.commit != spare.meta.commit || u.base != s.Catalog.Digest()) {
		return
	}
	if u.base != s.Catalog.Digest() { // more entries may have been lost since
		u.diff.Delete = slices.DeleteFunc(u.diff.Delete, func(name string) bool { return name == EntryLost })
	}
	r.setInMemory(s.Head.WithCatalogOf(u.head), u.diff)
}

// MayForgetRevocations reports whether a change of the catalog that cannot be committed would be lost
// in a restart, because not even the reserved space can be written.
func (r *Replica) MayForgetRevocations() bool { return r.forgetful.Load() }
