package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func TestCommandLevel_AllowsDowngradeOnlyUntilNewCommandsAreWritten(t *testing.T) {
	for name, write := range map[string]struct {
		command.Command
		author *command.Author
	}{
		"a token":   {Command: &command.SettingsChange{Changes: []command.SettingChange{{Name: "acl/token/a", Value: []byte("{}")}}}},
		"an author": {&command.Put{Key: "a"}, &command.Author{Reason: "ticket 42"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				m := c.add("e1", "east", command.RoleLearner)
				restart := func(level uint32) {
					m.stop()
					m.cfg.Self.Level = level
					m.start()
				}
				for _, level := range []uint32{command.LevelTokens - 1, command.Level} {
					restart(level)
					eventually(t, "the cluster follows its member's level", func() bool { return c.leader().state.Level() == level })
				}
				if _, err := c.leader().n.Load().Propose(provenance.WithAuthor(c.timeoutContext(), write.author), write.Command); err != nil {
					t.Fatal(err)
				}
				restart(command.LevelTokens - 1)
				select {
				case err := <-m.n.Load().Fatal():
					if !errors.Is(err, command.ErrCommandLevel) {
						t.Errorf("refused with %v", err)
					}
				case <-time.After(testTimeout):
					t.Error("never refused")
				}
				m.stop()
				delete(c.members, "e1")
			})
		})
	}
}
