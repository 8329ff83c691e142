package agent

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestNextTLSSetting_StaysRequiredOnlyIfLeaderHasTLS(t *testing.T) {
	for want, leader := range map[string]*nodeRun{command.TLSMoving: {}, command.TLSRequired: {certificates: &certificates{}}} {
		if got := leader.nextTLSSetting(command.TLSRequired); got != want {
			t.Errorf("the setting becomes %q, want %q", got, want)
		}
	}
}
