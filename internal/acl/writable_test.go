package acl

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestWritable_AgreesWithTheAuthorizer(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	names := []string{"", "a", "aa", "aaa", "aab", "ab", "aba", "b", "ba"}
	levels := []Access{Deny, Read, Write, Write}
	for range 2000 {
		rules := make([]Rule, random.IntN(6))
		for i := range rules {
			rules[i] = Rule{Resource: Key, Name: names[random.IntN(len(names))], Prefix: random.IntN(3) > 0, Access: levels[random.IntN(len(levels))]}
		}
		a, root := New(rules, levels[random.IntN(len(levels))]), names[random.IntN(3)]
		for _, prefix := range names {
			want := strings.HasPrefix(prefix, root) && a.DecideTree(Write, Key, prefix).Allowed
			if got := a.WritableUnder(root).Covers(prefix); got != want {
				t.Fatalf("with %v under %q, Covers(%q) = %v", rules, root, prefix, got)
			}
		}
	}
}
