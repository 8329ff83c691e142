package upstream

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// batch collects the changes for one update.
//
// An edge that is adding a prefix needs the changes under it too, to keep the keys that it has copied
// up to date. They must not delay the keys that it serves, though. So a batch takes only one page of them,
// and names the keys of the others, which the edge then compares again.
type batch struct {
	// held holds the keys whose changes are never skipped.
	held     command.Subset
	maxBytes int
	// omits, if it is set, selects changes that the batch ignores.
	omits func(*command.Change) bool

	encoded []byte
	// extra is the part of encoded that is for keys outside held, in bytes.
	extra   int
	skipped []edgedb.KeySpan
}

// collector receives changes until it is full.
type collector interface {
	isFull() bool
	add(*command.Change)
}

func (b *batch) isFull() bool { return len(b.encoded)-b.extra >= b.maxBytes }

func (b *batch) add(c *command.Change) {
	key, before := c.Record.Key, len(b.encoded)
	switch {
	case b.omits != nil && b.omits(c):
	case b.held.Covers(key):
		b.encoded = edgedb.AppendChange(b.encoded, c)
	case b.extra+min(len(key)+len(c.Record.Value), protocol.MaxPage) <= b.maxBytes: // any value fits the largest page
		b.encoded = edgedb.AppendChange(b.encoded, c)
		b.extra += len(b.encoded) - before
	default:
		key = strings.Clone(key) // it outlasts the view
		b.skipped = append(b.skipped, edgedb.KeySpan{First: key, Last: key})
		if len(b.skipped) >= searchStep {
			b.skipped = edgedb.Coalesce(b.skipped, protocol.MaxSpans)
		}
	}
}
