package pages

import (
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// Salvage returns the checksums for reading the state file at path, which may be corrupt and is never
// written. tx is a read transaction of that file. Unlike Load, Salvage needs no intact freelist, and
// accepts a file that has lost its newest header. The checksum file is never written either.
func Salvage(path string, tx *bbolt.Tx, isIntact func(key, value []byte) bool) *Checksums {
	s := NewChecksums(path, isIntact)
	s.file.path = ""
	if s.Load(path, false) == nil && s.TxID() != 0 && Guard(func() error { return s.Update(tx) }) == nil {
		return s
	}
	s = NewChecksums(path, isIntact)
	s.file.path = ""
	v := s.View(tx)
	m, _ := v.header() // bbolt has just accepted it
	t := newSumTable(m.Pages)
	for id := uint64(2); id < m.Pages; id++ {
		t.used.set(id)
	}
	// A transaction overwrites no page of the one before it, so its checksums serve for both.
	k, _ := ReadChecksumFile(path + ChecksumSuffix) // without the file, each page gets a checksum from its first reader
	if k.last == m.Sum || (k.TxID == m.TxID+1 && len(k.former) > 0 && k.former[len(k.former)-1] == m.Sum) {
		copy(t.sums, k.sums)
	}
	s.table.Store(t)
	s.tx.Store(m.TxID)
	return s
}

// Rewind changes the view to the transaction before its own, and reports whether the file still has
// the header of that transaction. The file must not be open for writing.
func (v *View) Rewind() bool {
	for i := range uint64(2) {
		if m, ok := boltfile.ParseMeta(v.data[i*v.size:]); ok && m.TxID+1 == v.TxID {
			v.TxID, v.root = m.TxID, m.Root
			return true
		}
	}
	return false
}
