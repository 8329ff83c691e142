package edgedb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// format is the number of the file format. Every format must store its number in the same record.
const format = 1

// expiryFormat is the format of a file that has had a key with a TTL.
const expiryFormat = 2

// backfillFormat is the format of a file while it lacks some history or has withdrawn keys. It has
// expiryFormat afterwards.
const backfillFormat = 3

// stagingFormat is the format of a file while it has staged changes. It has expiryFormat afterwards.
const stagingFormat = 4

// meta describes one commit of the replica's file.
type meta struct {
	// commit is random, so that the head file cannot be mistaken for that of another commit.
	commit     uint64
	head       Head
	held       command.Subset
	generation uint64
	certified  int64 // Unix nanoseconds
	keys       uint64
	totals     totals
	// compacted is the position in the index at which compaction continues.
	compacted command.Position
	unfilled  unfilled
	deferred  Deferred
	// unerased is set if the file may have keys that are no longer held. Only a rewrite clears it.
	unerased bool
	// staged is the position of the last staged change, or zero. The count of keys includes the staged changes.
	staged command.Position
}

// unerasedMark follows the held prefixes in the meta record if unerased is set. No subset has such a prefix.
const unerasedMark = "\x00\x00"

func (m *meta) numbers() []*uint64 {
	return []*uint64{&m.commit, &m.generation, &m.keys, &m.totals.records, &m.totals.versions, &m.totals.sum}
}

// putMeta completes m for this transaction, and stores it. It must be the last write.
func (w *writer) putMeta(m *meta) {
	if len(m.unfilled) > 0 || m.deferred.Until > 0 {
		m.unfilled, m.deferred = m.unfilled.since(m.head.Oldest), m.deferred.Beyond(command.EndOf(m.head.Oldest))
		if len(m.unfilled) > 0 || m.deferred.Until > 0 {
			w.putFormat(backfillFormat)
		} else {
			w.putFormat(expiryFormat)
		}
	}
	if m.unerased {
		w.putFormat(backfillFormat)
	}
	if m.staged.Revision > 0 {
		w.putFormat(stagingFormat)
	}
	m.commit, m.totals = rand.Uint64(), w.totals
	w.put([]byte{tableMeta}, m.encode())
}

func (m *meta) encode() (b []byte) {
	for _, n := range m.numbers() {
		b = binary.AppendUvarint(b, *n)
	}
	b = AppendPosition(binary.AppendVarint(m.head.Append(b), m.certified), m.compacted)
	for _, prefix := range m.held {
		b = bytesutil.AppendText(b, prefix)
	}
	if m.unerased {
		b = bytesutil.AppendText(b, unerasedMark)
	}
	if m.staged.Revision > 0 {
		b = AppendPosition(bytesutil.AppendText(b, stagedMark), m.staged)
	}
	if m.deferred.Until > 0 {
		b = m.deferred.Append(bytesutil.AppendText(b, deferredMark))
	}
	return m.unfilled.append(b)
}

func (m *meta) decode(f *bytesutil.Fields) {
	for _, n := range m.numbers() {
		*n = f.Uvarint()
	}
	m.head, m.certified, m.compacted = DecodeHead(f), f.Varint(), DecodePosition(f)
	for len(f.Left) > 0 {
		switch prefix := string(f.Bytes()); prefix {
		case unfilledMark:
			m.unfilled = decodeUnfilled(f)
		case deferredMark:
			m.deferred = DecodeDeferred(f)
		case stagedMark:
			m.staged = DecodePosition(f)
		case unerasedMark:
			m.unerased = true
		default:
			m.held = append(m.held, prefix)
		}
	}
}

func (w *writer) putFormat(number uint64) {
	w.put([]byte{tableFormat}, binary.AppendUvarint(nil, number))
}

// checkFormat returns an error unless this version can read a file of the given format.
func checkFormat(number uint64) error {
	if number < format || number > stagingFormat {
		return fmt.Errorf("it has format %d, but this version of Holdfast reads formats up to %d; "+
			"upgrade Holdfast, or delete the file so that the edge fetches its keys again", number, stagingFormat)
	}
	return nil
}

// decodeSingle decodes the only record of a table.
func (t *tree) decodeSingle(table byte, fn func(*bytesutil.Fields)) error {
	c, key := t.cursor(), []byte{table}
	c.seek(key)
	if c.err == nil && (!c.ok || !bytes.Equal(c.key, key)) {
		return t.file.corrupt(fmt.Errorf("record %q is missing", key))
	}
	c.decode(fn)
	return c.err
}

// checkHeader verifies the format and the list of free pages.
func (t *tree) checkHeader() error {
	var number uint64
	if err := t.decodeSingle(tableFormat, func(f *bytesutil.Fields) { number = f.Uvarint() }); err != nil {
		return err
	}
	if err := checkFormat(number); err != nil {
		return err
	}
	return t.file.check(t.checkFreelist)
}

// load verifies the whole file, and returns its meta and its catalog.
func (t *tree) load() (m meta, catalog *Catalog, err error) {
	if err := t.checkHeader(); err != nil {
		return m, nil, err
	}
	if err := t.decodeSingle(tableMeta, m.decode); err != nil {
		return m, nil, err
	}
	if err := t.verify(m.totals); err != nil {
		return m, nil, err
	}
	var all CatalogDiff
	c := t.cursor()
	for c.seek([]byte{tableCatalog}); c.in(tableCatalog); c.next() {
		c.decode(func(f *bytesutil.Fields) { all.Put = append(all.Put, DecodeEntry(f)) })
	}
	return m, catalog.With(all), c.err
}
