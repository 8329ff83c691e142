//go:build linux

package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/condition"
)

func TestBackup_IsReclaimedFromACopyThatStartedFirst(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		a.startBackup()
		a.wantBackedUp()
		copies := a.copyOf(a.members...)
		for _, m := range a.members {
			a.must(a.stop(m))
		}
		a.net.Block(apart(copies, a.members))
		stop := a.runCopies(copies)
		defer stop()
		a.writeAtSuccessor(copies[0])
		a.startAll()
		a.write("k=production")
		time.Sleep(2 * time.Minute)
		b, err := a.kv.Backup(a.ctx)
		a.must(err)
		named := 0
		for _, m := range append(copies, a.members...) {
			named += strings.Count(b.Journal.Problem, " "+m.cfg.Raft+" ")
		}
		if named != 2 {
			t.Errorf("the problem does not name both writers: %q", b.Journal.Problem)
		}

		stop()
		time.Sleep(time.Minute)
		b, err = a.kv.Backup(a.ctx)
		if err != nil || !strings.Contains(b.Journal.Problem, "recover --reclaim") {
			t.Fatalf("production does not ask which cluster is the copy: %+v, %v", b.Journal, err)
		}
		b.Settings.Override = true
		a.must(a.kv.SetBackup(a.ctx, b.Settings))
		a.wantBackedUp()
		c, err := journal.List(a.ctx, journal.Dir(a.backupDir()))
		a.must(err)
		a.must(c.Err())
		b, err = a.kv.Backup(a.ctx)
		if err != nil || len(b.Unrecovered) != 1 {
			t.Errorf("the other cluster's writes are not offered for recovery: %+v, %v", b.Unrecovered, err)
		}
	})
}

func TestWaitingCopy_TakesTheBackupOnlyIfItHasAllOfIt(t *testing.T) {
	t.Parallel()
	for _, lacksAWrite := range []bool{true, false} {
		withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
			a.startBackup()
			a.wantBackedUp()
			time.Sleep(time.Minute) // virtual
			dir, copies := journal.Dir(a.backupDir()), a.copyOf(a.members...)
			a.net.Block(apart(copies, a.members))
			stop := a.runCopies(copies)
			defer func() { stop() }()
			time.Sleep(30 * time.Second)
			if lacksAWrite {
				a.wantBackedUp()
			}
			_, meta, err := a.kv.Get(a.ctx, "backed-up")
			a.must(err)
			a.must(a.stop(a.members[0]))
			time.Sleep(time.Minute)
			stop() // a restart must not make it forget
			stop = a.runCopies(copies)
			time.Sleep(time.Minute)
			taken, err := dir.HasReached(a.ctx, meta.Applied+1)
			if err != nil || taken == lacksAWrite {
				t.Errorf("the copy lacks a write: %v; it has taken the backup: %v, %v", lacksAWrite, taken, err)
			}
			stop()
			a.startAll()
		})
	}
}

func TestIsTrouble_ExemptsOnlyTheJournalOfTheWorkload(t *testing.T) {
	for name, want := range map[string]bool{command.BackupJournal: true, "other": true, workload.JournalName: false} {
		if got := isTrouble(condition.JournalFailing.At(condition.Named(name), "")); got != want {
			t.Errorf("the failing journal %s counts: %v", name, got)
		}
	}
}
