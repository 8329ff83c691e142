package document

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestEncodeFlags_AgreesWithRecordIsList(t *testing.T) {
	for k := range kindList + 1 {
		for _, plainName := range []bool{false, true} {
			if r := (command.Record{Key: "a/", Flags: encodeFlags(k, plainName)}); r.IsList() != (k == kindList) {
				t.Errorf("IsList is %v for the flags %d", r.IsList(), r.Flags)
			}
		}
	}
}
