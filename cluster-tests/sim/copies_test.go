//go:build linux

package sim

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// production has three voters, a learner and an edge.
var production = plan{voters: 3, sites: map[string]int{"east": 1}, edges: edgePlan{open: 1}}

// copyOf copies the disks of members, and lets the originals continue.
func (s *side) copyOf(members ...*member) []*member {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	copies, err := s.copyMembers(names...)
	s.must(err)
	return copies
}

// runCopies starts the copies, and returns the function that stops them.
func (s *side) runCopies(copies []*member) (stop func()) {
	for _, m := range copies {
		s.must(s.startCopy(m))
	}
	return func() {
		for _, m := range copies {
			_ = s.stop(m) // a copy exits with an error
		}
	}
}

// memberIDs returns the ID and the address of each member.
func (s *side) memberIDs() (ids []string) {
	for _, m := range s.members[0].run.parts.Load().State.Members() {
		ids = append(ids, m.ID+" "+m.RaftAddr)
	}
	return ids
}

// wantUnharmed checks that the cluster has kept its members, also after a restart, and has not jumped.
func (s *side) wantUnharmed(ids []string) {
	s.t.Helper()
	s.write("after=1")
	s.restart(func(*member) {})
	if _, meta, err := s.kv.Put(s.ctx, "after", nil); err != nil || meta.Index >= command.MinJump || !slices.Equal(s.memberIDs(), ids) {
		s.t.Errorf("revision %d, %v; the members were %v, and are %v", meta.Index, err, ids, s.memberIDs())
	}
}

func (s *side) awaitCondition(kind *condition.Kind, about string) {
	s.t.Helper()
	s.await(func() string {
		all, _, err := s.kv.Conditions(s.ctx)
		return unless(slices.ContainsFunc(all.Conditions, func(c command.Condition) bool { return kind.Is(c) && strings.Contains(c.Cause, about) }),
			"no %s names %s: %+v, %v", kind.Code, about, all, err)
	})
}

func TestCopiedMembers_AreRefusedAndNamed(t *testing.T) {
	t.Parallel()
	for name, chosen := range map[string][2]int{"one voter": {0, 1}, "most voters": {0, 2}, "all voters": {0, 3}, "a learner": {3, 4}} {
		for _, sameNames := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", same host names ", sameNames), func(t *testing.T) {
				t.Parallel()
				p := production
				p.tls = sameNames
				withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
					originals, ids := a.members[chosen[0]:chosen[1]], a.memberIDs()
					copies := a.copyOf(originals...)
					for i, m := range copies {
						if sameNames {
							m.cfg.AdvertiseRaft, m.cfg.Join = originals[i].cfg.AdvertiseRaft, originals[i].cfg.Join
						}
					}
					a.write("k=1")
					defer a.runCopies(copies)()
					for _, m := range copies {
						a.awaitCondition(condition.MemberCopied, m.Name)
					}
					for range 15 {
						a.write("k=2")
						time.Sleep(time.Second)
					}
					for _, m := range copies {
						if m.running() || !errors.Is(m.run.err, command.ErrNameInUse) {
							t.Fatalf("%s has not refused to run", m.Name)
						}
					}
					a.must(a.conditions(a.ctx, a.members[0], isTrouble))
					a.wantUnharmed(ids)
				})
			})
		}
	}
}

func TestMovedMember_RaisesNothingAndItsOldHostExits(t *testing.T) {
	t.Parallel()
	for name, i := range map[string]int{"a voter": 2, "a learner": 3} {
		t.Run(name, func(t *testing.T) {
			withPair(t, production, plan{}, func(t *testing.T, a, _ *side) {
				old := a.members[i]
				a.must(a.stop(old))
				moved := a.copyOf(old)
				defer a.runCopies(moved)()
				for range 20 {
					time.Sleep(time.Second)
					a.must(a.conditions(a.ctx, a.members[0], condition.MemberCopied.Is))
				}
				a.net.Block(apart(moved, []*member{old}))
				a.startRun(old, true)
				time.Sleep(4 * time.Second)
				if old.running() || !errors.Is(a.stop(old), command.ErrNameInUse) {
					t.Fatal("the old host has not refused to run")
				}
				a.awaitCondition(condition.MemberCopied, old.cfg.AdvertiseRaft)
				a.awaitCondition(condition.MemberCopied, moved[0].cfg.AdvertiseRaft)
				time.Sleep(duplicateTime - 4*time.Second)
				a.must(a.conditions(a.ctx, moved[0], isTrouble))
			})
		})
	}
}

// The learner has missed the move, so it takes the old host for the voter.
func TestMovedVoter_IsFollowedOnceItsOldHostHasGone(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}}, plan{}, func(t *testing.T, a, _ *side) {
		old, learner := a.members[0], a.members[1]
		a.must(a.stop(learner))
		a.must(a.stop(old))
		moved := a.copyOf(old)
		defer a.runCopies(moved)()
		time.Sleep(10 * time.Second)
		a.start(old)
		time.Sleep(5 * time.Second)
		a.start(learner)
		time.Sleep(30 * time.Second)
		if a.conditions(a.ctx, old, condition.MemberCopied.Is) == nil {
			t.Error("the two processes are not reported")
		}
		a.must(a.stop(old))
		time.Sleep(duplicateTime)
		a.must(a.conditions(a.ctx, moved[0], isTrouble))
	})
}

func TestCopiedVoter_StaysRefusedWhileItsOriginalRestarts(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		ids, copies := a.memberIDs(), a.copyOf(a.members[0])
		copies[0].cfg.Join = a.members[0].cfg.Join
		stop := a.runCopies(copies)
		time.Sleep(10 * time.Second)
		stop()
		a.must(a.stop(a.members[0]))
		defer a.runCopies(copies)()
		time.Sleep(time.Minute)
		a.startAll()
		a.must(a.awaitInSync(recoverTime))
		a.wantUnharmed(ids)
	})
}

func TestCopiedVoter_DoesNotDiscreditAStoppedOriginal(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		ids, copies := a.memberIDs(), a.copyOf(a.members[0])
		a.restart(func(*member) {})
		a.must(a.stop(a.members[0]))
		defer a.runCopies(copies)()
		time.Sleep(time.Minute)
		a.startAll()
		a.must(a.awaitInSync(recoverTime))
		a.wantUnharmed(ids)
	})
}

func TestRevertedMajority_IsDetectedAtAnyAddress(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
			reverted := a.members[:2]
			images := a.copyOf(reverted...)
			a.restart(func(*member) {})
			a.write("k=1")
			a.must(a.kill(reverted...))
			for i, m := range reverted {
				m.cfg.DataDir = images[i].cfg.DataDir
				if moved {
					m.cfg.Raft = at(m.Name, nodePort+1)
					m.cfg.AdvertiseRaft = m.cfg.Raft
				}
				a.start(m)
				a.await(func() string {
					_, err := a.do(a.ctx, m, "GET", "/readyz", nil)
					return unless(strings.Contains(fmt.Sprint(err), command.ErrWentBack.Message), "%s says: %v", m.Name, err)
				})
			}
		})
	}
}

// The copies cannot reach their originals, so they form a cluster. They share only the backup and a link to the learner.
func TestIsolatedCopies_LeaveTheBackupAndTheLearnerToAnIdleOriginal(t *testing.T) {
	t.Parallel()
	withPair(t, production, plan{}, func(t *testing.T, a, _ *side) {
		a.startBackup()
		time.Sleep(time.Minute)
		ids, copies := a.memberIDs(), a.copyOf(a.members[:3]...)
		a.net.Block(apart(copies, a.members[:3]))
		stop := a.runCopies(copies)
		defer stop()
		a.must(eventually("the copies take a write", func() error {
			_, err := a.do(a.ctx, copies[0], "PUT", "/v1/kv/staging", strings.NewReader("1"))
			return err
		}))
		time.Sleep(3 * time.Minute)
		if _, _, err := a.only(a.members[3].Name, "").Get(a.ctx, "staging", client.Stale()); !errors.Is(err, command.ErrKeyNotFound) {
			t.Errorf("the learner follows the copies: %v", err)
		}
		a.wantBackedUp()
		stop()
		a.wantUnharmed(ids)
	})
}

func (s *side) wantBackedUp() {
	s.t.Helper()
	s.await(func() string {
		_, _, err := s.kv.Put(s.ctx, "backed-up", []byte(time.Now().String()), client.Journaled(0, 5*time.Second, command.BackupJournal))
		return unless(err == nil, "the backup lacks a write: %v", err)
	})
}

func (s *side) backupDir() string {
	b, err := s.kv.Backup(s.ctx)
	s.must(err)
	return filepath.Clean(b.Settings.To)
}
