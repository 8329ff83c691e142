package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestProtocol_RefusesADowngradeBelowTheMinimum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.add("e1", "east", command.RoleLearner)
		m.stop()
		m.cfg.Self.Level = command.MinProtocol - 1
		m.start()
		select {
		case err := <-m.n.Load().Fatal():
			if !errors.Is(err, command.ErrCommandLevel) || !strings.Contains(err.Error(), "keeps its data") {
				t.Errorf("refused with %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("never refused")
		}
		m.stop()
		delete(c.members, "e1")
	})
}
