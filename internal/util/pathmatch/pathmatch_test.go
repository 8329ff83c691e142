package pathmatch

import "testing"

// The state machine decides by these results, so they must be the same in every release.
func TestMatch(t *testing.T) {
	for _, c := range []struct{ pattern, name, want string }{
		{"*.key", "tls/a.key", "tls/a.key"},
		{"*.key", "a.key/b", "a.key"},
		{"*.key", "a.keys", ""},
		{"*.KEY", "a.key", ""},
		{"secret", "a/secret/b", "a/secret"},
		{"secret/", "a/secret/", "a/secret"},
		{"/secret", "a/secret/b", ""},
		{"/secret", "secret/b", "secret"},
		{"./a//b", "a/b/c", "a/b"},
		{"a/*", "a/b/c", "a/b"},
		{"a*c", "ab/c", ""},
		{"?", "\u20c1", "\u20c1"},
		{"?", "\xff", "\xff"},
		{"[^a-c]", "d", "d"},
		{"[^a-c]", "b", ""},
		{`\*`, "*", "*"},
		{`\*`, "a", ""},
	} {
		if got, ok := (Patterns{c.pattern}).Match(c.name); got != c.want || ok != (c.want != "") {
			t.Errorf("%q matches %q of %q (%v), want %q", c.pattern, got, c.name, ok, c.want)
		}
	}
}

func TestFirstInvalid(t *testing.T) {
	for pattern, invalid := range map[string]bool{"*.[ch]": false, "a/b": false, "[a": true, "a*[": true, `a\`: true, "**/a": true} {
		if got := (Patterns{"ok", pattern}).FirstInvalid(); (got == pattern) != invalid {
			t.Errorf("with %q, the first invalid pattern is %q", pattern, got)
		}
	}
}
