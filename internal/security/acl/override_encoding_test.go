package acl

import (
	"bytes"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func overridesAt(revision uint64, settings ...command.Setting) *Overrides {
	o := &Overrides{}
	for _, s := range settings {
		o.put(override{s, position{1, revision}})
	}
	return o
}

func TestOverrides_LoadOnlyWhatIsIntactTheirOwnAndNotOutdated(t *testing.T) {
	encode := func(o *Overrides, owner string) []byte { b, _ := o.Encode(owner, 1000); return b }
	deleted := command.Setting{Name: spaceTokens + "hash"}
	granted := encode(overridesAt(5, command.Setting{Name: deleted.Name, Value: []byte("token"), ModifyRevision: 4}), "n1")
	for name, c := range map[string]struct {
		into       *Overrides
		owner      string
		file, want []byte
		fails      bool
	}{
		"its own file":        {&Overrides{}, "n1", granted, granted, false},
		"another node's file": {&Overrides{}, "n2", granted, encode(&Overrides{}, "n2"), false},
		"a truncated file":    {&Overrides{}, "n1", granted[:len(granted)-1], encode(&Overrides{}, "n1"), true},
		"a later revocation":  {overridesAt(6, deleted), "n1", granted, encode(overridesAt(6, deleted), "n1"), false},
	} {
		err := c.into.Load(c.owner, c.file)
		if got := encode(c.into, c.owner); (err != nil) != c.fails || !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %q, with error %v", name, got, err)
		}
	}
}

func TestOverrides_ThatDoNotFitKeepDeletionsAndLoadAsLost(t *testing.T) {
	deleted := command.Setting{Name: spaceTokens + "b"}
	b, fits := overridesAt(5, command.Setting{Name: spaceTokens + "a", Value: []byte("x"), ModifyRevision: 4}, deleted).Encode("n1", 30)
	var loaded Overrides
	err := loaded.Load("n1", b)
	if _, kept := loaded.settings[deleted.Name]; err != nil || fits || len(b) > 30 || !kept || !loaded.Lost() {
		t.Errorf("got %q (fits: %v, lost: %v), with error %v", b, fits, loaded.Lost(), err)
	}
}
