package acl

import (
	"slices"
	"strings"
	"unicode"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxSegmentsCompared limits the names that similarKey examines at each level of a prefix.
const maxSegmentsCompared = 1000

// missedKey returns a key that a deny or read rule was probably meant for, if the rule matches no key and the rest
// of its policy allows more for that one. The rule may be misspelled, or be relative to a granted prefix.
func missedKey(v command.View, limit Rule, policy []Rule) string {
	if first := firstKey(v, limit.Name, ""); first == limit.Name || limit.Prefix && first != "" {
		return ""
	}
	withheld := Write
	if limit.Access == Deny {
		withheld = Read
	}
	roots, byDefault := []string{""}, Read
	for _, r := range policy {
		if r.Resource == Key && r.Prefix && r.Access != Deny && r != limit {
			roots, byDefault = append(roots, r.Name), Deny
		}
	}
	if slices.ContainsFunc(roots[1:], func(root string) bool { return strings.HasPrefix(limit.Name, root) }) {
		roots = roots[:1]
	}
	for _, root := range roots {
		if key := similarKey(v, root, limit.Name); key != "" && New(policy, byDefault).May(withheld, Key, key) {
			return key
		}
	}
	return ""
}

// similarKey returns a key under prefix whose further segments begin with ones that resemble those of name, or "".
func similarKey(v command.View, prefix, name string) (key string) {
	for wanted := range strings.FieldsFuncSeq(strings.Trim(name, " *"), func(r rune) bool { return r == '/' }) {
		segment, after := wanted, ""
		key = firstKey(v, prefix+wanted+"/", "")
		for i := 0; key == ""; i++ {
			next := firstKey(v, prefix, after)
			if next == "" || i == maxSegmentsCompared {
				return ""
			}
			var isFolder bool
			if segment, _, isFolder = strings.Cut(next[len(prefix):], "/"); resembles(segment, wanted) {
				key = next
			} else if after = next; isFolder {
				after = prefix + segment + "/\xff"
			}
		}
		prefix += segment + "/"
	}
	return key
}

// resembles reports whether two segments differ only by a likely typing error. Numbered names and short
// words, as in shop-1 or team-a, are often meant to differ by one character.
func resembles(a, b string) bool {
	isWord := func(s string) bool {
		return len(s) > 4 && len(s) < 64 && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsLetter(r) })
	}
	return strings.EqualFold(a, b) || isWord(a) && isWord(b) && bytesutil.EditDistance(a, b) <= 2
}

// firstKey returns the first key under prefix that follows after, or "" if there is none or it cannot be read.
func firstKey(v command.View, prefix, after string) (found string) {
	_ = v.ScanKeys(prefix, after, func(key string, _ uint64) bool { found = strings.Clone(key); return false })
	return found
}
