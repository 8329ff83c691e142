package acl

import (
	"strconv"
	"testing"
)

// A restored snapshot may contain a policy with the same ID and revision but different rules.
func TestResolver_ReparsesRestoredPolicy(t *testing.T) {
	var r Resolver
	for text, want := range map[string]Access{`acl = "read"`: Read, `acl = "write"`: Write} {
		if rules, err := r.rulesOf(&Policy{ID: "p", Rules: text}); err != nil || rules[0].Access != want {
			t.Errorf("%s: %v, %v", text, rules, err)
		}
	}
}

func TestResolver_BoundsItsCaches(t *testing.T) {
	r := Resolver{Changed: func() uint64 { return 1 }}
	for i := range maxCached + 1 {
		known, name := r.currentCache(), strconv.Itoa(i)
		known.put(func() { known.byName[name] = nil })
		if _, err := r.rulesOf(&Policy{ID: name}); err != nil {
			t.Fatal(err)
		}
	}
	if identities, policies := len(r.currentCache().byName), len(r.parsed); identities > maxCached || policies > maxCached {
		t.Errorf("%d identities and %d policies are cached", identities, policies)
	}
}

// noRecords is a state without tokens.
type noRecords struct{ Records }

func (noRecords) Setting(string) ([]byte, uint64, error) { return nil, 0, nil }

func TestReportUses_ForgetsDeletedTokens(t *testing.T) {
	var r Resolver
	r.uses.Store("deleted", &uses{})
	if _, _, err := r.ReportUses(noRecords{}); err != nil {
		t.Fatal(err)
	}
	if _, kept := r.uses.Load("deleted"); kept {
		t.Error("the last use of a deleted token is kept")
	}
}
