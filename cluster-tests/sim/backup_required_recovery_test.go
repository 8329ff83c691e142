//go:build linux

package sim

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/client"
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
		lowerTokens := client.AllowEffects(a.ctx, command.EffectBreakLock)
		a.mustJob(a.kv.SwitchJob(lowerTokens, "m"))
		a.awaitJob("m", in(command.JobFailed, `backup require "m/state/"`))
		b.requireBackup("m")
		a.mustJob(a.kv.SwitchJob(lowerTokens, "m"))
		a.awaitJob("m", in(command.JobDone, ""))
		b.wantLock("m/k", 0, true) // no mirrored key was locked
	})
}
