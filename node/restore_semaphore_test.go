package node_test

import (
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
		if _, err := c.leader().restore(c.leader().archive()); err != nil {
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
