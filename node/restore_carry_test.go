package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// lockStateHook is a state that runs a test's callback, which may fail, before each LockState.
type lockStateHook struct {
	node.State
	before func() error
}

func (s lockStateHook) LockState() (command.LockState, error) {
	if err := s.before(); err != nil {
		return command.LockState{}, err
	}
	return s.State.LockState()
}

func TestRestore_GivesNoLockToASecondHolder(t *testing.T) {
	long.Skip(t)
	for name, fails := range map[string]bool{"carried over": false, "leader fails": true} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := &cluster{t: t, members: map[string]*member{}}
				var during func()
				for _, m := range c.firstVoters() {
					m.wrapState = func(s node.State) node.State {
						return lockStateHook{spoolHook{s, func() { during() }}, func() error {
							if id, _ := s.Restored(); id != "" && fails {
								return command.ErrStopping
							}
							return nil
						}}
					}
				}
				for _, m := range c.members {
					m.start()
				}
				for _, m := range c.members {
					m.waitJoined()
				}
				do := func(w command.Command) bool {
					t.Helper()
					res, err := c.followers()[1].n.Load().Propose(t.Context(), w)
					if (err != nil && !errors.Is(err, command.ErrBusy)) || res.Err != nil {
						t.Fatalf("%+v: %+v, %v", w, res, err)
					}
					return res.OK
				}
				lock := func(key, id string) bool {
					do(&command.SessionCreate{Session: command.Session{ID: id, LockDelay: 20 * time.Second}})
					return do(&command.Put{Key: key, Mode: command.PutAcquire, Session: id})
				}
				want := func(free bool, keys ...string) {
					t.Helper()
					for _, key := range keys {
						if lock(key, "second") != free {
							t.Errorf("%s: granted is %v, want %v", key, !free, free)
						}
					}
				}
				snapshotFile := c.leader().snapshotFile()
				lock("retaken", "old")
				lock("delayed", "dead")
				do(&command.SessionDestroy{ID: "dead"})
				lock("unclaimed", "done")
				do(&command.Lock{Key: "unclaimed", Session: "old", Wait: true})
				time.Sleep(2 * command.LockFreshness) // in virtual time
				do(&command.Unlock{Key: "unclaimed", Session: "done"})
				lock("withdrawn-late", "old")
				during = func() {
					do(&command.Withdraw{Key: "withdrawn-late", Session: "old"})
					do(&command.Put{Key: "retaken", Mode: command.PutRelease, Session: "old"})
					lock("retaken", "old")
					lock("begun", "new")
					lock("revoked", "brief")
					do(&command.SessionDestroy{ID: "brief"})
					lock("handed-over", "first")
					do(&command.Lock{Key: "handed-over", Session: "new", Wait: true, Attended: true})
					do(&command.Unlock{Key: "handed-over", Session: "first"})
				}
				if _, err := c.followers()[0].restore(snapshotFile); err != nil {
					t.Fatal(err)
				}
				want(false, "retaken", "withdrawn-late", "begun", "handed-over", "delayed", "revoked")
				want(!fails, "unrelated", "unclaimed")
				time.Sleep(command.MinLockPause + time.Second)
				want(!fails, "still-paused")
				c.endLockPause()
				want(true, "unrelated", "delayed", "revoked")
				want(fails, "begun", "handed-over")
				c.awaitInSync()
			})
		})
	}
}
