package upstream

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

func TestSession_RejectsAnEdgeThatIgnoresAChosenACLMode(t *testing.T) {
	for _, c := range []struct {
		setting           command.ACLSetting
		ignores, rejected bool
	}{
		{command.ACLSetting{Mode: command.ACLDeny, ChosenAt: 1}, true, true},
		{command.ACLSetting{Mode: command.ACLDeny, ChosenAt: 1}, false, false},
		{command.ACLSetting{Mode: command.ACLOff, ChosenAt: 1}, true, false},
		{command.ACLSetting{Mode: command.ACLDeny, SinceBootstrap: true}, true, true},
		{command.ACLSetting{Mode: command.ACLAllow, SinceBootstrap: true}, true, false},
		{command.ACLSetting{Mode: command.ACLDeny}, true, false}, // an upgrade alone cuts off no edge
	} {
		entry := edgedb.Entry{Name: edgedb.EntryOfSetting + command.SettingACLMode, Value: bytesutil.MustJSON(c.setting)}
		o := &Offer{Catalog: (*edgedb.Catalog)(nil).With(edgedb.CatalogDiff{Put: []edgedb.Entry{entry}})}
		var ss session
		ss.ignoresACLs.Store(c.ignores)
		if err := ss.checkEnforces(o); (err != nil) != c.rejected {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
