package fsm

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

func creatingLock(id string) *command.Lock {
	return &command.Lock{Key: "k", Session: id, Value: []byte(id), Create: &session(id, testLockDelay, command.BehaviorRelease).Session}
}

func TestLock_CreatesItsSessionWhetherOrNotItIsFree(t *testing.T) {
	m := newMachine(t)
	m.must(creatingLock("a"))
	if res := m.do(creatingLock("b")); res.OK || res.Err != nil {
		t.Fatalf("a second session got %+v", res)
	}
	m.do(lockOf("b"))
	if res := m.do(creatingLock("c")); res.OK || !m.unlock("a").OK {
		t.Fatalf("a third session got %+v, or the first did not hold the lock", res)
	}
	m.wantHolder("b")
	m.must(lockOf("b")) // claims the lock

	m.must(&command.SessionDestroy{ID: "b"})
	if m.do(creatingLock("d")).OK {
		t.Error("a new session ignores the lock delay")
	}
	m.pass(testLockDelay)
	m.must(creatingLock("e"))
}

func TestLock_CreatesNoSessionIfItFails(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*machine)
		want    error
	}{
		"the session exists": {func(m *machine) { m.must(session("a", 0, command.BehaviorDelete)) }, command.ErrInvalidSession},
		"an early unlock":    {func(m *machine) { m.do(command.UnlockEarly(&command.Unlock{Key: "k", Session: "a"})) }, command.ErrInvalidSession},
		"a pause": {func(m *machine) {
			m.must(&command.SetSessionDeadlines{})
			m.pause(command.LockPause{Length: time.Minute})
		}, command.ErrBusy},
		"a mirror": {func(m *machine) { m.must(mirrorOf("m", "k")) }, command.ErrMirrored},
		"a quota": {func(m *machine) {
			m.must(putOf("k2", "", 0))
			m.must(&command.QuotaSet{Prefix: "k", Limits: command.QuotaLimits{MaxKeys: 1}})
		}, command.ErrQuotaExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			c.prepare(m)
			before := m.system(store.SpaceSessions)
			if res := m.do(creatingLock("a")); !errors.Is(res.Err, c.want) {
				t.Errorf("got %+v, want %v", res, c.want)
			}
			if m.system(store.SpaceSessions) != before || m.system(store.SpaceHolds)+m.system(store.SpaceRetained) > 0 {
				t.Error("a session or a lock remains")
			}
		})
	}
}
