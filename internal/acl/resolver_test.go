package acl

import (
	"testing"
)

// An archive may bring a policy of the same ID and revision with other rules.
func TestARestoredPolicyIsParsedAnew(t *testing.T) {
	var r Resolver
	for text, want := range map[string]Access{`acl = "read"`: Read, `acl = "write"`: Write} {
		if rules, err := r.rulesOf(&Policy{ID: "p", Rules: text}); err != nil || rules[0].Access != want {
			t.Errorf("%s: %v, %v", text, rules, err)
		}
	}
}
