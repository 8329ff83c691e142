package command

import "testing"

func TestVerbs_EachHasARowAtItsNumber(t *testing.T) {
	names := map[string]bool{}
	for v := Verb(1); v < verbEnd; v++ {
		row := verbs[v]
		if row.verb != v || row.name == "" || names[row.name] || row.level < LevelFirstRelease || row.level > Level {
			t.Errorf("verb %d has the row %+v", uint8(v), row)
		}
		names[row.name] = true
		if named, ok := VerbNamed(row.name); ok != row.inAPI || (ok && named != v) {
			t.Errorf("VerbNamed(%q) = %v, %v", row.name, named, ok)
		}
	}
}

func TestVerbs_WaitForMembersThatKnowThem(t *testing.T) {
	// These are the highest verbs that the released protocol versions can apply.
	lastVerbOf := map[uint32]Verb{2: 13, 3: 13, 7: 16, 8: 16, 9: 16, 10: 16}
	for v := Verb(1); v < verbEnd; v++ {
		needed := TraitsOf(&Txn{Ops: []TxnOp{{Verb: v}, {Verb: VerbSet}}}).Level
		for level, last := range lastVerbOf {
			if known, accepted := v <= last, needed <= level; known != accepted {
				t.Errorf("%v needs protocol version %d, but version %d knows it: %v", v, needed, level, known)
			}
		}
	}
}
