package remotecopy

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRelaxesACLs_JudgesAnOlderClusterByItsCredentials(t *testing.T) {
	open := command.Endpoint{Addresses: []string{"old:8500"}}
	closed := open
	closed.Credentials.Token = "secret"
	for i, tt := range []struct {
		from, to command.Endpoint
		modes    []command.ACLMode
		exposes  bool
	}{
		{closed, open, []command.ACLMode{command.ACLDeny, ""}, true},
		{closed, closed, []command.ACLMode{command.ACLDeny, ""}, false},
		{closed, open, []command.ACLMode{"", command.ACLOff}, true},
		{open, open, []command.ACLMode{"", command.ACLOff}, false},
	} {
		if got := relaxesACLs(tt.from, tt.to, tt.modes[0], tt.modes[1]); got != tt.exposes {
			t.Errorf("case %d: got %v", i, got)
		}
	}
}
