package keysync

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestCheckKey_RejectsWhatNodesReject(t *testing.T) {
	for _, key := range []string{"", "/a", "a/../b", "a/.", "a\nb", "a\xff", strings.Repeat("a", command.MaxKey+1)} {
		if _, err := NewPlan([]command.Record{{Key: key}}, nil, Options{}); err == nil {
			t.Errorf("%q is accepted", key)
		}
	}
}

func TestPlan_WritesLargeValuesFirstAndDeletesLast(t *testing.T) {
	desired := []command.Record{{Key: "b"}, {Key: "c", Value: make([]byte, MaxTxnBytes)}, {Key: "d"}}
	p, err := NewPlan(desired, []command.Record{{Key: "a"}, {Key: "d"}}, Options{Delete: func(string) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range p.steps() {
		for _, op := range s.ops {
			got = append(got, op.Verb.String(), op.Key)
		}
		got = append(got, ";")
	}
	if want := "cas c ; cas b delete-cas a check-index d ;"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
