package proxy_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

// states returns the keys that a program has after each line.
func (st *stream) states() (all []map[string]string) {
	keys := map[string]string{}
	for _, l := range st.lines() {
		for key, e := range l.Changes {
			delete(keys, key)
			if e != nil {
				keys[key] = string(e.Value)
			}
		}
		all = append(all, maps.Clone(keys))
	}
	return all
}

func (s *site) awaitKeys(st *stream, want map[string]string) {
	s.Helper()
	s.Within(20*time.Second, fmt.Sprint("the program has ", want), func() bool {
		all := st.states()
		return maps.Equal(all[len(all)-1], want) && !st.hasEnded()
	})
}

func TestFollow_DeliversWholeRevisionsThroughAFailover(t *testing.T) {
	underEachFault(t, func(s *site, voters []*agenttest.Host, _ string, fail func()) {
		st := s.stream("GET", "/v1/proxy/follow/app/")
		for i := range 20 {
			if i == 10 {
				fail()
			}
			_, _, err := voters[1].KV().Txn(s.Ctx, []client.TxnOp{
				{Verb: command.VerbSet, Key: "app/a", Value: fmt.Append(nil, i)}, {Verb: command.VerbSet, Key: "app/b", Value: fmt.Append(nil, i)},
			}, client.Once())
			s.Must(err)
			time.Sleep(100 * time.Millisecond) // virtual
		}
		s.awaitKeys(st, map[string]string{"app/a": "19", "app/b": "19"})
		for _, keys := range st.states() {
			if keys["app/a"] != keys["app/b"] {
				s.Errorf("the program had half of a transaction: %v", keys)
			}
		}
	})
}

func TestFollow_StartsAgainAfterACompactionAndARestore(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHome(1)
		s := startProxy(w, "app", n)
		defer s.stop()
		n.Put("app/kept", "")
		n.Put("app/deleted", "1")
		restore := n.Save()
		st := s.stream("GET", "/v1/proxy/follow/app/")

		w.Cut([]*agenttest.Host{s.host}, w.Voters)
		_, _, err := n.KV().Delete(w.Ctx, "app/deleted")
		w.Must(err)
		for i := range 3 {
			n.Put("app/new", fmt.Sprint(i))
		}
		_, _, err = n.KV().Compact(client.AllowEffects(w.Ctx, command.EffectResync), 0)
		w.Must(err)
		w.Within(time.Minute, "the stream reports the outage", func() bool { return st.last().Error != "" && st.last().Staleness > 10_000 })
		w.Heal()
		s.awaitKeys(st, map[string]string{"app/kept": "", "app/new": "2"})

		restore()
		s.awaitKeys(st, map[string]string{"app/kept": "", "app/deleted": "1"})
		for _, l := range st.lines()[1:] {
			if _, repeated := l.Changes["app/kept"]; repeated {
				t.Errorf("revision %d has repeated a key that did not change", l.Index)
			}
		}
	})
}

func TestFollow_StatesTheAgeAtASiteThatIsCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1)
		edge := w.StartEdge("shop")
		s := startProxy(w, "app", edge)
		defer s.stop()
		st := s.stream("GET", "/v1/proxy/follow/")
		w.CutOff("shop")
		cut := time.Now()
		time.Sleep(time.Minute) // virtual
		if l := st.last(); l.FreshAsOf > cut.UnixMilli() || l.Staleness < 59_000 || l.Staleness > 70_000 || len(st.lines()) < 60 {
			t.Errorf("after a minute, line %d is %+v", len(st.lines()), l)
		}

		agenttest.Stop(edge)
		agenttest.Launch(edge)
		w.Within(time.Minute, "the edge serves again", func() bool { return s.do("GET", "/v1/kv/none", "").status == 404 })
		if l := s.stream("GET", "/v1/proxy/follow/").last(); l.FreshAsOf != 0 || l.Staleness < 1e11 {
			t.Errorf("an unknown age is stated as %+v", l)
		}
		s.expect(s.do("GET", "/v1/proxy/follow/?max_stale=1s", ""), 400, `no parameter "max_stale"`)
	})
}
