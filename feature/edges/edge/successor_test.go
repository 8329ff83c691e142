package edge_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// backUp saves the state of the only voter, and returns its revision. succeed stops the voter, and gives it the
// data directory of a successor with that state.
func (h *host) backUp(edits ...func(*snapfile.Info)) (fork uint64, succeed func()) {
	w := h.w
	stream, meta, err := h.kv().Snapshot(w.ctx)
	w.must(err)
	defer stream.Close()
	saved, err := io.ReadAll(stream)
	w.must(err)
	return meta.Index, func() {
		stop(h)
		h.cfg.DataDir = w.TempDir()
		_, err := store.RestoreDir(w.ctx, restore.Target{Dir: h.cfg.DataDir, Node: h.name, Site: h.Site, Succeed: true}, restore.Source{
			Replay: func(fn func(*command.Change) error) (snapfile.Info, error) {
				info, err := snapfile.Replay(bytes.NewReader(saved), fn)
				for _, edit := range edits {
					edit(&info)
				}
				return info, err
			},
		})
		w.must(err)
	}
}

func (h *host) expectSetAside(want ...string) {
	h.w.Helper()
	if got := h.setAside(); !slices.Equal(got, want) {
		h.w.Errorf("%s has set aside %q, want %q", h, got, want)
	}
}

// expectNoWarnings checks that neither the edges nor the voter report a problem of an edge.
func (w *world) expectNoWarnings(voter *host, edges ...*host) {
	w.Helper()
	for _, e := range edges {
		if s, r := e.status(), voter.reports()[e.name]; s.Status != "level" || s.Degraded != "" || s.Refused != "" || !r.Connected() || r.Problem != "" {
			w.Errorf("%s reports %+v, and the voter %+v", e, s, r)
		}
		for _, h := range []*host{voter, e} {
			all, _, err := h.kv().Conditions(w.ctx)
			w.must(err)
			if slices.ContainsFunc(all.Conditions, func(c command.Condition) bool { return c.Site == e.Site }) {
				w.Errorf("%s reports %+v", h, all.Conditions)
			}
		}
	}
}

func TestSuccessor_IsFollowedByEdgesOnEitherSideOfTheFork(t *testing.T) {
	const bulkKeys, bulkSize = 300, 1000
	for _, feeder := range []string{"voter", "learner", "relay"} {
		t.Run(feeder, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHomeWithACLs()
				upstream := n1
				if feeder == "learner" {
					upstream = w.startLearner("east")
				}
				startSite := func(site string) []*host {
					edges := []*host{w.startEdge(site, n1, upstream)} // only a voter issues certificates
					if feeder == "relay" {
						edges = append(edges, w.startEdge(site))
					}
					if last := edges[len(edges)-1]; feeder != "voter" {
						stop(last)
						w.cut([]*host{last}, w.voters)
						w.start(last)
					}
					return edges
				}
				n1.limit("other", "app/steady", "app/price")
				n1.fill("app/bulk/", bulkKeys, bulkSize)
				n1.put("app/steady", "same")
				n1.put("app/deleted", "kept")
				behind, at, beyond, off, other := startSite("behind"), startSite("at"), startSite("beyond"), startSite("off"), startSite("other")
				session, _, err := n1.kv().CreateSession(w.ctx, client.Session{TTL: "1h", Behavior: "delete"})
				w.must(err)
				n1.request("PUT", "/v1/kv/app/ephemeral?acquire="+session, "held", "X-Consul-Token", w.token)
				w.awaitValue(settleTime, "app/ephemeral", "held", behind...)
				stop(behind...)
				n1.put("app/price", "old") // the successor overwrites it, but it was not lost
				w.awaitValue(settleTime, "app/price", "old", at...)
				stop(at...)
				fork, succeed := n1.backUp()

				late := startSite("late")
				_, _, err = n1.kv().Delete(w.ctx, "app/deleted")
				w.must(err)
				n1.put("app/added", "lost")
				time.Sleep(time.Minute)
				stop(off...)
				succeed()

				early, last := slices.Concat(behind, at), off
				if feeder == "learner" { // until it has its new replica, it passes the lost writes on to its edges
					early, last = nil, slices.Concat(early, off)
				}
				edges := slices.Concat(early, beyond, late, other)
				launch(early...)
				w.awaitValue(settleTime, "app/steady", "same", edges...)
				before := wanBytes(edges...)
				var reading sync.WaitGroup
				defer reading.Wait()
				for _, e := range edges {
					reading.Go(func() {
						throughout(settleTime, 100*time.Millisecond, func() {
							if status, body := e.request("GET", "/v1/kv/app/steady?raw", "", "X-Consul-Token", w.token); body != "same" {
								w.Errorf("%s responds with %d %s", e, status, body)
							}
						})
					})
				}
				w.start(n1)
				n1.put("app/price", "new")
				w.awaitValue(settleTime, "app/price", "new", edges...)
				if reading.Wait(); wanBytes(edges...)-before > bulkKeys*bulkSize {
					w.Errorf("the edges have exchanged %d bytes, which is more than one copy", wanBytes(edges...)-before)
				}
				time.Sleep(10 * time.Minute)
				w.start(last...)
				w.awaitEqual(settleTime, "app/", n1, slices.Concat(behind, at, beyond, late, off)...)

				for _, e := range slices.Concat(behind, at, other) {
					e.expectSetAside()
				}
				for _, e := range slices.Concat(beyond, late, off) {
					e.expectSetAside(fmt.Sprint("put app/added=lost after ", fork), fmt.Sprint("delete app/deleted= after ", fork))
					n1.collect(e)
				}
				time.Sleep(2 * time.Minute)
				w.expectNoWarnings(n1, append(edges, last...)...)
			})
		})
	}
}

func TestSuccessor_KeepsALockedOutEdgeOut(t *testing.T) {
	for _, when := range []string{"before the fork", "beyond the fork"} {
		t.Run(when, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHome(1)
				stolen, witness := w.startEdge("stolen"), w.startEdge("shop")
				stop(stolen)
				_, succeed := n1.backUp()
				_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "stolen", Force: true})
				w.must(err)
				if time.Sleep(time.Minute); when == "before the fork" {
					_, succeed = n1.backUp()
				}
				succeed()
				w.start(n1)
				n1.put("key", "only for the shop")
				w.awaitValue(settleTime, "key", "only for the shop", witness)
				if when == "beyond the fork" { // an edge's word locks nobody out, so the operator repeats the lockout
					lost, _, err := n1.kv().LostSecurity(w.ctx)
					if !slices.ContainsFunc(lost.Records, func(r command.LostRecord) bool { return strings.Contains(r.Description, "stolen") }) {
						w.Fatalf("the lockout is not among the lost changes: %+v, %v", lost, err)
					}
					_, _, err = n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "stolen", Force: true})
					w.must(err)
				}
				launch(stolen)
				w.awaitExitAsRemoved(stolen)
			})
		})
	}
}

// The wrong clock hides the outage, so only the fork says where the histories part.
func TestSuccessor_WithAWrongClockCausesOnlyLostWritesToBeSetAside(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.add("n1", home, command.RoleVoter)
		n1.cfg.BootstrapExpect, n1.skew = 1, time.Hour
		w.start(n1)
		e := w.startEdge("shop", n1)
		n1.put("price", "old")
		fork, succeed := n1.backUp()
		n1.put("added", "lost")
		w.awaitValue(settleTime, "added", "lost", e)
		stop(e)
		succeed()
		n1.skew = 0
		w.start(n1)
		n1.put("price", "new")
		w.start(e)
		w.awaitEqual(settleTime, "", n1, e)
		e.expectSetAside(fmt.Sprint("put added=lost after ", fork))
	})
}

func TestSuccessor_MakesAnEdgeSetAsideWhatAnEarlierForkHasLost(t *testing.T) {
	for name, edit := range map[string]func(*snapfile.Info){
		"recorded":   func(*snapfile.Info) {},
		"unrecorded": func(i *snapfile.Info) { i.Origin.Forks, i.Origin.Outages = nil, nil },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				e := w.startEdge("shop")
				n1.put("price", "old")
				fork, succeed := n1.backUp()
				n1.put("added", "lost")
				w.awaitValue(settleTime, "added", "lost", e)
				stop(e)
				succeed()
				w.start(n1)
				_, succeed = n1.backUp(edit)
				succeed()
				w.start(n1, e)
				w.awaitEqual(settleTime, "", n1, e)
				e.expectSetAside(fmt.Sprint("put added=lost after ", fork))
			})
		})
	}
}
