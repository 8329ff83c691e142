package command

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

func TestVerbs_EachHasARowAtItsNumber(t *testing.T) {
	names := map[string]bool{}
	for v := Verb(1); v < verbEnd; v++ {
		row := verbs[v]
		if row.verb != v || row.name == "" || names[row.name] || row.protocol > Protocol {
			t.Errorf("verb %d has the row %+v", uint8(v), row)
		}
		names[row.name] = true
		if named, ok := VerbNamed(row.name); ok != row.inAPI || (ok && named != v) {
			t.Errorf("VerbNamed(%q) = %v, %v", row.name, named, ok)
		}
	}
}

func TestVerbs_WaitForMembersThatKnowThem(t *testing.T) {
	for v := Verb(1); v < verbEnd; v++ {
		needed := TraitsOf(&Txn{Ops: []TxnOp{{Verb: v}, {Verb: VerbSet}}}).Protocol
		for _, release := range releases.All {
			if known, accepted := v <= Verb(release.LastVerb), needed <= release.Protocol; known != accepted {
				t.Errorf("%v needs protocol version %d, but version %d knows it: %v", v, needed, release.Protocol, known)
			}
		}
	}
}
