//go:build linux

package sim

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestWitness_ProtectsLocksAndTokensInEveryRecovery(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	distances := map[string]uint64{"near": 0, "jump": 1e10, "rebuild": 8e12, "extreme": 1e15}
	for _, witness := range []string{"learner", "voter", "edge", "backup"} {
		for _, recovery := range []string{"promotion", "rollback"} {
			for name, distance := range distances {
				t.Run(witness+"/"+recovery+"/"+name, func(t *testing.T) { testWitness(t, witness, recovery == "promotion", distance) })
			}
		}
	}
}

// testWitness loses two locks and a jump to the revision distance, of which only one witness knows.
func testWitness(t *testing.T, witness string, promote bool, distance uint64) {
	p := plan{voters: 1, sites: map[string]int{"east": 1}}
	switch witness {
	case "learner":
		p.sites["west"] = 1
	case "voter":
		p.voters = 3
	case "edge":
		p.edges.open = 1
	}
	withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
		all := a.members
		seed := all[slices.IndexFunc(all, func(m *member) bool { return m.cfg.Site == "east" })]
		others := slices.DeleteFunc(slices.Clone(all), func(m *member) bool { return m == seed })
		voters, returning := others[:len(others)-1], others[len(others)-1:]
		if witness == "backup" {
			voters, returning = others, nil
			a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: filepath.Join(t.TempDir(), "files")}))
		}
		a.lastToken()
		a.must(a.kill(seed))
		a.restartVoters(a.Backup)
		a.fencingToken()
		if distance > 0 {
			_, _, err := a.only(all[0].Name, "").AdvanceRevision(a.ctx, distance)
			a.must(err)
			a.setPause(0)
		}
		time.Sleep(time.Minute)
		a.wantAcquire("long", "3m", true)
		a.wantAcquire("endless", "", true)
		lost := a.fencingToken()
		time.Sleep(5 * time.Second)
		a.must(a.kill(others...))

		start := func(members ...*member) {
			for _, m := range members {
				a.must(a.Start(a.ctx, m.Name))
			}
		}
		if promote {
			start(seed)
			time.Sleep(15 * time.Second)
			promotion, _, err := a.only(seed.Name, "").PromoteSite(a.ctx, "east", "", false)
			a.must(err)
			_, _, err = a.only(seed.Name, "").PromoteSite(a.ctx, "east", promotion.Confirm, false)
			a.must(err)
			a.members = append([]*member{seed}, others...) // locks are requested at the first member
		} else {
			for _, m := range voters {
				a.must(a.RevertDisk(a.ctx, m.Name))
			}
			start(voters...)
		}
		time.Sleep(10 * time.Second)
		start(returning...)
		time.Sleep(90 * time.Second)

		kv := a.only(a.members[0].Name, "")
		if _, _, err := kv.CreateSession(a.ctx, client.Session{}); err != nil && witness == "voter" && !promote {
			return // the voter has rejected the rolled-back majority, so the cluster grants nothing
		}
		a.wantAcquire("long", "", false)
		if witness == "edge" && distance > command.MaxAdvance/2 { // an operator must confirm such a revision
			s, _, err := kv.ReplicaStatus(a.ctx)
			a.must(err)
			_, _, err = kv.AdvanceRevision(a.ctx, s.UnreachedRevision)
			a.must(err)
		}
		time.Sleep(5 * time.Minute)
		a.wantAcquire("unknown", "", false)
		a.setPause(time.Second)
		a.wantAcquire("endless", "", false)
		if s, _, err := kv.ReplicaStatus(a.ctx); !strings.Contains(s.WithheldKeys, `"endless"`) || s.UnreachedRevision != 0 {
			t.Errorf("the status is %+v, %v", s, err)
		}
		if token := a.fencingToken(); token <= lost {
			t.Errorf("token %d follows token %d", token, lost)
		}

		_, err := kv.SetLockPause(a.ctx, 0)
		a.must(err)
		a.must(a.kill(returning...))
		start(returning...) // a repeated report must not undo the operator's decision
		time.Sleep(30 * time.Second)
		a.wantAcquire("endless", "", true)
	})
}
