package store

import (
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Peeked is the result of Peek.
type Peeked struct {
	// Applied is the index of the last log entry in the file. Later ones, up to MarkedIndex, are only in the log.
	Applied  uint64
	Members  int
	Settings map[string][]byte
}

// Peek reads the named settings from the state file in dir. It takes no lock, so it also works while a node runs there.
// A concurrent write can then make it fail.
func Peek(dir string, settings ...string) (Peeked, error) {
	f, err := boltfile.Open(filepath.Join(dir, datadir.StateFile))
	if err != nil {
		return Peeked{}, err
	}
	defer f.Close()
	record, err := f.Get(string(schema.BucketMeta), string(schema.RecordState))
	if err != nil {
		return Peeked{}, err
	}
	meta, err := schema.DecodeMeta(record)
	if err != nil {
		return Peeked{}, err
	}

	p := Peeked{Applied: meta.Applied, Members: len(meta.Configuration().Servers), Settings: map[string][]byte{}}
	for _, name := range settings {
		if p.Settings[name], err = peekValue(f, SpaceSettings+name); err != nil {
			return Peeked{}, err
		}
	}
	return p, nil
}

// peekValue returns the value of a key, or nil if it does not exist.
func peekValue(f *boltfile.File, key string) ([]byte, error) {
	record, err := f.Get(string(schema.BucketKeys), key)
	if record == nil {
		return nil, err
	}
	pointer, err := schema.DecodePointer([]byte(key), record)
	if err != nil {
		return nil, err
	}
	at := pointer.At.Bytes()
	if record, err = f.Get(string(schema.BucketHistory), string(at[:])); err != nil {
		return nil, err
	} else if record == nil {
		return nil, command.ErrCorrupt.With("the last change of %q is missing", key)
	}
	var c schema.Change
	if err := c.Decode(pointer.At, record, key); err != nil {
		return nil, err
	}
	return c.Public(0).Record.Value, nil
}
