//go:build linux

package sim

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func (s *side) startBackup() {
	s.must(s.kv.SetBackup(s.ctx, &command.BackupSettings{To: filepath.Join(s.t.TempDir(), "backup")}))
	s.awaitJournal()
}

func (s *side) requireBackup(prefix string) {
	s.startBackup()
	s.must(s.kv.SetJournalRequirement(s.ctx, command.JournalRequirement{Prefix: prefix, Journaled: command.BackupJournal}))
}

func TestRequiredJournals_SurviveARebuild(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{voters: 1}, func(t *testing.T, a, b *side) {
		a.requireBackup("m/")
		b.restoreFrom(a)
		_, _, err := b.kv.Put(b.ctx, "m/k", nil)
		wantError(t, err, command.ErrNotJournaled, "holdfast backup set")
		b.startBackup()
		b.write("m/k=1")
	})
}

func TestRequiredJournals_StopASwitchoverUntilTheTargetHasThem(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{voters: 1}, func(t *testing.T, a, b *side) {
		a.wantLock("not-mirrored", 0, true)
		a.requireBackup("m/state/")
		if !a.mirrorTo(b).Journaled {
			t.Error("the target does not know that the source requires a backup")
		}
		a.mustJob(a.kv.SwitchJob(a.ctx, "m"))
		a.awaitJob("m", in(command.JobFailed, `backup require "m/state/"`))
		b.requireBackup("m")
		a.mustJob(a.kv.SwitchJob(a.ctx, "m"))
		a.awaitJob("m", in(command.JobDone, ""))
		b.wantLock("m/k", 0, true) // no mirrored key was locked
	})
}

func TestRequiredJournals_ExtendThePauseOfAPromotionIfSilent(t *testing.T) {
	t.Parallel()
	for _, journal := range []string{"vault", command.BackupJournal} {
		withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}}, plan{voters: 1}, func(t *testing.T, a, _ *side) {
			a.startBackup()
			for range 3 { // the first acknowledgements create revisions
				status, err := a.kv.Backup(a.ctx)
				a.must(err)
				_, err = a.kv.AckJournal(a.ctx, "vault", status.Journal.JournalAck)
				a.must(err)
				time.Sleep(3 * time.Second)
			}
			a.must(a.kv.SetJournalRequirement(a.ctx, command.JournalRequirement{Prefix: "m/", Journaled: journal}))
			time.Sleep(5 * time.Second)
			a.must(a.kill(a.members[0]))
			time.Sleep(15 * time.Second)
			a.kv = a.only(a.members[1].Name, "")
			promotion, _, err := a.kv.PromoteSite(a.ctx, "east", "", false)
			a.must(err)
			_, _, err = a.kv.PromoteSite(a.ctx, "east", promotion.Confirm, false)
			a.must(err)
			time.Sleep(time.Minute)
			a.wantLock("early", 0, journal == command.BackupJournal)
			time.Sleep(command.UnknownLocksPause)
			a.wantLock("late", 0, true)
		})
	}
}

func TestRequiredJournals_ExtendThePauseOfAPromotionIfTheirFilesAreMissing(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}}, plan{voters: 1}, func(t *testing.T, a, _ *side) {
		dir := filepath.Join(t.TempDir(), "backup")
		a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir}))
		a.awaitJournal()
		a.must(a.kv.SetJournalRequirement(a.ctx, command.JournalRequirement{Prefix: "m/", Journaled: command.BackupJournal}))
		time.Sleep(5 * time.Second)
		a.must(a.kill(a.members[0]))
		time.Sleep(15 * time.Second)
		a.must(os.RemoveAll(dir))
		a.kv = a.only(a.members[1].Name, "")
		promotion, _, err := a.kv.PromoteSite(a.ctx, "east", "", false)
		a.must(err)
		_, _, err = a.kv.PromoteSite(a.ctx, "east", promotion.Confirm, false)
		a.must(err)
		time.Sleep(time.Minute)
		a.wantLock("early", 0, false)
		time.Sleep(command.UnknownLocksPause)
		a.wantLock("late", 0, true)
		if s, _, err := a.kv.ReplicaStatus(a.ctx); err != nil || !s.LocksUnknown {
			t.Errorf("the leader does not warn of unknown locks: %v", err)
		}
	})
}
