package membership

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestLockoutLimits_DoesNotAskAClusterWithTLSToEnableIt(t *testing.T) {
	lo := Lockouts{Env: coretest.Env(core.Config{MayVote: func() error { return nil }})}
	for setting, want := range map[string]string{"": "not required yet", command.TLSMoving: "not required yet", command.TLSOptional: "enable TLS"} {
		if gaps, _ := lo.lockoutLimits(command.Lockout{}, nil, command.Cluster{}, setting); len(gaps) != 1 || !strings.Contains(gaps[0], want) {
			t.Errorf("with the setting %q: %q", setting, gaps)
		}
	}
}
