//go:build linux

package sim

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// backedUp is a cluster with the members n1 to n3, e1 and w1 that has continuous backup enabled.
type backedUp struct {
	*Cluster
	t     *testing.T
	files journal.Dir
}

func withBackup(t *testing.T, test func(*testing.T, backedUp)) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newCluster(plan{
			dir: t.TempDir(), voters: 3, logStore: raftlog.WAL, sites: map[string]int{"east": 1, "west": 1},
			links:    func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} },
			hardware: func(string) hardware { return hardware{} },
		})
		b := backedUp{c, t, journal.Dir(t.TempDir())}
		b.must(err)
		defer func() { b.must(c.close()) }()
		for _, m := range c.members {
			c.start(m)
		}
		b.must(c.awaitInSync(formTime))
		b.must(b.at("n1").SetBackup(t.Context(), &command.BackupSettings{To: string(b.files), CheckAt: "00:01"}))
		test(t, b)
	})
}

func (b backedUp) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b backedUp) at(name string) *client.Client {
	c, _ := client.New(client.Config{Addresses: []string{at(name, httpPort)}, HTTP: b.operator})
	return c
}

func (b backedUp) await(node, what string, cond func(command.Backup) bool) command.Backup {
	b.t.Helper()
	for i := 0; ; i++ {
		s, err := b.at(node).Backup(b.t.Context())
		if err == nil && s.Journal != nil && s.Check != nil && cond(s) {
			return s
		} else if i > 200 {
			b.t.Fatalf("%s: %+v, %+v, %v", what, s.Journal, s.Check, err)
		}
		time.Sleep(time.Second)
	}
}

func (b backedUp) put(node, key, value string) uint64 {
	b.t.Helper()
	_, meta, err := b.at(node).Put(b.t.Context(), key, []byte(value), client.Journaled(0, time.Minute, "backup"))
	if err != nil || meta.AwaitTimeout {
		b.t.Fatalf("put: %+v, %v", meta, err)
	}
	return meta.Index
}

func atLearner(s command.Backup) bool { return s.Node != "" && s.Site != home }

func TestBackup_SurvivesWriterLossAndDetectsCorruption(t *testing.T) {
	withBackup(t, func(t *testing.T, b backedUp) {
		// A voter may write the backup until a learner takes it over.
		first := b.await("n1", "the first check at a learner", func(s command.Backup) bool { return atLearner(s) && s.Check.Restored })
		b.put("n2", "a", "1")
		b.must(b.kill(b.members[slices.IndexFunc(b.members, func(m *member) bool { return m.Name == first.Node })]))
		b.put("n2", "a", "2")
		second := b.await("n1", "another writer", func(s command.Backup) bool { return atLearner(s) && s.Node != first.Node })
		c, err := journal.List(t.Context(), b.files)
		b.must(err)
		if len(c.Spans) != 1 {
			t.Fatalf("%s and %s have written %+v", first.Node, second.Node, c.Spans)
		}
		// Only the check notices this corruption, because the size stays the same and the directory gets no event.
		base, link := c.Spans[0].Bases[0], filepath.Join(t.TempDir(), "link")
		b.must(os.Link(filepath.Join(string(b.files), base.Name), link))
		b.must(os.WriteFile(link, make([]byte, base.Size), 0o600))
		b.await("n1", "the nightly check fails", func(s command.Backup) bool { return !s.Check.Restored && s.Check.Problem != "" })
		b.await("n1", "a new base restores", func(s command.Backup) bool { return s.Check.Restored && s.Check.Problem == "" })
		_, err = os.Stat(filepath.Join(string(b.files), "quarantine-"+base.Name))
		b.must(err)
	})
}

func TestBackup_FollowsSitePromotionAndKeepsLostWrites(t *testing.T) {
	withBackup(t, func(t *testing.T, b backedUp) {
		ctx := t.Context()
		b.await("n1", "the first check", func(s command.Backup) bool { return s.Check.Restored })
		env := &workload.Env{Nodes: b.nodes(), History: history.New(), Think: 200 * time.Millisecond, Clients: 3}
		run, err := workload.Start(ctx, env, workload.NewBackups())
		b.must(err)
		defer run.Stop()
		b.put("n1", "app/key", "kept")
		time.Sleep(3 * time.Second)
		b.must(b.kill(b.members[3:]...))
		lost := b.put("n1", "app/key", "lost") // a voter now writes the backup
		time.Sleep(3 * time.Second)
		b.must(b.kill(b.members[:3]...))
		b.start(b.members[3])
		b.start(b.members[4])
		time.Sleep(15 * time.Second)
		plan, _, err := b.at("e1").PromoteSite(ctx, "east", "", false)
		b.must(err)
		_, _, err = b.at("e1").PromoteSite(ctx, "east", plan.Confirm, false)
		b.must(err)
		b.await("w1", "the new epoch is checked", func(s command.Backup) bool { return s.Journal.Durable.Epoch == 2 && s.Check.Restored })
		time.Sleep(5 * time.Second)
		run.Stop()
		if found, err := run.Verify(ctx); err != nil || len(found) > 0 {
			t.Error(found, err)
		}
		undone, _, err := b.at("w1").Undo(ctx, "app/", client.UndoOptions{Revision: lost, Force: true})
		b.must(err)
		if rec, _, err := b.at("e1").Get(ctx, "app/key"); string(rec.Value) != "lost" || undone.Source != "backup" {
			t.Errorf("%q from %s, %v", rec.Value, undone.Source, err)
		}
		last := b.put("e1", "app/key", "new")
		if found, err := b.at("e1").RevisionAt(ctx, time.Now()); found.Revision != last {
			t.Errorf("now is %+v, not %d: %v", found, last, err)
		}
	})
}
