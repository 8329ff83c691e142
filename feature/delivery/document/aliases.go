package document

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// takeNames gives each key of the layer top the name of the key in base that becomes the same environment variable. If several
// keys share a variable, it renames none of them, and returns an error. prefix is the layer's prefix, for that error.
func takeNames(top, base []command.Record, prefix string, keepCase bool) (ambiguity error) {
	variable := func(name string) string {
		return strings.Map(func(r rune) rune {
			switch {
			case r >= utf8.RuneSelf: // Names in other scripts would all look alike.
				return r
			case !unicode.IsLetter(r) && !unicode.IsDigit(r):
				return '_'
			case keepCase:
				return r
			}
			return unicode.ToUpper(r)
		}, name)
	}
	namesOf := func(records []command.Record) map[string][]string {
		names := map[string][]string{}
		for _, r := range records {
			if r.Key != "" && !strings.HasSuffix(r.Key, "/") {
				v := variable(r.Key)
				names[v] = append(names[v], r.Key)
			}
		}
		return names
	}
	isFlat := func(name string) bool { return !strings.Contains(name, "/") }
	own, earlier := namesOf(top), namesOf(base)
	for i, r := range top {
		v := variable(r.Key)
		switch others := earlier[v]; {
		case len(others) == 0, !slices.Contains(own[v], r.Key), slices.Contains(others, r.Key):
		case !isFlat(r.Key) && !slices.ContainsFunc(others, isFlat): // A document has room for both.
		case len(others) == 1 && len(own[v]) == 1:
			top[i].Key = others[0]
		case ambiguity == nil:
			ambiguity = problem.New("rename or delete one of them",
				"it is not clear whether the key %q overrides %q of an earlier prefix, which becomes the same variable", prefix+r.Key, others[0])
		}
	}
	return ambiguity
}
