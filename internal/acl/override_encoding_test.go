package acl

import (
	"bytes"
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

func TestOverrides_LoadOnlyWhatIsIntactTheirOwnAndNotOutdated(t *testing.T) {
	encode := func(o *Overrides, owner string) []byte { return o.Encode(owner, 1000) }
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

// grantingView is a state in which every setting exists.
type grantingView struct{ command.View }

func (grantingView) Setting(string) ([]byte, uint64, error) { return []byte("grants"), 1, nil }
func (grantingView) Revision() uint64                       { return 1 }
func (grantingView) Cluster() command.Cluster               { return command.Cluster{} }

func TestOverrides_ThatDoNotFitStillHideTheOldSettings(t *testing.T) {
	changes := []command.Setting{{Name: spacePolicies + "large", Value: make([]byte, 5000), ModifyRevision: 4}}
	for i := range 100 {
		changes = append(changes, command.Setting{Name: spaceTokens + Hash(strconv.Itoa(i))})
	}
	o := overridesAt(5, changes...)
	for _, limit := range []int{4000, 4000, 1 << 20, 800} {
		b := o.Encode("n1", limit)
		o = &Overrides{}
		if err := o.Load("n1", b); err != nil || len(b) > limit || !o.HasOmissions() {
			t.Fatalf("%d bytes for a limit of %d, with error %v", len(b), limit, err)
		}
		records := overlay{o, grantingView{}}
		for _, s := range changes {
			if value, _, err := records.Setting(s.Name); err == nil && !bytes.Equal(value, s.Value) {
				t.Fatalf("with a limit of %d, %s is %q", limit, s.Name, value)
			}
		}
		if !records.has(spaceTokens+"valid") || !records.has(spacePolicies+"unchanged") {
			t.Errorf("with a limit of %d, an unchanged setting is hidden", limit)
		}
	}
}
