package recovery

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

func TestSuccessor_PausesLocksUntilAnOperatorEndsThePause(t *testing.T) {
	t.Parallel()
	c, backup := harness.StartCluster(t, harness.AndLearner(harness.LoneVoter)), filepath.Join(t.TempDir(), "backup")
	c.SkipFinalCheck = true
	home, learner := c.Nodes[0], c.Node("e1")
	c.Expect(home, true, "", "backup", "set", "--to", backup)
	harness.AwaitJournal(c, home, command.BackupJournal)
	c.Kill(home)
	writeSuccessor(c, home, backup)
	c.Start(home)
	c.ExpectSoon(learner, true, "", "kv", "put", "a", "after", "--journaled", command.BackupJournal)
	c.ExpectSoon(learner, true, "after", "kv", "get", "a", "--consistent")
	c.ExpectSoon(learner, false, "until an operator ends the pause", "lock", "--try", "job", "--", "true")
	c.Expect(home, true, "", "operator", "lock-pause", "end", "--yes")
	c.ExpectSoon(learner, true, "", "lock", "--try", "job", "--", "true")
}
