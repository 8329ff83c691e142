//go:build linux

package sim

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func (s *side) wantLocksUnknown() {
	s.t.Helper()
	if status, _, err := s.only(s.members[0].Name, "").ReplicaStatus(s.ctx); !status.LocksUnknown {
		s.t.Errorf("the status does not report unknown locks: %v", err)
	}
}

// witnessPlans returns a cluster for each kind of witness. The caller must start the backup.
func witnessPlans() map[string]plan {
	return map[string]plan{
		"learner": {voters: 1, sites: map[string]int{"east": 1}}, "edge": {voters: 1, edges: edgePlan{open: 1}}, "backup": {voters: 1},
	}
}

func TestLockPause_SurvivesASecondRevert(t *testing.T) {
	t.Parallel()
	for witness, p := range witnessPlans() {
		t.Run(witness, func(t *testing.T) {
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				if witness == "backup" {
					a.startBackup()
				}
				a.restartVoters(a.Backup)
				a.lastToken()
				a.wantAcquire("long", "9m", true)
				a.wantAcquire("endless", "", true)
				for range 2 {
					time.Sleep(20 * time.Second)
					a.restartVoters(a.RevertDisk)
				}
				time.Sleep(6 * time.Minute)
				a.wantAcquire("long", "", false)
				a.wantAcquire("unrelated", "", false)
				a.setPause(time.Second)
				a.wantAcquire("unrelated", "", true)
				if witness == "edge" { // an edge is not told which keys are paused
					a.wantLocksUnknown()
				} else {
					a.wantAcquire("endless", "", false)
				}
				if b, err := a.kv.Backup(a.ctx); witness == "backup" && len(b.Unrecovered) != 2 {
					t.Errorf("want two unrecovered timelines, got %+v, %v", b.Unrecovered, err)
				}
			})
		})
	}
}

func TestLockPause_CoversWritesAfterTheEndOfTheBackup(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"moved", "off", "moved back", "newest files lost", "all later files lost"} {
		t.Run(how, func(t *testing.T) {
			withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
				old, next := &command.BackupSettings{To: t.TempDir()}, &command.BackupSettings{To: t.TempDir()}
				set := func(s *command.BackupSettings) {
					a.must(a.kv.SetBackup(client.AllowEffects(a.ctx, command.EffectWeakenBackup), s))
					time.Sleep(10 * time.Second)
				}
				files := func() []string {
					names, _ := filepath.Glob(filepath.Join(old.To, "*"))
					return names
				}
				set(old)
				kept := files()
				a.restartVoters(a.Backup)
				a.lastToken()
				switch how {
				case "moved":
					set(next)
				case "off":
					set(nil)
				case "moved back":
					set(next)
					set(old)
				case "newest files lost":
					kept = files()
				}
				a.wantAcquire("long", "3m", true)
				a.wantAcquire("endless", "", true)
				time.Sleep(3 * time.Second)
				// A simulated kill still lets the writer update the manifest.
				manifest := filepath.Join(old.To, "manifest.json")
				atCrash, err := os.ReadFile(manifest)
				a.must(err)
				a.restartVoters(func(ctx context.Context, name string) error {
					for _, f := range files() {
						if strings.HasSuffix(how, "lost") && !slices.Contains(kept, f) {
							a.must(os.Remove(f))
						}
					}
					a.must(os.WriteFile(manifest, atCrash, 0o600))
					return a.RevertDisk(ctx, name)
				})
				time.Sleep(90 * time.Second)
				a.wantAcquire("long", "", false)
				time.Sleep(2 * time.Minute)
				a.wantAcquire("unrelated", "", false)
				if how != "moved back" {
					a.wantLocksUnknown()
				}
				if how == "moved" {
					a.setPause(time.Second)
					a.wantAcquire("unrelated", "", true)
					a.wantAcquire("endless", "", false)
					if b, err := a.kv.Backup(a.ctx); len(b.Unrecovered) != 2 {
						t.Errorf("want unrecovered writes at both locations, got %+v, %v", b.Unrecovered, err)
					}
				}
			})
		})
	}
}

// mountedBackup starts a backup, and returns functions that unmount and mount its volume.
func (s *side) mountedBackup() (unmount, mount func()) {
	volume := filepath.Join(s.t.TempDir(), "volume")
	s.must(os.Mkdir(volume, 0o700))
	s.must(s.kv.SetBackup(s.ctx, &command.BackupSettings{To: filepath.Join(volume, "files")}))
	time.Sleep(10 * time.Second)
	return func() { s.must(os.Rename(volume, volume+".away")) }, func() { s.must(os.Rename(volume+".away", volume)) }
}

func TestBackupMove_IsRecordedOnceTheOldLocationReturns(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"moved", "off", "gone"} {
		t.Run(how, func(t *testing.T) {
			withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
				wantUnrecorded := func(want int) {
					t.Helper()
					time.Sleep(15 * time.Second)
					if b, err := a.kv.Backup(a.ctx); err != nil || len(b.UnrecordedMoves) != want {
						t.Errorf("got %q, %v; want %d unrecorded moves", b.UnrecordedMoves, err, want)
					}
				}
				unmount, mount := a.mountedBackup()
				unmount()
				a.restartVoters(a.Backup)
				a.lastToken()
				var next *command.BackupSettings
				if how != "off" {
					next = &command.BackupSettings{To: t.TempDir()}
				}
				a.must(a.kv.SetBackup(a.ctx, next))
				a.wantAcquire("long", "3m", true)
				a.restartVoters(func(context.Context, string) error { return nil })
				wantUnrecorded(1)
				if how == "gone" {
					_, err := a.kv.AcknowledgeLosses(a.ctx, command.BackupJournal)
					a.must(err)
					wantUnrecorded(0)
					return
				}
				mount()
				wantUnrecorded(0)
				a.restartVoters(a.RevertDisk)
				time.Sleep(90 * time.Second)
				a.wantAcquire("long", "", false)
				a.wantLocksUnknown()
			})
		})
	}
}

func TestDiskRevert_ReportsLocksGrantedBeforeTheBackupWasMounted(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
		want := func(unheard, unprotected string) {
			t.Helper()
			time.Sleep(20 * time.Second)
			if s, _, err := a.kv.ReplicaStatus(a.ctx); err != nil || s.UnheardJournals != unheard || s.UnprotectedKeys != unprotected {
				t.Errorf("got %q and %q, %v; want %q and %q", s.UnheardJournals, s.UnprotectedKeys, err, unheard, unprotected)
			}
		}
		unmount, mount := a.mountedBackup()
		a.restartVoters(a.Backup)
		want("", "")
		a.wantAcquire("twice", "3m", true)
		a.wantAcquire("once", "3m", true)
		time.Sleep(5 * time.Second)
		unmount()
		a.restartVoters(a.RevertDisk)
		want("backup", "")
		a.wantAcquire("twice", "10s", true)
		time.Sleep(time.Minute)
		mount()
		want("", `"twice"`)
	})
}
