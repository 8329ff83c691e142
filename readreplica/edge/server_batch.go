package edge

import (
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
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

	encoded []byte
	// extra is the part of encoded that is for keys outside held, in bytes.
	extra   int
	skipped []keySpan
}

func (b *batch) isFull() bool { return len(b.encoded)-b.extra >= b.maxBytes }

func (b *batch) add(c *command.Change) {
	key, before := c.Record.Key, len(b.encoded)
	switch {
	case b.held.Covers(key):
		b.encoded = subset.AppendChange(b.encoded, c)
	case b.extra+min(len(key)+len(c.Record.Value), maxPage) <= b.maxBytes: // any value fits the largest page
		b.encoded = subset.AppendChange(b.encoded, c)
		b.extra += len(b.encoded) - before
	default:
		key = strings.Clone(key) // it outlasts the view
		if b.skipped = append(b.skipped, keySpan{key, key}); len(b.skipped) >= searchStep {
			b.skipped = coalesce(b.skipped)
		}
	}
}

// keySpan is the keys from first to last, inclusive.
type keySpan struct{ first, last string }

// maxSpans is the number of spans that describe the skipped keys. Each costs the edge some round trips.
const maxSpans = 8

// coalesce returns at most maxSpans spans, in order, that cover the given ones. It overwrites its argument.
func coalesce(spans []keySpan) []keySpan {
	slices.SortFunc(spans, func(a, b keySpan) int { return strings.Compare(a.first, b.first) })
	spans = slices.Compact(spans)
	group, joined := (len(spans)+maxSpans-1)/maxSpans, spans[:0]
	for i, s := range spans {
		if n := len(joined); n > 0 && (i%group != 0 || s.first <= joined[n-1].last) {
			joined[n-1].last = max(joined[n-1].last, s.last)
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}

// within returns the part of a range of keys that is in the span, and whether there is any.
func (s keySpan) within(sel command.Versions) (command.Versions, bool) {
	if end := s.last + "\x00"; sel.To == "" || end < sel.To {
		sel.To = end
	}
	sel.From = max(sel.From, s.first)
	return sel, sel.From < sel.To
}
