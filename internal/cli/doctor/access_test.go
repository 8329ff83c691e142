package doctor

import (
	"strings"
	"testing"
)

func TestAccess_ReportsLiftedRestrictions(t *testing.T) {
	for remedy, access := range map[string]Access{
		"acl mode deny": {Mode: "off", Assumed: true},
		"set the mode":  {Mode: "off", LostMode: "deny"},
		"sites set":     {Mode: "deny", NarrowedSites: 1},
	} {
		var got []Finding
		Cluster{Access: access}.diagnoseAccess(reporter{all: &got})
		if len(got) != 1 || !strings.Contains(got[0].Remedy, remedy) {
			t.Errorf("%+v: got %+v", access, got)
		}
	}
}
