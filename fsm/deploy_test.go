package fsm

import (
	"encoding/hex"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// The sample is a deploy as protocol version 11 writes it to the log. It sets app/a to v and deletes app/b, if app/
// has had one key apart from those under app/s/ since revision 1.
const deploySample = "2125" + "046170702f" + "01" + "010101" + "0102732f" + "02" + "01000000056170702f610176" + "0b000000056170702f6200"

func TestDeploy_AppliesTheSampleAndKeepsItsRecordOnlyWhileThePrefixHasKeys(t *testing.T) {
	encoded, _ := hex.DecodeString(deploySample)
	c, _, err := command.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	f, s := newFSM(t)
	results := apply(t, f, entry(1, 1, putOf("app/b", "old", 0), putOf("app/s/1", "", 0), c, c))
	if !results[2].OK || results[2].Revision != 3 || results[3].OK {
		t.Fatalf("%+v", results)
	}
	if rec, _ := get(t, s, "app/a"); string(rec.Value) != "v" {
		t.Errorf("%+v", rec)
	}
	for i, step := range []struct {
		c        command.Command
		revision uint64 // of the record, or 0 if it is gone
	}{
		{putOf("apple", "", 0), 3},
		{&command.Delete{Key: "apple"}, 3},
		{&command.Delete{Key: "app/a"}, 6},
		{&command.DeleteTree{Prefix: "app/s/"}, 0},
	} {
		apply(t, f, entry(uint64(i+2), 1, step.c))
		if rec, _ := get(t, s, "\x00p/app/"); rec.ModifyRevision != step.revision {
			t.Errorf("after %+v, the record is %+v", step.c, rec)
		}
	}
}

// A node that is cut off may plan a deploy on writes that a recovery has lost since.
func TestDeploy_FailsOnARevisionOfALostHistory(t *testing.T) {
	m := newMachine(t)
	kept := m.must(putOf("app/a", "1", 0)).Revision
	m.must(&command.AdvanceRevision{After: kept + 1})
	for _, revision := range []uint64{kept + 1, kept} {
		res := m.do(&command.Deploy{Prefix: "app/", If: &command.PrefixCondition{Revision: revision, Count: 1, Counted: true}})
		if res.OK != (revision == kept) {
			t.Errorf("planned at revision %d: %+v", revision, res)
		}
	}
}
