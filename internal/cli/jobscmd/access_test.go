package jobscmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestJobExposure_JudgesAnOlderClusterByItsCredentials(t *testing.T) {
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
		if hazard := jobExposure(&command.JobSpec{Kind: command.JobSend, From: tt.from, To: []command.Endpoint{tt.to}}, tt.modes); (hazard != "") != tt.exposes {
			t.Errorf("case %d: the hazard is %q", i, hazard)
		}
	}
}
