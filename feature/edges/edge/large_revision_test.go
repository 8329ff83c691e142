package edge_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// queueKeys is enough for an edge to stage the delete of a queue in several steps.
const queueKeys = 4000

// startWithQueue starts a voter with a queue of long random keys, and a relay and its sibling that hold it.
func startWithQueue(w *agenttest.World) (n1 *agenttest.Host, shop []*agenttest.Host) {
	n1 = w.StartHome(1)
	n1.Limit("shop", "queue/", "config/")
	for i := range queueKeys / 100 {
		var ops []client.TxnOp
		for j := range 100 {
			ops = append(ops, client.TxnOp{Verb: client.VerbSet, Key: fmt.Sprintf("queue/%d-%d-%x", i, j, w.Noise(400))})
		}
		_, _, err := n1.KV().Txn(w.Ctx, ops)
		w.Must(err)
	}
	shop = w.StartChain("shop", 2)
	w.Within(agenttest.SettleTime, "the shop has the queue", func() bool { return queueSize(shop[0]) == queueKeys && queueSize(shop[1]) == queueKeys })
	return n1, shop
}

// queueSize returns the number of keys in a host's queue, or -1 if the host does not respond. It fails the test if that is half a revision.
func queueSize(h *agenttest.Host) int {
	keys, _, err := h.KV().Keys(h.World.Ctx, "queue/", "", client.Stale())
	if err != nil {
		return -1
	}
	if len(keys) != 0 && len(keys) != queueKeys {
		h.World.Fatalf("%s shows %d keys of the queue", h, len(keys))
	}
	return len(keys)
}

func TestEdge_FollowsALargeRevisionAsAWhole(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for name, interrupt := range map[string]func(n1, relay *agenttest.Host){
		"undisturbed": func(_, _ *agenttest.Host) {},
		"a crash": func(_, relay *agenttest.Host) {
			relay.KillProcess()
			<-relay.Exited
			relay.World.Start(relay)
		},
		"a broken link": func(_, relay *agenttest.Host) {
			w := relay.World
			blocked := w.Blocked
			w.CutOff("shop")
			w.Within(agenttest.SettleTime, "the link is lost", func() bool { return relay.Upstream() == "" })
			w.Blocked = blocked
			w.Net.Block(blocked)
		},
		"an added prefix":    func(n1, _ *agenttest.Host) { n1.Limit("shop", "queue/", "config/", "menu/") },
		"a withdrawn prefix": func(n1, _ *agenttest.Host) { n1.Limit("shop", "queue/", "config/after") },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a crash" {
				long.Skip(t)
			}
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1, shop := startWithQueue(w)
				watch := shop[1].Watch("queue/")
				w.Throttle("shop", 200_000)
				before := agenttest.WANBytes(shop[0])
				_, err := n1.KV().DeleteTree(w.Ctx, "queue/")
				w.Must(err)
				n1.Put("config/after", "v")
				w.Within(agenttest.SettleTime, "most of the revision has arrived", func() bool { return agenttest.WANBytes(shop[0]) > before+1_200_000 })
				if queueSize(shop[0]) != queueKeys {
					t.Fatal("the revision has arrived too soon")
				}

				interrupt(n1, shop[0])
				w.Within(2*time.Minute, "the shop has the next write", func() bool {
					queueSize(shop[0])
					return queueSize(shop[1]) == 0 && shop[1].Get("config/after") == "v"
				})
				if name == "a broken link" && agenttest.WANBytes(shop[0])-before > 2_500_000 {
					t.Errorf("the revision has cost %d bytes", agenttest.WANBytes(shop[0])-before)
				}
				w.Within(agenttest.SettleTime, "the watch has all deletes", func() bool {
					keys, err := watch.Result()
					w.Must(err)
					return len(keys) == queueKeys
				})
			})
		})
	}
}

func TestSynchronize_FollowsALargeRevisionMeanwhile(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, shop := startWithQueue(w)
		n1.Fill("menu/", 400, 2000)
		w.Throttle("shop", 200_000)
		before := agenttest.WANBytes(shop[0])
		n1.Limit("shop", "queue/", "config/", "menu/")
		w.Within(agenttest.SettleTime, "the download has begun", func() bool { return agenttest.WANBytes(shop[0]) > before+100_000 })
		_, err := n1.KV().DeleteTree(w.Ctx, "queue/")
		w.Must(err)
		w.Within(2*time.Minute, "the queue is empty", func() bool { return queueSize(shop[0])+queueSize(shop[1]) == 0 })
		w.AwaitEqual(time.Minute, "menu/", n1, shop...)
	})
}
