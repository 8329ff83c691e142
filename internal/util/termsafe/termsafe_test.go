package termsafe

import (
	"strings"
	"testing"
)

func TestWriter_EscapesAcrossWrites(t *testing.T) {
	const text = "é世\t\x1b[2J\u009b\u202e\u2066\x9b\r\na\rb\xe2\x80"
	const want = "é世\t" + `\u001b[2J\u009b\u202e\u2066\x9b` + "\r\n" + `a\u000db\xe2\x80`
	for split := range len(text) + 1 {
		var out strings.Builder
		w := NewWriter(&out)
		for _, part := range []string{text[:split], text[split:]} {
			if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
				t.Fatalf("Write(%q) = %d, %v", part, n, err)
			}
		}
		if err := w.Flush(); err != nil || out.String() != want {
			t.Errorf("split at %d: got %q, %v; want %q", split, &out, err, want)
		}
	}
}
