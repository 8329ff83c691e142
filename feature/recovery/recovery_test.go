package recovery_test

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestRestore_ResetsEdgesAndTheirClients(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "in/")
		n1.Put("in/key", "saved")
		n1.Put("in/deleted", "saved")
		restore := n1.Save()

		shop := w.StartSite("shop", 3)
		n1.Put("in/key", "later")
		n1.Put("in/added", "later")
		_, _, err := n1.KV().Delete(w.Ctx, "in/deleted")
		w.Must(err)
		w.AwaitEqual(time.Second, "in/", n1, shop...)
		agenttest.Stop(shop[2])
		observers := agenttest.Observe("in/key", shop[:2]...)
		restore()
		shop[1].Expect("in/key", "saved", client.Consistent())
		w.ExpectReset(observers, "saved")
		w.Start(shop[2])
		shop[1].Put("in/after", "value")
		w.AwaitEqual(time.Second, "in/", n1, shop...)
	})
}

func TestCompaction_WhileAnEdgeIsAway(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.KeepHistory(5)
		n1 := w.StartHome(1)
		n1.Limit("*", "{site}/")
		n1.Fill("shop/bulk/", 500, 1000)
		n1.Put("shop/key", "old")
		n1.Put("quiet/key", "value")
		shop, quiet := w.StartSite("shop", 2), w.StartEdge("quiet")
		observers := agenttest.Observe("shop/key", shop...)
		w.CutOff("shop")
		w.CutOff("quiet")
		time.Sleep(10 * time.Second)
		n1.Put("shop/key", "new")
		_, _, err := n1.KV().Delete(w.Ctx, "shop/bulk/0100")
		w.Must(err)
		for i := range 50 {
			n1.Put("other", strconv.Itoa(i))
		}
		time.Sleep(5 * time.Second)
		before := agenttest.WANBytes(shop...)
		w.Heal()
		w.AwaitValue(15*time.Second, "shop/key", "new", shop...)
		w.AwaitEqual(time.Second, "shop/", n1, shop...)
		w.ExpectReset(observers, "new")
		if used := agenttest.WANBytes(shop...) - before; used > 100_000 {
			w.Errorf("%d bytes have crossed the WAN for two changes", used)
		}
		n1.Put("quiet/key", "after")
		w.AwaitValue(10*time.Second, "quiet/key", "after", quiet)
	})
}

func TestPromotion_ResetsAnEdgeThatIsAheadOfTheNewHome(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		east := w.StartLearner("east")
		shop, behind := w.StartSite("shop", 2), w.StartEdge("behind")
		n1.Put("key", "kept")
		w.AwaitValue(time.Second, "key", "kept", east, behind)
		w.CutOff("east")
		w.CutOff("behind")
		n1.Put("key", "lost")
		n1.Put("added", "lost")
		w.AwaitValue(time.Second, "added", "lost", shop...)
		observers, stream := agenttest.Observe("key", shop...), behind.Watch("")
		n1.PowerOff()
		w.Heal()
		w.CutOff(agenttest.Home)
		time.Sleep(20 * time.Second)
		shop[0].Expect("key", "lost")
		if up := shop[0].Upstream(); up != "" {
			w.Errorf("the edge follows %s, which is neither in --join nor a voter", up)
		}

		plan, _, err := east.KV().PromoteSite(w.Ctx, "east", "", false)
		w.Must(err)
		_, _, err = east.KV().PromoteSite(w.Ctx, "east", plan.Confirm, false)
		w.Must(err)
		w.AwaitValue(agenttest.SettleTime, "key", "kept", shop...)
		w.ExpectReset(observers, "kept")
		shop[1].Put("after", "value")
		w.AwaitEqual(agenttest.SettleTime, "", east, shop[0], shop[1], behind)
		if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"after"}) {
			w.Errorf("the stream of an edge that has lost nothing has delivered %v, %v", keys, err)
		}

		// The old home returns, and is all that the edges can reach.
		w.Heal()
		w.CutOff("east")
		w.Start(n1)
		agenttest.Throughout(20*time.Second, time.Second, func() { shop[1].Expect("key", "kept") })
	})
}

func TestDiskRevert_ResetsEdges(t *testing.T) {
	long.Skip(t)
	for name, writes := range map[string]int{"the edges are ahead": 1, "at the same revision": 6, "one revision behind": 7, "far behind": 20} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.Configure = func(cfg *agent.Config) { cfg.LogStore = raftlog.Bolt } // its files are small
				n1 := w.StartHome(1)
				shop := w.StartSite("shop", 2)
				n1.Put("key", "kept")
				agenttest.Stop(n1)
				backup := w.TempDir()
				w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
				w.Start(n1)
				for range 5 {
					n1.Put("key", w.Noise(10))
				}
				n1.Put("added", "lost")
				w.AwaitValue(agenttest.SettleTime, "added", "lost", shop...)
				observers := agenttest.Observe("key", shop...)

				w.CutOff("shop")
				agenttest.Stop(n1)
				n1.Config.DataDir = backup
				w.Start(n1)
				for i := range writes {
					n1.Put("new", strconv.Itoa(i))
				}
				w.Heal()
				w.AwaitEqual(agenttest.SettleTime, "", n1, shop...)
				w.ExpectReset(observers, "kept")
				stream := shop[1].Watch("")
				shop[1].Put("after", "value")
				w.AwaitEqual(time.Second, "", n1, shop...)
				if keys, err := stream.Result(); err != nil || !slices.Equal(keys, []string{"after"}) {
					w.Errorf("a new stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestEdge_KeepsItsDataWhenItsUpstreamIsMerelyBehind(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		east := w.StartLearner("east")
		e := w.StartEdge("shop", n1)
		w.Cut([]*agenttest.Host{east}, w.Voters)
		e.Put("key", "value")
		agenttest.Stop(e)
		e.Config.Join = []string{east.Config.Raft}
		w.Cut([]*agenttest.Host{e}, w.Voters)
		agenttest.Launch(e)
		time.Sleep(time.Second)
		agenttest.Throughout(20*time.Second, time.Second, func() { e.Expect("key", "value") })
		w.Heal()
		n1.Put("key", "next")
		w.AwaitValue(agenttest.SettleTime, "key", "next", e)
	})
}

func TestEdge_RefusesARebuiltCluster(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartSite("shop", 2)
		shop[1].Put("key", "first cluster")
		replaceCluster(w, n1)
		n1.Put("key", "second cluster")
		time.Sleep(15 * time.Second)
		for _, h := range shop {
			h.Expect("key", "first cluster")
			if s := h.Status(); s.Status != "cut-off" || !strings.Contains(s.Refused, command.ErrWrongCluster.Message) {
				w.Errorf("%s reports %+v", h, s)
			}
			if _, meta, _ := h.KV().Get(w.Context(), "key"); !meta.WrongCluster {
				w.Errorf("the reads of %s do not say that it belongs to another cluster", h)
			}
		}
		if reports := n1.Reports(); len(reports) > 0 {
			w.Errorf("the new cluster has registered %v", reports)
		}
	})
}
