package snapfile

import (
	"bufio"
	"io"
	"math"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// ReplacedSet holds the positions of the changes that later changes have replaced, using bounded
// memory. It sorts them, so that one pass in history order can skip the replaced changes.
type ReplacedSet struct{ sorted *disk.TempFile }

// NewReplacedSet calls fill to collect the Prev fields of a sequence of changes. The caller must
// close the set.
func NewReplacedSet(tmp disk.Scratch, fill func(add func(prev command.Position) error) error) (ReplacedSet, error) {
	sorter := keysort.Sorter{Dir: tmp.Dir}
	defer sorter.Close()
	if err := fill(func(prev command.Position) error {
		if prev.Revision == 0 {
			return nil
		}
		b := schema.Position{Rev: prev.Revision, K: prev.K}.Bytes()
		return sorter.AddKey(schema.StringOf(b[:]))
	}); err != nil {
		return ReplacedSet{}, err
	}
	file, err := tmp.Create()
	if err != nil {
		return ReplacedSet{}, err
	}
	w := bufio.NewWriter(file)
	if err = sorter.EachKey(func(key []byte) error { _, err := w.Write(key); return err }); err == nil {
		err = w.Flush()
	}
	if err != nil {
		file.Close()
	}
	return ReplacedSet{file}, err
}

// Close removes the set's temporary file.
func (s ReplacedSet) Close() { s.sorted.Close() }

// Skip returns a filter that passes a record to fn unless its position is in the set. The records
// must arrive in history order.
func (s ReplacedSet) Skip(fn func(schema.Position, *command.Record) error) func(schema.Position, *command.Record) error {
	var next schema.Position
	positions, b := bufio.NewReader(s.sorted.Reader()), make([]byte, schema.PositionSize)
	return func(at schema.Position, rec *command.Record) error {
		for next.Less(at) {
			switch _, err := io.ReadFull(positions, b); err {
			case nil:
				next, _ = schema.DecodePosition(b)
			case io.EOF:
				next = schema.Position{Rev: math.MaxUint64, K: math.MaxUint32}
			default:
				return err
			}
		}
		if next == at {
			return nil
		}
		return fn(at, rec)
	}
}
