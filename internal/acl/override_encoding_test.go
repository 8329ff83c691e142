package acl

import (
	"bytes"
	"errors"
	"strconv"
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

func encodeOverrides(o *Overrides, owner string) []byte {
	b, _ := o.Encode(owner, func(b []byte) bool { return len(b) <= 1000 })
	return b
}

func TestOverrides_LoadOnlyWhatIsIntactTheirOwnAndNotOutdated(t *testing.T) {
	deleted := command.Setting{Name: spaceTokens + "hash"}
	granted := encodeOverrides(overridesAt(5, command.Setting{Name: deleted.Name, Value: []byte("token"), ModifyRevision: 4}), "n1")
	for name, c := range map[string]struct {
		into       *Overrides
		owner      string
		file, want []byte
		fails      bool
	}{
		"its own file":        {&Overrides{}, "n1", granted, granted, false},
		"another node's file": {&Overrides{}, "n2", granted, encodeOverrides(&Overrides{}, "n2"), false},
		"a truncated file":    {&Overrides{}, "n1", granted[:len(granted)-1], encodeOverrides(&Overrides{}, "n1"), true},
		"a later revocation":  {overridesAt(6, deleted), "n1", granted, encodeOverrides(overridesAt(6, deleted), "n1"), false},
	} {
		_, err := c.into.Load(c.owner, c.file)
		if got := encodeOverrides(c.into, c.owner); (err != nil) != c.fails || !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %q, with error %v", name, got, err)
		}
	}
}

// grantingView is a state in which every setting exists.
type grantingView struct{ command.View }

func (grantingView) Setting(string) ([]byte, uint64, error) { return []byte("grants"), 1, nil }
func (grantingView) Revision() uint64                       { return 1 }
func (grantingView) Cluster() command.Cluster               { return command.Cluster{} }

func TestOverrides_ThatDoNotFitRejectAllTokensAndKeepTheACLMode(t *testing.T) {
	changes := []command.Setting{{Name: command.SettingACLMode, Value: []byte("deny"), ModifyRevision: 4}}
	for i := range 100 {
		changes = append(changes, command.Setting{Name: spaceTokens + Hash(strconv.Itoa(i))})
	}
	o := overridesAt(5, changes...)
	for range 2 {
		b := encodeOverrides(o, "n1")
		o = &Overrides{}
		omits, err := o.Load("n1", b)
		if err != nil || len(b) > 1000 {
			t.Fatalf("%d bytes, with error %v", len(b), err)
		}
		o.SetIncomplete(omits)
		records := overlay{o, grantingView{}}
		for _, name := range []string{changes[1].Name, spaceTokens + "unchanged", anonymousSetting} {
			if _, _, err := records.Setting(name); !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("reading %s returns %v", name, err)
			}
		}
		if mode, _, err := records.Setting(command.SettingACLMode); string(mode) != "deny" {
			t.Errorf("the ACL mode is %q, with error %v", mode, err)
		}
	}
}

func TestOverrides_TakeTheBloomFilterOfAnEarlierVersionForOmissions(t *testing.T) {
	const record = "\x00\x02n1" + "\x04\x10\x00\x82\x01" + "\x00\x00\x00"
	if omits, err := new(Overrides).Load("n1", []byte(record)); !omits || err != nil {
		t.Errorf("the record omits revocations: %v, with error %v", omits, err)
	}
}
