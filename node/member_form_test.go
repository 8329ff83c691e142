package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// Undo and set-aside files rely on a state without keys at revision 1.
func TestWriteGate_CreatesTheClusterBeforeItsFirstKey(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		m := c.prepare("n1", "home", command.RoleVoter, nil)
		m.cfg.BootstrapExpect, m.cfg.StartAnyway = 1, true
		m.start()
		if revision := m.mustPut("key", "value"); revision < 2 {
			t.Errorf("the first key has revision %d", revision)
		}
	})
}
