package sites

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestGains_NeedForceUnlessTheChangeNamesThem(t *testing.T) {
	prefixes := &[]string{"app/"}
	namesKeys, namesWrites := &command.SitePolicyChange{Prefixes: prefixes}, &command.SitePolicyChange{WritePrefixes: prefixes}
	for name, c := range map[string]struct {
		gains  gains
		change *command.SitePolicyChange // nil removes the policy
		denies bool
		want   bool
	}{
		"no gain":                         {gains{}, nil, true, false},
		"named keys":                      {gains{wider: true, keys: true}, namesKeys, false, false},
		"named keys, denied by default":   {gains{wider: true, keys: true}, namesKeys, true, true},
		"unnamed keys":                    {gains{wider: true, keys: true}, namesWrites, false, true},
		"keys by a removal":               {gains{wider: true, keys: true}, nil, false, true},
		"named writes":                    {gains{wider: true, writes: true}, namesWrites, false, false},
		"writes to named keys":            {gains{wider: true, writes: true}, namesKeys, false, false},
		"writes that a replacement frees": {gains{wider: true, writes: true}, &command.SitePolicyChange{Prefixes: prefixes, Replace: true}, false, true},
		"writes by a removal":             {gains{wider: true, writes: true}, nil, false, true},
		"sites with a label":              {gains{wider: true, byLabel: true}, namesKeys, false, true},
		"another site's keys":             {gains{wider: true, exposes: true}, namesKeys, false, true},
		"keys that a site had lost":       {gains{undoesNarrowing: true}, namesKeys, false, true},
	} {
		if got := c.gains.needsForce(c.change, c.denies); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
