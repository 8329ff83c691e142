package membership

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestCheckPausesLocks_CoversEveryMemberThatRemains(t *testing.T) {
	seed := command.Member{Name: "e1", Role: command.RoleLearner, Level: command.LevelFleets}
	for role, rejected := range map[command.Role]bool{command.RoleLearner: true, command.RoleVoter: false} {
		old := command.Member{Name: "old", Role: role, Level: command.LevelFleets - 1}
		if err := checkPausesLocks(seed.Name, []command.Member{seed, old}); (err != nil) != rejected {
			t.Errorf("with an older %v: %v", role, err)
		}
	}
}
