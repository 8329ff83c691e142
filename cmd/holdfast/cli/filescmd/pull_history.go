package filescmd

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

const (
	// historyTimeout limits the time for which kv pull reads history.
	historyTimeout = 30 * time.Second
	// maxSingleReads is the number of keys whose history is read separately, so that a few stray files
	// do not cause a download of the whole prefix's history.
	maxSingleReads = 3
)

// pastValues holds the values that history has for the keys under a prefix. After a few keys, it reads them for all
// keys together, because a directory may have lost the notes of all its files.
type pastValues struct {
	hashes map[[sha256.Size]byte]bool
	next   map[string]uint64 // the first revision that has not been read, by name, and under "" for all keys
	// failed stops further reads until the caller clears it.
	failed bool
	// complete is set if the last read has found all values that its keys have ever had.
	complete bool
}

func hashOfValue(key string, value []byte) [sha256.Size]byte {
	return sha256.Sum256(append([]byte(key+"\x00"), value...))
}

func (p *pastValues) has(key string, value []byte) bool { return p.hashes[hashOfValue(key, value)] }

// update reads the values that the named key under prefix has had up to the revision index, as far as it can.
func (p *pastValues) update(ctx context.Context, c *client.Client, prefix, name string, index uint64) {
	if p.hashes == nil {
		p.hashes, p.next = map[[sha256.Size]byte]bool{}, map[string]uint64{}
	}
	if p.next[name] == 0 && len(p.next) >= maxSingleReads {
		name = ""
	}
	if !p.failed && p.next[name] <= index {
		p.next[name] = p.read(ctx, c, prefix+name, max(p.next[name], 1))
	}
}

// read adds the values of the changes under prefix since the revision from, and returns the first revision that it has not read.
func (p *pastValues) read(ctx context.Context, c *client.Client, prefix string, from uint64) uint64 {
	add := func(change client.Change) error {
		if change.Op != client.OpDelete {
			p.hashes[hashOfValue(change.Record.Key, change.Record.Value)] = true
		}
		if change.Prev != nil {
			p.hashes[hashOfValue(change.Record.Key, change.Prev.Value)] = true
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	next, meta, err := c.Changes(ctx, prefix, client.Span{From: from}, add, client.Stale())
	if e, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, command.ErrCompacted) {
		next, meta, err = c.Changes(ctx, prefix, client.Span{From: max(e.Oldest, 1)}, add, client.Stale())
	}
	p.failed, p.complete = err != nil, err == nil && meta.Oldest <= 1
	return next
}
