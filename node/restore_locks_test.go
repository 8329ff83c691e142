package node_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// spoolHook is a state that runs a test's callback during a restore, after the snapshot file has
// been read and verified and before it is replicated.
type spoolHook struct {
	node.State
	meanwhile func()
}

func (s spoolHook) SpoolRestore(ctx context.Context, r io.Reader, ready func() error, use func(io.Reader, func() [sha256.Size]byte, command.SessionLocks) error) error {
	return s.State.SpoolRestore(ctx, r, ready, func(snapshotFile io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error {
		s.meanwhile()
		return use(snapshotFile, sum, held)
	})
}

func TestRestore_KeepsOnlyLocksOfLiveSessions(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		var during func()
		for _, m := range c.firstVoters() {
			m.wrapState = func(s node.State) node.State { return spoolHook{s, func() { during() }} }
		}
		for _, m := range c.members {
			m.start()
		}
		for _, m := range c.members {
			m.waitJoined()
		}
		do := func(w command.Command) {
			t.Helper()
			if res, err := c.leader().n.Load().Propose(t.Context(), w); err != nil || !res.OK {
				t.Fatalf("%+v: %+v, %v", w, res, err)
			}
		}
		lock := func(key, session string) {
			t.Helper()
			do(&command.Put{Key: key, Value: []byte("by " + session), Mode: command.PutAcquire, Session: session})
		}
		for _, id := range []string{"ended", "lives", "ends"} {
			do(&command.SessionCreate{Session: command.Session{ID: id}})
		}
		lock("lock/ended", "ended")
		lock("lock/passed-on", "ended")
		lock("lock/kept", "lives")
		snapshotFile := c.followers()[0].snapshotFile()

		do(&command.SessionDestroy{ID: "ended"})
		lock("lock/passed-on", "lives")
		lock("lock/new", "lives")
		lock("lock/given-back", "lives")
		lock("lock/deleted", "lives")
		lock("lock/ends", "ends")
		during = func() {
			do(&command.Put{Key: "lock/given-back", Mode: command.PutRelease, Session: "lives"})
			do(&command.DeleteTree{Prefix: "lock/del"})
			do(&command.SessionDestroy{ID: "ends"})
		}
		if _, err := c.followers()[0].restore(snapshotFile); err != nil {
			t.Fatal(err)
		}
		holders := map[string]string{
			"lock/ended": "", "lock/passed-on": "lives", "lock/kept": "lives", "lock/new": "lives", "lock/given-back": "", "lock/deleted": "", "lock/ends": "",
		}
		for _, m := range c.members {
			m.awaitCaughtUp()
			if _, err := m.replica.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
				for key, want := range holders {
					rec, err := v.Get(key)
					if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
						return err
					}
					if rec.Session != want || (want != "" && string(rec.Value) != "by "+want) {
						t.Errorf("%s on %s is %q, held by %q, not by %q", key, m.name, rec.Value, rec.Session, want)
					}
				}
				var ids []string
				err := v.Sessions(func(s command.Session) bool { ids = append(ids, s.ID); return true })
				if !slices.Equal(ids, []string{"lives"}) {
					t.Errorf("sessions on %s: %q", m.name, ids)
				}
				return err
			}); err != nil {
				t.Error(err)
			}
		}
		// The restored locks work normally: they can be released and acquired by other sessions.
		do(&command.SessionCreate{Session: command.Session{ID: "next"}})
		lock("lock/ended", "next")
		do(&command.SessionDestroy{ID: "lives"})
		lock("lock/new", "next")
		c.awaitInSync()
	})
}

// A client releases a lock during a restore, and acquires it again after the restore. It must keep
// the lock, even though the second acquisition changed nothing because the restore had brought the
// lock back.
func TestRestore_KeepsLockReacquiredAfterIt(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		var during func()
		for _, m := range c.firstVoters() {
			m.wrapState = func(s node.State) node.State { return spoolHook{s, func() { during() }} }
		}
		for _, m := range c.members {
			m.start()
		}
		for _, m := range c.members {
			m.waitJoined()
		}
		leader, asked := c.leader(), c.followers()[0]
		do := func(w command.Command) (command.Result, error) { return leader.n.Load().Propose(t.Context(), w) }
		take := func(key string) bool {
			res, err := do(&command.Put{Key: key, Value: []byte("mine"), Mode: command.PutAcquire, Session: "s"})
			return err == nil && res.OK
		}
		do(&command.SessionCreate{Session: command.Session{ID: "s"}})
		snapshotFile := asked.snapshotFile()
		var keys []string
		for i := range 30 {
			keys = append(keys, fmt.Sprintf("lock/%02d", i))
			if !take(keys[i]) {
				t.Fatal("not taken")
			}
		}
		during = func() {
			for _, key := range keys {
				do(&command.Put{Key: key, Value: []byte("mine"), Mode: command.PutRelease, Session: "s"})
			}
		}
		taken := make(chan map[string]bool)
		go func() { // acquires every second lock as soon as the restore is applied
			mine := map[string]bool{}
			for {
				if id, _ := leader.state.Restored(); id != "" {
					break
				}
				time.Sleep(100 * time.Microsecond) // in virtual time
			}
			for i := 0; i < len(keys); i += 2 {
				mine[keys[len(keys)-1-i]] = take(keys[len(keys)-1-i])
			}
			taken <- mine
		}()
		if _, err := asked.restore(snapshotFile); err != nil {
			t.Fatal(err)
		}
		mine := <-taken
		c.awaitInSync()
		for _, key := range keys {
			rec, err := leader.state.View()
			if err != nil {
				t.Fatal(err)
			}
			got, err := rec.Get(key)
			rec.Close()
			want := ""
			if mine[key] {
				want = "s"
			}
			if err != nil || got.Session != want || string(got.Value) != "mine" {
				t.Errorf("%s is held by %q, not by %q, with value %q, %v", key, got.Session, want, got.Value, err)
			}
		}
	})
}
