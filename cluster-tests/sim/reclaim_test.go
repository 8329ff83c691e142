//go:build linux

package sim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/store/restore"
)

// unwantedSuccessor returns a stopped voter on a new host, which has been rebuilt from the backup of the running cluster.
func (s *side) unwantedSuccessor() *member {
	m := s.copyOf(s.members[0])[0]
	s.must(os.RemoveAll(m.cfg.DataDir))
	r, err := journal.Open(s.ctx, journal.Dir(s.backupDir()), nil)
	s.must(err)
	defer r.Close()
	newest, err := r.Newest()
	s.must(err)
	_, err = r.RestoreDir(s.ctx, newest, restore.Target{Dir: m.cfg.DataDir, Node: m.cfg.Node, Site: home, Succeed: true})
	s.must(err)
	return m
}

// writeAtSuccessor waits until the successor has written to the backup.
func (s *side) writeAtSuccessor(m *member) {
	s.must(eventually("the successor takes the backup", func() error {
		_, err := s.do(s.ctx, m, "PUT", "/v1/kv/k", strings.NewReader("drill"))
		return err
	}))
	time.Sleep(30 * time.Second)
}

func TestReclaim_BringsBackFencedVotersWithEveryWrite(t *testing.T) {
	t.Parallel()
	for _, sitesFollow := range []bool{false, true} {
		t.Run(fmt.Sprint("sites follow the successor: ", sitesFollow), func(t *testing.T) {
			t.Parallel()
			p := production
			p.tls, p.edges.joinLearners = true, true
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				voters := a.members[:3]
				a.write("k=backed-up")
				a.startBackup()
				successor := a.unwantedSuccessor()
				a.must(a.stop(voters[0])) // it misses the last writes
				a.kv = a.only(voters[1].Name, "")
				a.write("k=acknowledged only=here")
				if !sitesFollow {
					a.net.Block(apart([]*member{successor}, a.members[3:]))
				}
				stop := a.runCopies([]*member{successor})
				defer stop()
				a.writeAtSuccessor(successor)
				theirs, err := a.status(a.ctx, successor)
				a.must(err)
				a.startAll()
				time.Sleep(10 * time.Second)
				reclaim := func(m *member) error { _, err := a.only(m.Name, "").Reclaim(a.ctx); return err }
				if err := reclaim(voters[1]); !errors.Is(err, command.ErrHomeReachable) {
					t.Fatalf("while the successor runs: %v", err)
				}
				stop()
				time.Sleep(10 * time.Second)
				if _, _, err := a.kv.Put(a.ctx, "k", nil); !errors.Is(err, command.ErrFenced) {
					t.Fatalf("production is not fenced: %v", err)
				}

				if err := reclaim(voters[0]); !errors.Is(err, command.ErrPlanChanged) {
					t.Fatalf("the voter that lacks writes: %v", err)
				}
				a.net.Block(apart(voters[1:2], a.members))
				if err := reclaim(voters[1]); !errors.Is(err, command.ErrNoTarget) {
					t.Fatalf("without a majority: %v", err)
				}
				a.net.Block(nil)
				a.must(eventually("a voter reclaims the cluster", func() error {
					if reclaim(voters[1]) == nil {
						return nil
					}
					return reclaim(voters[2])
				}))
				a.must(a.awaitInSync(2 * recoverTime))
				for _, m := range a.members {
					if r, meta, err := a.only(m.Name, "").Get(a.ctx, "k", client.Consistent()); err != nil || string(r.Value) != "acknowledged" {
						t.Errorf("%s has %q at %d: %v", m.Name, r.Value, meta.Index, err)
					}
				}
				if _, meta, err := a.kv.Put(a.ctx, "token", nil); err != nil || meta.Index <= theirs.AppliedIndex {
					t.Errorf("revision %d does not pass the successor's %d: %v", meta.Index, theirs.AppliedIndex, err)
				}
				a.wantBackedUp()
				a.write("only=changed")
				time.Sleep(30 * time.Second)
				unwanted, err := lost.Gather(a.ctx, a.kv, lost.Options{})
				a.must(err)
				for _, k := range unwanted.Keys {
					if (k.Conflict != "") != (k.Key == "k") {
						t.Errorf("only the successor's write is a conflict, but got %+v", k)
					}
				}
				for _, m := range voters {
					if s, err := a.status(a.ctx, m); err != nil || len(s.FencedNodes) > 0 {
						t.Errorf("%s lists %v as fenced: %v", m.Name, s.FencedNodes, err)
					}
				}

				defer a.runCopies([]*member{successor})()
				time.Sleep(time.Minute)
				if _, err := a.do(a.ctx, successor, "PUT", "/v1/kv/k", nil); !strings.Contains(fmt.Sprint(err), command.ErrFenced.Message) {
					t.Errorf("the successor is not fenced: %v", err)
				}
				a.must(a.stop(voters[1]))
				a.kv = a.only(voters[0].Name, "")
				a.write("after=failover")
			})
		})
	}
}

func TestReclaim_DoesNotUndoAPromotion(t *testing.T) {
	t.Parallel()
	withPair(t, plan{sites: map[string]int{"east": 1}}, plan{}, func(t *testing.T, a, _ *side) {
		old, learner := a.only(a.members[0].Name, ""), a.only(a.members[1].Name, "")
		a.net.Block(apart(a.members[:1], a.members[1:]))
		_, _, err := old.Put(a.ctx, "k", nil)
		a.must(err)
		time.Sleep(15 * time.Second)
		plan, _, err := learner.PromoteSite(a.ctx, "east", "", false)
		a.must(err)
		_, _, err = learner.PromoteSite(a.ctx, "east", plan.Confirm, false)
		a.must(err)
		time.Sleep(5 * time.Second)
		a.net.Block(nil)
		time.Sleep(time.Minute)
		a.must(a.stop(a.members[1]))
		if _, _, err := old.Put(a.ctx, "k", nil); !errors.Is(err, command.ErrFenced) {
			t.Fatalf("the old voter is not fenced: %v", err)
		}
		if _, err := old.Reclaim(a.ctx); !errors.Is(err, command.ErrNoTarget) {
			t.Errorf("got %v", err)
		}
	})
}

// Voters that have followed a new epoch keep their old configuration until they receive its state.
func TestReclaim_FollowersElectNoLeaderOfTheirOwn(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		a.startBackup()
		successor := a.unwantedSuccessor()
		stop := a.runCopies([]*member{successor})
		a.writeAtSuccessor(successor)
		stop()
		seed := slices.IndexFunc(a.members, func(m *member) bool { _, err := a.only(m.Name, "").Reclaim(a.ctx); return err == nil })
		followers := slices.Delete(slices.Clone(a.members), seed, seed+1)
		for !slices.ContainsFunc(followers, func(m *member) bool {
			return len(m.run.parts.Load().Identity.Forks()) > 0 && m.run.parts.Load().Identity.Forks()[0].Resumes > 0
		}) {
			time.Sleep(100 * time.Microsecond)
		}
		a.net.Block(apart(a.members[seed:seed+1], followers))
		time.Sleep(time.Minute)
		for _, m := range followers {
			if _, _, err := a.only(m.Name, "").Put(a.ctx, "k", nil); err == nil {
				t.Errorf("%s takes writes without the seed", m.Name)
			}
		}
		a.net.Block(nil)
		a.must(a.awaitInSync(recoverTime))
	})
}

func TestBackupOverride_TakesTheLocationBackFromASuccessor(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		a.startBackup()
		ids, successor := a.memberIDs(), a.unwantedSuccessor()
		a.net.Block(apart([]*member{successor}, a.members))
		stop := a.runCopies([]*member{successor})
		a.writeAtSuccessor(successor)
		dir := a.backupDir()
		a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir, Override: true})) // the successor still writes
		time.Sleep(time.Minute)
		stop()
		a.write("k=production")
		time.Sleep(2 * time.Minute)
		timelines := func() (epochs []uint64) {
			c, err := journal.List(a.ctx, journal.Dir(dir))
			a.must(errors.Join(err, c.Err()))
			for _, s := range c.Spans {
				epochs = append(epochs, s.Timeline.Epoch)
			}
			return epochs
		}
		if renamed, _ := filepath.Glob(filepath.Join(dir, "unwanted_*")); len(renamed) > 0 {
			t.Errorf("the files of a running successor were renamed: %v", renamed)
		}
		if got := timelines(); !slices.Equal(got, []uint64{1, 2}) {
			t.Fatalf("before the override, the timelines are of the epochs %v", got)
		}
		a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir, Override: true}))
		a.wantBackedUp()
		if got := timelines(); !slices.Equal(got, []uint64{1}) {
			t.Errorf("the timelines are of the epochs %v", got)
		}
		a.wantUnharmed(ids)
	})
}
