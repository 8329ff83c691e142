package acl

import (
	"bytes"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// maxWords is about the number of words for which searching a record costs as much as decoding it.
const maxWords = 32

// verbatim matches the start of a word that JSON stores unchanged.
var verbatim = regexp.MustCompile(`^[\w/{}.: -]*`)

// Containing saves the decoding of the records that cannot contain any of the words, in any case.
// The result may have other records too, so the caller must check them.
func Containing(r Records, words ...string) Records {
	if len(words) > maxWords {
		return r
	}
	c := containing{r, [][]byte{[]byte(`\\`)}} // An escape in a policy's rules can spell any word.
	for _, word := range words {
		c.words = append(c.words, []byte(strings.ToLower(verbatim.FindString(word))))
	}
	return c
}

type containing struct {
	Records
	words [][]byte
}

func (r containing) Settings(prefix, after string, fn func(command.Setting) bool) error {
	return r.Records.Settings(prefix, after, func(s command.Setting) bool {
		text := bytes.ToLower(s.Value)
		return !slices.ContainsFunc(r.words, func(word []byte) bool { return bytes.Contains(text, word) }) || fn(s)
	})
}

// holders returns the unexpired tokens that use the policy or the role in the named setting before the change.
// Like Review, it skips the records that it cannot read.
func (w *review) holders(setting string) []*Token {
	id := setting[strings.LastIndexByte(setting, '/')+1:]
	ids := map[string]bool{id: true}
	roles, _ := Roles(Containing(w.before, id))
	for _, role := range roles {
		if slices.Contains(role.Policies, id) {
			ids[role.ID] = true
		}
	}
	tokens, _ := w.resolver.unexpiredTokens(Containing(w.before, slices.Collect(maps.Keys(ids))...))
	return slices.DeleteFunc(tokens, func(t *Token) bool {
		return !slices.ContainsFunc(slices.Concat(t.Policies, t.Roles), func(id string) bool { return ids[id] })
	})
}

// mayBind reports whether some claims could turn b.BindName into name.
func (b *BindingRule) mayBind(name string) bool {
	start, rest, templated := strings.Cut(b.BindName, "${")
	return name == b.BindName || (templated && strings.HasPrefix(name, start) && strings.HasSuffix(name, rest[strings.LastIndex(rest, "}")+1:]))
}

// boundPolicies maps the name of each policy or role that b may bind to the IDs of its policies. It searches the
// index of names, so other records cost nothing. Like Review, it skips the records that it cannot read.
func (b *BindingRule) boundPolicies(r Records) map[string][]string {
	space, ids := "acl/"+b.BindType+"/", map[string]string{}
	for _, p := range builtin {
		if space == spacePolicies {
			ids[p.Name] = p.ID
		}
	}
	index := nameOf(space, "")
	start, _, _ := strings.Cut(b.BindName, "${")
	for _, prefix := range []string{start, hashedName} {
		_ = r.Settings(index+prefix, "", func(s command.Setting) bool {
			ids[strings.Clone(s.Name[len(index):])] = string(s.Value)
			return true
		})
	}

	bound := map[string][]string{}
	for name, id := range ids {
		record := Role{Name: name} // A policy decodes as a role without policies.
		if space == spaceRoles || strings.HasPrefix(name, hashedName) {
			_ = load(r, space+id, &record, &record.Revisions)
		}
		if space == spacePolicies {
			record.Policies = []string{id}
		}
		if b.mayBind(record.Name) {
			bound[record.Name] = record.Policies
		}
	}
	return bound
}
