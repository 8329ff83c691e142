package edge_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// keepHistory makes the cluster compact all but the given number of changes.
func (w *world) keepHistory(changes uint64) {
	w.configure = func(cfg *agent.Config) { cfg.History.Age, cfg.History.Changes = time.Millisecond, changes }
}

// save takes a snapshot file, and returns the function that restores it.
func (h *host) save() (restore func()) {
	r, _, err := h.kv().Snapshot(h.w.ctx)
	h.w.must(err)
	file, err := io.ReadAll(r)
	h.w.must(errors.Join(err, r.Close()))
	return func() {
		_, err := h.kv().Restore(h.w.ctx, bytes.NewReader(file))
		h.w.must(err)
	}
}

// block starts a blocking query for the next change of a key, and returns the channel for its value.
func (h *host) block(key string) <-chan string {
	_, meta, err := h.kv().Get(h.w.ctx, key)
	h.w.must(err)
	value := make(chan string, 1)
	go func() { value <- h.get(key, client.Block(meta.Index, 5*time.Minute)) }()
	time.Sleep(10 * time.Millisecond) // let the query arrive
	return value
}

// observer is a client that has a stream and a blocking query open at an edge.
type observer struct {
	edge    *host
	stream  *watch
	blocked <-chan string
}

func observe(key string, edges ...*host) (all []observer) {
	for _, h := range edges {
		all = append(all, observer{h, h.watch(key), h.block(key)})
	}
	return all
}

// expectReset fails the test unless each stream tells its client to start over, and each blocking
// query returns the value.
func (w *world) expectReset(observers []observer, value string) {
	w.Helper()
	time.Sleep(3 * time.Second)
	for _, o := range observers {
		if keys, err := o.stream.result(); !errors.Is(err, command.ErrCompacted) {
			w.Errorf("the stream at %s has delivered %v, %v", o.edge, keys, err)
		}
		select {
		case got := <-o.blocked:
			if got != value {
				w.Errorf("the blocking query at %s has returned %q, want %q", o.edge, got, value)
			}
		default:
			w.Errorf("the blocking query at %s is still waiting", o.edge)
		}
	}
}

func TestRestore_ResetsEdgesAndTheirClients(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop", "in/")
		n1.put("in/key", "saved")
		n1.put("in/deleted", "saved")
		restore := n1.save()

		shop := w.startSite("shop", 3)
		n1.put("in/key", "later")
		n1.put("in/added", "later")
		_, _, err := n1.kv().Delete(w.ctx, "in/deleted")
		w.must(err)
		w.awaitEqual(time.Second, "in/", n1, shop...)
		stop(shop[2])
		observers := observe("in/key", shop[:2]...)
		restore()
		shop[1].expect("in/key", "saved", client.Consistent())
		w.expectReset(observers, "saved")
		w.start(shop[2])
		shop[1].put("in/after", "value")
		w.awaitEqual(time.Second, "in/", n1, shop...)
	})
}

func TestCompaction_WhileAnEdgeIsAway(t *testing.T) {
	simulate(t, func(w *world) {
		w.keepHistory(5)
		n1 := w.startHome(1)
		n1.limit("*", "{site}/")
		n1.fill("shop/bulk/", 500, 1000)
		n1.put("shop/key", "old")
		n1.put("quiet/key", "value")
		shop, quiet := w.startSite("shop", 2), w.startEdge("quiet")
		observers := observe("shop/key", shop...)
		w.cutOff("shop")
		w.cutOff("quiet")
		time.Sleep(10 * time.Second)
		n1.put("shop/key", "new")
		_, _, err := n1.kv().Delete(w.ctx, "shop/bulk/0100")
		w.must(err)
		for i := range 50 {
			n1.put("other", strconv.Itoa(i))
		}
		time.Sleep(5 * time.Second)
		before := wanBytes(shop...)
		w.heal()
		w.awaitValue(15*time.Second, "shop/key", "new", shop...)
		w.awaitEqual(time.Second, "shop/", n1, shop...)
		w.expectReset(observers, "new")
		if used := wanBytes(shop...) - before; used > 100_000 {
			w.Errorf("%d bytes have crossed the WAN for two changes", used)
		}
		n1.put("quiet/key", "after")
		w.awaitValue(10*time.Second, "quiet/key", "after", quiet)
	})
}

func TestPromotion_ResetsAnEdgeThatIsAheadOfTheNewHome(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		east := w.startLearner("east")
		shop, behind := w.startSite("shop", 2), w.startEdge("behind")
		n1.put("key", "kept")
		w.awaitValue(time.Second, "key", "kept", east, behind)
		w.cutOff("east")
		w.cutOff("behind")
		n1.put("key", "lost")
		n1.put("added", "lost")
		w.awaitValue(time.Second, "added", "lost", shop...)
		observers, stream := observe("key", shop...), behind.watch("")
		n1.losePower()
		w.heal()
		w.cutOff(home)
		time.Sleep(20 * time.Second)
		shop[0].expect("key", "lost")
		if up := shop[0].upstream(); up != "" {
			w.Errorf("the edge follows %s, which is neither in --join nor a voter", up)
		}

		plan, _, err := east.kv().PromoteSite(w.ctx, "east", "", false)
		w.must(err)
		_, _, err = east.kv().PromoteSite(w.ctx, "east", plan.Confirm, false)
		w.must(err)
		w.awaitValue(settleTime, "key", "kept", shop...)
		w.expectReset(observers, "kept")
		shop[1].put("after", "value")
		w.awaitEqual(settleTime, "", east, shop[0], shop[1], behind)
		if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"after"}) {
			w.Errorf("the stream of an edge that has lost nothing has delivered %v, %v", keys, err)
		}

		// The old home returns, and is all that the edges can reach.
		w.heal()
		w.cutOff("east")
		w.start(n1)
		throughout(20*time.Second, time.Second, func() { shop[1].expect("key", "kept") })
	})
}

func TestRollback_ResetsEdges(t *testing.T) {
	for name, writes := range map[string]int{"the edges are ahead": 1, "at the same revision": 6, "one revision behind": 7, "far behind": 20} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.configure = func(cfg *agent.Config) { cfg.LogStore = raftlog.Bolt } // its files are small
				n1 := w.startHome(1)
				shop := w.startSite("shop", 2)
				n1.put("key", "kept")
				stop(n1)
				backup := w.TempDir()
				w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
				w.start(n1)
				for range 5 {
					n1.put("key", w.noise(10))
				}
				n1.put("added", "lost")
				w.awaitValue(settleTime, "added", "lost", shop...)
				observers := observe("key", shop...)

				w.cutOff("shop")
				stop(n1)
				n1.cfg.DataDir = backup
				w.start(n1)
				for i := range writes {
					n1.put("new", strconv.Itoa(i))
				}
				w.heal()
				w.awaitEqual(settleTime, "", n1, shop...)
				w.expectReset(observers, "kept")
				stream := shop[1].watch("")
				shop[1].put("after", "value")
				w.awaitEqual(time.Second, "", n1, shop...)
				if keys, err := stream.result(); err != nil || !slices.Equal(keys, []string{"after"}) {
					w.Errorf("a new stream has delivered %v, %v", keys, err)
				}
			})
		})
	}
}

func TestEdge_KeepsItsDataWhenItsUpstreamIsMerelyBehind(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		east := w.startLearner("east")
		e := w.startEdge("shop", n1)
		w.cut([]*host{east}, w.voters)
		e.put("key", "value")
		stop(e)
		e.cfg.Join = []string{east.cfg.Raft}
		w.cut([]*host{e}, w.voters)
		launch(e)
		time.Sleep(time.Second)
		throughout(20*time.Second, time.Second, func() { e.expect("key", "value") })
		w.heal()
		n1.put("key", "next")
		w.awaitValue(settleTime, "key", "next", e)
	})
}

func TestEdge_RefusesARebuiltCluster(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startSite("shop", 2)
		shop[1].put("key", "first cluster")
		stop(n1)
		n1.cfg.DataDir = w.TempDir()
		w.start(n1)
		n1.put("key", "second cluster")
		time.Sleep(15 * time.Second)
		for _, h := range shop {
			h.expect("key", "first cluster")
			if s := h.status(); s.Status != "cut-off" || !strings.Contains(s.Refused, command.ErrWrongCluster.Message) {
				w.Errorf("%s reports %+v", h, s)
			}
			if _, meta, _ := h.kv().Get(w.Context(), "key"); !meta.WrongCluster {
				w.Errorf("the reads of %s do not say that it belongs to another cluster", h)
			}
		}
		if reports := n1.reports(); len(reports) > 0 {
			w.Errorf("the new cluster has registered %v", reports)
		}
	})
}

// withOldMembers is a state whose members have the protocol version before edges.
type withOldMembers struct{ node.State }

func (s withOldMembers) Members() []command.Member {
	members := slices.Clone(s.State.Members())
	for i := range members {
		if members[i].Site != home {
			members[i].Level = command.LevelEdges - 1
		}
	}
	return members
}

func TestEdge_WaitsUntilAllMembersSupportEdges(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		w.startLearner("east")
		n1.put("key", "value")
		stop(n1)
		n1.parts = func(p node.Parts) node.Parts {
			p.State = withOldMembers{p.State}
			return p
		}
		w.start(n1)
		e := w.addEdges("shop", 1)[0]
		launch(e)
		w.within(settleTime, "the edge reports the refusal", func() bool {
			return strings.Contains(e.status().Refused, "east1 runs version test, which does not support edges")
		})
		stop(n1)
		n1.parts = nil
		w.start(n1)
		w.awaitValue(settleTime, "key", "value", e)
		if s := e.status(); s.Refused != "" {
			w.Errorf("the edge still reports %q", s.Refused)
		}
	})
}
