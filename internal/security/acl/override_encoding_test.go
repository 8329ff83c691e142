package acl

import (
	"bytes"
	"testing"
)

func TestOverrides_LoadOnlyWhatIsIntactTheirOwnAndNotOutdated(t *testing.T) {
	at := func(revision uint64, records tokenRecords) *Overrides {
		return &Overrides{tokens: map[string]checkedToken{"hash": {epoch: 1, revision: revision, overridden: true, records: records}}}
	}
	granted := at(5, tokenRecords{{Name: spaceTokens + "hash", Value: []byte("token")}}).Encode("n1")
	for name, c := range map[string]struct {
		into       *Overrides
		owner      string
		file, want []byte
		fails      bool
	}{
		"its own file":        {&Overrides{}, "n1", granted, granted, false},
		"another node's file": {&Overrides{}, "n2", granted, nil, false},
		"a corrupt file":      {&Overrides{}, "n1", bytes.Replace(granted, []byte(":5"), []byte(":7"), 1), nil, true},
		"an empty file":       {&Overrides{}, "n1", nil, nil, true},
		"a later revocation":  {at(6, nil), "n1", granted, at(6, nil).Encode("n1"), false},
	} {
		err := c.into.Load(c.owner, c.file)
		if got := c.into.Encode(c.owner); (err != nil) != c.fails || !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %q, with error %v", name, got, err)
		}
	}
}
