package edgedb

import (
	"bytes"
	"encoding/binary"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// spare is a second copy of the few things in a commit on which all of its keys depend. It lets the
// replica survive the loss of any one page.
type spare struct {
	commit boltfile.Meta
	meta   meta
	// free is the commit's list of free pages, or nil if that is too long.
	free []byte
	// index holds the newest entries of the index. They share a page with the first versions, and
	// they name the keys whose pages a power loss is most likely to have torn.
	index []record
	// catalog is the commit's catalog. If that is large and the settings file is not current, it has only
	// the common entries, or only EntryCluster and EntrySubset. digest is that of the whole catalog.
	catalog *Catalog
	digest  uint64
	// hasCommon is set if catalog has all common entries.
	hasCommon bool
	// copied is the digest of those entries of the commit that the settings file has, or 0 if it is outdated.
	copied uint64
}

// These entries exist only in a spare file without the whole catalog.
const (
	entryCommon = "~common" // holds the digest of the common entries
	entryCopied = "~copied" // holds spare.copied
)

func digestEntry(name string, digest uint64) Entry {
	return Entry{Name: name, Value: binary.BigEndian.AppendUint64(nil, digest)}
}

const (
	spareFormat = 1
	// These limit, in bytes, what each commit writes to the spare file.
	maxSpareCatalog = 8 << 10
	maxSpareFree    = 16 << 10
	maxSpareIndex   = 4 << 10
)

// spareOf returns the spare of a snapshot, with its whole catalog.
func spareOf(s *snapshot, certified int64) *spare {
	p := &spare{commit: s.reader.commit, meta: s.meta, free: s.reader.freeList(s.reader.commit), catalog: s.Catalog, digest: s.Catalog.Digest()}
	p.meta.certified, p.index = certified, s.reader.newestIndexed(maxSpareIndex)
	return p
}

// hasLaterCatalog reports whether p, which may be nil, has the whole catalog of a commit after s, which
// the file has lost.
func (p *spare) hasLaterCatalog(s *snapshot) bool {
	otherCommit := p != nil && p.meta.commit != s.meta.commit && p.meta.generation == s.meta.generation
	return otherCommit && p.meta.head.CatalogRevision > s.Head.CatalogRevision && p.catalog.Digest() == p.digest
}

// newestIndexed returns copies of the last entries of the index, until their size exceeds limit or
// one is corrupt.
func (t *tree) newestIndexed(limit int) (records []record) {
	_ = boltfile.Guard(replicaName, func() error {
		p := t.path()
		if err := p.Seek([]byte{tableIndex + 1}); err != nil {
			return err
		}
		copies := make([]byte, 0, limit+limit/8) // this runs at every commit, so the records share one buffer
		records = make([]record, 0, limit/32)
		for limit >= 0 {
			if moved, err := p.Step(-1); err != nil || !moved {
				return err
			}
			e, err := p.Last().Element(p.Last().At)
			if err != nil || !isKeyIntact(e.Key, e.Value) || !isBodyIntact(e.Value) || e.Key[0] != tableIndex {
				return err
			}
			start, middle := len(copies), len(copies)+len(e.Key)
			copies = append(append(copies, e.Key...), e.Value...)
			records = append(records, record{slices.Clip(copies[start:middle]), slices.Clip(copies[middle:]), true})
			limit -= len(e.Key) + len(e.Value)
		}
		return nil
	})
	return records
}

func (p *spare) numbers() []*uint64 {
	c := &p.commit
	return []*uint64{&c.Root, &c.Freelist, &c.Pages, &c.TxID, &c.Sum, &p.digest}
}

// encode returns the content of the spare file:
//
//	CRC-32C of the rest (4) | format | page size | numbers | meta | has free (1) | free | count | index | entries
func (p *spare) encode() []byte {
	b := binary.AppendUvarint(append(make([]byte, 0, 4096), spareFormat), uint64(p.commit.PageSize))
	for _, n := range p.numbers() {
		b = binary.AppendUvarint(b, *n)
	}
	b = bytesutil.AppendText(b, p.meta.encode())
	if p.free == nil || len(p.free) > maxSpareFree {
		b = append(b, 0)
	} else {
		b = bytesutil.AppendText(append(b, 1), p.free)
	}
	b = binary.AppendUvarint(b, uint64(len(p.index)))
	for _, r := range p.index {
		b = bytesutil.AppendText(bytesutil.AppendText(b, r.key), r.value)
	}
	start := len(b)
	p.catalog.Scan("", "", func(e Entry) bool {
		b = AppendEntry(b, e)
		return len(b)-start <= maxSpareCatalog
	})
	if len(b)-start > maxSpareCatalog {
		b = AppendEntry(b[:start], digestEntry(entryCommon, p.catalog.commonDigest()))
		b = AppendEntry(b, digestEntry(entryCopied, p.copied))
		for _, name := range []string{EntryCluster, EntrySubset} {
			if e, ok := p.catalog.Get(name); ok {
				b = AppendEntry(b, e)
			}
		}
	}
	return sumfile.Leading.Seal(b)
}

// readSpare returns the content of the spare file, or nil if that is missing or invalid. settings is
// the content of the settings file.
func readSpare(path string, settings *Catalog) *spare {
	b, _ := os.ReadFile(path) // the checksum decides whether enough was read
	b, err := sumfile.Leading.Open(b)
	if err != nil || len(b) == 0 || b[0] != spareFormat {
		return nil
	}
	p, f := &spare{}, &bytesutil.Fields{Left: b[1:]}
	p.commit.PageSize = int64(f.Uvarint())
	for _, n := range p.numbers() {
		*n = f.Uvarint()
	}
	p.meta.decode(&bytesutil.Fields{Left: f.Bytes()})
	if f.Byte() == 1 {
		p.free = append([]byte{}, f.Bytes()...)
	}
	for n := f.Uvarint(); n > 0 && !f.Failed(); n-- {
		p.index = append(p.index, record{f.Bytes(), f.Bytes(), true})
	}
	p.catalog = decodeEntries(f)
	if p.catalog == nil {
		return nil
	}
	names := func(name string, digest uint64) bool {
		e, _ := p.catalog.Get(name)
		return settings != nil && bytes.Equal(e.Value, digestEntry(name, digest).Value)
	}
	switch {
	case names(entryCopied, settings.Digest()):
		p.catalog, p.hasCommon = settings, true
	case names(entryCommon, settings.commonDigest()):
		p.catalog, p.hasCommon = (*Catalog)(nil).With(CatalogDiff{Put: settings.commonEntries()}), true
	default:
		p.catalog = p.catalog.With(CatalogDiff{Delete: []string{entryCommon, entryCopied}})
	}
	return p
}

// decodeEntries returns the catalog of the entries that are left in f, or nil if f fails.
func decodeEntries(f *bytesutil.Fields) *Catalog {
	var all CatalogDiff
	for len(f.Left) > 0 && !f.Failed() {
		all.Put = append(all.Put, DecodeEntry(f))
	}
	if f.Failed() {
		return nil
	}
	return (*Catalog)(nil).With(all)
}

// saveSpare writes the settings file and the spare file for s. Both are synced,
// because the power cut that tears a page would otherwise lose them too. The caller holds publishing.
func (r *Replica) saveSpare(s *snapshot) {
	if s.isRescued() {
		return
	}
	certified := r.certified.Load()
	p := spareOf(s, certified)
	if err := r.settings.save(s.Catalog); err != nil {
		r.log.Debug("cannot write the spare copy of the replica's catalog", "error", err)
	} else {
		p.copied = r.settings.catalog.Digest()
	}
	if err := sumfile.Overwrite(r.path(spareName), p.encode(), sumfile.Options{Create: true, Trim: true, Sync: true}); err != nil {
		_ = os.Remove(r.path(spareName)) // it may describe a file that has been replaced
		r.log.Debug("cannot write the spare copy of the replica's metadata", "error", err)
	} else {
		r.proofSynced = certified != 0
	}
}
