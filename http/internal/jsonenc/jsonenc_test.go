package jsonenc

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestAppendString_MatchesEncodingJSON(t *testing.T) {
	var all strings.Builder
	for r := range rune(0x3000) {
		all.WriteRune(r)
	}
	for _, s := range []string{"", "a", all.String(), "\xff", "a\xc3", "\xe2\x80", "\u2028x\u2029", "é\xffé", "😀"} {
		var got, std string
		if err := json.Unmarshal(AppendString(nil, s), &got); err != nil {
			t.Fatalf("%q: %v", s, err)
		}
		b, _ := json.Marshal(s)
		if err := json.Unmarshal(b, &std); err != nil || got != std {
			t.Errorf("%q became %q, the standard encoder makes it %q", s, got, std)
		}
	}
}
