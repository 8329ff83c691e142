package jsonenc

import (
	"bytes"
	"encoding/json"
	"testing"
)

// FuzzIndent compares with json.Indent, for any cut into two pieces.
func FuzzIndent(f *testing.F) {
	for _, s := range []string{`[]`, `{}`, `[[],{}]`, `[{"a":"b,\"\\","c":[1,-2.5e3,true,null]},"[{:"]`, ` { "a" : [ ] } `, `"\\"`, `7`, `{"":{"x":{}}}`} {
		f.Add([]byte(s), 3)
	}
	f.Fuzz(func(t *testing.T, b []byte, cut int) {
		var want bytes.Buffer
		if !json.Valid(b) || json.Indent(&want, bytes.TrimSpace(b), "", "    ") != nil {
			return
		}
		cut = min(max(cut, 0), len(b))
		var in Indenter
		got := append(bytes.Clone(in.Indent(b[:cut])), in.Indent(b[cut:])...)
		if !bytes.Equal(got, want.Bytes()) {
			t.Errorf("%q became\n%s\nwant\n%s", b, got, want.Bytes())
		}
	})
}
