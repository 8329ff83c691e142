//go:build linux

package sim

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// longLockTTL is far above command.MinLockPause.
const longLockTTL = 3 * time.Minute

// wantLock tries to acquire a lock with a new session, which it returns.
func (s *side) wantLock(key string, ttl time.Duration, want bool) string {
	s.t.Helper()
	id := s.session(ttl)
	if ok, _, err := s.kv.Put(s.ctx, key, nil, client.Acquire(id)); ok != want || (err != nil && !errors.Is(err, client.ErrBusy)) {
		s.t.Fatalf("%s: granted is %v, want %v: %v", key, ok, want, err)
	}
	return id
}

func (s *side) restoreFrom(source *side) {
	s.t.Helper()
	snapshot, err := source.Save(source.ctx)
	s.must(err)
	s.must(s.Restore(s.ctx, snapshot))
}

func (s *side) advanceRevision() {
	s.t.Helper()
	_, _, err := s.kv.AdvanceRevision(s.ctx, 0)
	s.must(err)
}

// mirrorTo mirrors the prefix m/, and returns the mirror's status at the target.
func (s *side) mirrorTo(target *side) command.MirrorStatus {
	s.t.Helper()
	s.begin(jobTo(command.JobMirror, "m", target.at("m/")))
	var mirrors []command.MirrorStatus
	s.await(func() string {
		mirrors, _ = target.kv.Mirrors(target.ctx)
		return unless(len(mirrors) == 1 && mirrors[0].Revision > 0, "the first copy is incomplete: %+v", mirrors)
	})
	return mirrors[0]
}

func TestLockPause_LastsUntilAnOperatorEndsIt(t *testing.T) {
	t.Parallel()
	for name, recovery := range map[string]func(a, b *side) *side{
		"jump":                 func(a, _ *side) *side { a.advanceRevision(); return a },
		"jump after a restore": func(a, _ *side) *side { a.restoreFrom(a); a.advanceRevision(); return a },
		"rebuild":              func(a, b *side) *side { b.restoreFrom(a); return b },
		"release of a mirror": func(a, b *side) *side {
			b.must(b.kv.ReleaseMirror(b.ctx, a.mirrorTo(b).ID))
			b.wantLock("not-mirrored", 0, true)
			return b
		},
		"switchover": func(a, b *side) *side {
			a.wantLock("m/held", 0, true)
			a.mirrorTo(b)
			a.mustJob(a.kv.SwitchJob(client.AllowEffects(a.ctx, command.EffectBreakLock), "m"))
			a.awaitJob("m", in(command.JobDone, ""))
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, plan{voters: 1}, plan{voters: 1}, func(t *testing.T, a, b *side) {
				_, err := a.kv.DestroySession(a.ctx, a.wantLock("m/earlier", longLockTTL, true))
				a.must(err)
				recovered := recovery(a, b)
				time.Sleep(3 * longLockTTL)
				recovered.wantLock("m/k", 0, false)
				recovered.setPause(0)
				recovered.wantLock("m/k", 0, true)
			})
		})
	}
}

func TestLockPause_OutlastsARestoreOfTheClustersOwnPast(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{voters: 1}, func(t *testing.T, a, b *side) {
		a.wantLock("k", 0, true)
		b.restoreFrom(a)
		b.restoreFrom(b)
		time.Sleep(longLockTTL)
		b.wantLock("k", 0, false)
		for _, length := range []time.Duration{time.Hour, 0} {
			_, err := b.kv.SetLockPause(b.ctx, length)
			b.must(err)
			b.wantLock("k", 0, length == 0)
			b.wantLock("k3", 0, length == 0)
		}
	})
}

func TestLockPause_AdmitsNoNewHolderToASemaphore(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
		holder, waiter := a.session(0), a.session(0)
		for _, id := range []string{holder, waiter} {
			_, _, err := a.kv.Put(a.ctx, "s/"+id, nil, client.Acquire(id))
			a.must(err)
		}
		list := func(holders string, want bool) {
			t.Helper()
			if ok, _, err := a.kv.Put(a.ctx, "s/.lock", []byte(holders)); ok != want || (!ok && !errors.Is(err, client.ErrBusy)) {
				t.Errorf("written is %v, want %v: %v", ok, want, err)
			}
		}
		list(holder, true)
		a.advanceRevision()
		list(holder+","+waiter, false)
		list("", true)
		a.setPause(0)
		list(waiter, true)
	})
}

func TestSession_GetsItsFullTimeAfterARevert(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
		const ttl = time.Minute
		id := a.session(ttl)
		a.restartVoters(a.Backup) // the new leader stores the deadline
		time.Sleep(ttl * 3 / 2)
		a.write("k=1")
		a.restartVoters(a.Backup)
		a.must(a.awaitInSync(recoverTime))
		_, _, err := a.kv.RenewSession(a.ctx, id)
		a.must(err)
		a.restartVoters(a.RevertDisk)
		a.must(a.awaitInSync(recoverTime))
		a.advanceRevision()
		time.Sleep(ttl * 3 / 4)
		a.write("k=2")
		a.restartVoters(a.Backup)
		time.Sleep(ttl / 4)
		_, _, err = a.kv.Session(a.ctx, id, client.Consistent())
		a.must(err)
	})
}
