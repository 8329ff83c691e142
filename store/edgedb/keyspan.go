package edgedb

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// KeySpan is the keys from First to Last, inclusive.
type KeySpan struct{ First, Last string }

// Coalesce returns at most limit spans, in order, that cover the given ones. It overwrites its argument.
func Coalesce(spans []KeySpan, limit int) []KeySpan {
	slices.SortFunc(spans, func(a, b KeySpan) int { return strings.Compare(a.First, b.First) })
	spans = slices.Compact(spans)
	group, joined := (len(spans)+limit-1)/limit, spans[:0]
	for i, s := range spans {
		if n := len(joined); n > 0 && (i%group != 0 || s.First <= joined[n-1].Last) {
			joined[n-1].Last = max(joined[n-1].Last, s.Last)
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}

// Within returns the part of a range of keys that is in the span, and whether there is any.
func (s KeySpan) Within(sel command.Versions) (command.Versions, bool) {
	if end := s.Last + "\x00"; sel.To == "" || end < sel.To {
		sel.To = end
	}
	sel.From = max(sel.From, s.First)
	return sel, sel.From < sel.To
}

// AppendSpans appends the encoding of spans to b.
func AppendSpans(b []byte, spans []KeySpan) []byte {
	b = binary.AppendUvarint(b, uint64(len(spans)))
	for _, s := range spans {
		b = bytesutil.AppendText(bytesutil.AppendText(b, s.First), s.Last)
	}
	return b
}

// DecodeSpans reads the spans that AppendSpans has encoded.
func DecodeSpans(f *bytesutil.Fields) (spans []KeySpan) {
	for n := f.Uvarint(); n > 0 && !f.Failed(); n-- {
		spans = append(spans, KeySpan{string(f.Bytes()), string(f.Bytes())})
	}
	return spans
}
