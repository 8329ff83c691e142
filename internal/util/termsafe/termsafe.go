// Package termsafe keeps untrusted text from controlling a terminal.
package termsafe

import (
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// IsControl reports whether r can move the cursor, start an escape sequence, break a line or reorder text.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || (r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp))
}

// Append appends text to dst. Control characters become \uXXXX and invalid UTF-8 becomes \xXX. Tabs and line endings (LF
// and CRLF) are kept. The escapes are those of JSON, so a JSON document keeps its meaning.
func Append(dst, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r == '\t', r == '\n', r == '\r' && len(text) > 1 && text[1] == '\n':
			dst = append(dst, text[0])
		case r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case IsControl(r):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

// Writer escapes everything written to it as Append does. It is safe for concurrent use.
type Writer struct {
	w io.Writer

	mu      sync.Mutex
	pending []byte // the start of a character or of a CRLF that the next write may complete
}

// NewWriter returns a Writer that writes to w. Call Flush after the last write.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w} }

// Write implements io.Writer.
func (w *Writer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := append(w.pending, b...)
	end := completeLength(text)
	w.pending = append([]byte(nil), text[end:]...)
	if _, err := w.w.Write(Append(make([]byte, 0, end), text[:end])); err != nil {
		return 0, err
	}
	return len(b), nil
}

// completeLength returns the length of text without an incomplete character or a carriage return at its end.
func completeLength(text []byte) int {
	for i := len(text) - 1; i >= max(0, len(text)-utf8.UTFMax); i-- {
		if !utf8.RuneStart(text[i]) {
			continue
		}
		if !utf8.FullRune(text[i:]) || (text[i] == '\r' && i == len(text)-1) {
			return i
		}
		break
	}
	return len(text)
}

// Flush writes the bytes that the last write left incomplete.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pending) == 0 {
		return nil
	}
	_, err := w.w.Write(Append(nil, w.pending))
	w.pending = nil
	return err
}

// Unwrap returns the destination of w if w is a Writer, and otherwise w itself.
func Unwrap(w io.Writer) io.Writer {
	if safe, ok := w.(*Writer); ok {
		return safe.w
	}
	return w
}
