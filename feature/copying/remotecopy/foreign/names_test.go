package foreign

import (
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

var oddKeys = map[string]string{
	"plain/a b.c/é": "plain/a b.c/é", "50%": "50%", "a%20b": "a%20b", "a//b/.../": "a//b/.../", "\ufffd": "\ufffd",
	"/a/b": "%2Fa/b", "a/../5%": "a/%2E%2E/5%25", "a\x00\xff\u0085": "a%00%FF%C2%85", "a%00": "a%2500", "a%2500": "a%252500",
}

func TestNames_EscapesOnlyInvalidOrAmbiguousKeys(t *testing.T) {
	for theirs, want := range oddKeys {
		if got, _ := (Names{}).toLocal(theirs); got != want {
			t.Errorf("%q became %q, want %q", theirs, got, want)
		}
	}
	if got, _ := (Names{Under: "app"}).toLocal("/a"); got != "/a" {
		t.Errorf("behind a prefix: %q", got)
	}
}

func takes(key string) bool {
	segments := strings.Split(key, "/")
	return utf8.ValidString(key) && !strings.ContainsFunc(key, unicode.IsControl) && !strings.HasPrefix(key, "/") &&
		!slices.Contains(segments, ".") && !slices.Contains(segments, "..")
}

func FuzzNames_RoundTrip(f *testing.F) {
	for key := range oddKeys {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		key = key[:min(len(key), 600)] // so that the escaped key is within the length limit
		for _, n := range []Names{{}, {Under: "a"}, {Under: "a/"}} {
			if ours, _ := n.toLocal(key); !takes(n.Under+ours) || n.toForeign(ours) != key {
				t.Errorf("in, under %q: %q became %q, and then %q", n.Under, key, ours, n.toForeign(ours))
			}
			if back, _ := n.toLocal(n.toForeign(key)); takes(n.Under+key) && back != key {
				t.Errorf("out, under %q: %q came back as %q", n.Under, key, back)
			}
		}
	})
}
