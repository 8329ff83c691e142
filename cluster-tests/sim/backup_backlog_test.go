//go:build linux

package sim

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestLearner_GetsCurrentValuesFirstOnceTheBackupHasLeftIt(t *testing.T) {
	for name, edit := range map[string]func(*agent.Config){
		"within the log":     func(c *agent.Config) { c.History.Bytes = 16 << 20 },
		"beyond the log":     func(c *agent.Config) { c.History.Bytes, c.LogRetention = 16<<20, 4<<10 },
		"beyond the history": func(c *agent.Config) { c.History.Bytes = 4 << 20 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withPair(t, plan{sites: map[string]int{"east": 1}, edit: edit}, plan{}, func(t *testing.T, a, _ *side) {
				files, learner := journal.Dir(t.TempDir()), a.members[1]
				a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: string(files)}))
				a.await(func() string {
					b, err := a.kv.Backup(a.ctx)
					return unless(err == nil && b.Node == learner.Name && b.Journal != nil && b.Journal.Lag == 0, "the backup is %+v, %v", b, err)
				})
				a.must(a.kill(learner))
				value := make([]byte, 16<<10)
				for range 400 {
					rand.Read(value)
					_, _, err := a.kv.Put(a.ctx, "hot", value, client.Journaled(0, time.Minute, command.BackupJournal))
					a.must(err)
				}
				// A restarted leader knows only the sizes of the newest log entries.
				for i := range 300 {
					a.write(fmt.Sprint("price=", i))
				}
				a.must(a.stop(a.members[0]))
				a.start(a.members[0])
				time.Sleep(2 * time.Minute)
				a.net.SetLink(learner.host.Site, simnet.Link{Rate: 4e3})
				a.start(learner)
				returned := time.Now()
				a.await(func() string {
					_, _, err := a.only(learner.Name, "").Get(a.ctx, "price")
					return unless(err == nil, "the learner lacks the new key: %v", err)
				})
				if took := time.Since(returned); took > 30*time.Second {
					t.Errorf("the current value took %v", took)
				}
				if c, err := journal.List(a.ctx, files); err != nil || len(c.Spans) != 1 {
					t.Errorf("the backup has a gap: %+v, %v", c, err)
				}
			})
		})
	}
}
