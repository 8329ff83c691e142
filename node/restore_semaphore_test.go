package node_test

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

func TestRestore_KeepsASemaphoreThatIsAcquiredMeanwhile(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		acquire := func() {
			for _, w := range []command.Command{
				&command.SessionCreate{Session: command.Session{ID: "id"}},
				&command.Put{Key: "s/id", Mode: command.PutAcquire, Session: "id"},
				&command.Put{Key: "s/.lock", Value: []byte("id"), Flags: 7},
			} {
				if res, err := c.leader().n.Load().Propose(t.Context(), w); err != nil || !res.OK {
					t.Errorf("%+v: %+v, %v", w, res, err)
				}
			}
		}
		for _, m := range c.firstVoters() {
			m.wrapState = func(s node.State) node.State { return spoolHook{s, acquire} }
		}
		for _, m := range c.members {
			m.start()
		}
		for _, m := range c.members {
			m.waitJoined()
		}
		if _, err := c.leader().restore(c.leader().snapshotFile()); err != nil {
			t.Fatal(err)
		}
		c.awaitInSync()
		v, err := c.leader().state.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if rec, err := v.Get("s/.lock"); err != nil || string(rec.Value) != "id" || rec.Flags != 7 {
			t.Errorf("the list of holders is %+v, %v", rec, err)
		}
	})
}

func TestRestore_AdmitsNoSecondHolderToASemaphoreIfTheLeaderFails(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		do := func(w command.Command) bool {
			res, err := c.leader().n.Load().Propose(t.Context(), w)
			if err != nil && !errors.Is(err, command.ErrBusy) {
				t.Errorf("%+v: %v", w, err)
			}
			return res.OK
		}
		enter := func(id string) bool { return do(&command.Put{Key: "s/.lock", Mode: command.PutCAS, Value: []byte(id)}) }
		for _, m := range c.firstVoters() {
			m.wrapState = func(s node.State) node.State {
				return lockStateHook{spoolHook{s, func() { enter("first") }}, func() error {
					if id, _ := s.Restored(); id != "" {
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
		for _, id := range []string{"first", "second"} {
			do(&command.SessionCreate{Session: command.Session{ID: id}})
			do(&command.Put{Key: "s/" + id, Mode: command.PutAcquire, Session: id})
		}
		if _, err := c.leader().restore(c.leader().snapshotFile()); err != nil {
			t.Fatal(err)
		}
		if enter("second") || enter(`{"Limit":1,"Holders":{"unknown":true}}`) {
			t.Error("the semaphore has a second holder")
		}
		c.awaitInSync()
	})
}

func TestRestore_KeepsThePlaceOfARevokedHolderInASemaphore(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const first, second = "aaaaaaaa-0000-4000-8000-000000000000", "bbbbbbbb-0000-4000-8000-000000000000"
		m := newCluster(t, nil).leader()
		do := func(w command.Command, want bool) {
			if res, err := m.n.Load().Propose(t.Context(), w); err != nil || res.OK != want {
				t.Fatalf("%+v: %+v, %v", w, res, err)
			}
		}
		do(&command.SessionCreate{Session: command.Session{ID: first, TTL: "1m"}}, true)
		do(&command.Put{Key: "s/" + first, Mode: command.PutAcquire, Session: first}, true)
		do(&command.SessionDestroy{ID: first, Revoke: true}, true)
		if _, err := m.restore(m.snapshotFile()); err != nil {
			t.Fatal(err)
		}
		do(&command.Put{Key: "s/.lock", Mode: command.PutCAS, Value: []byte(second)}, false)
	})
}
