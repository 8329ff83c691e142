package recovery_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// backUp saves the state of the only voter, and returns its revision. succeed stops the voter, and gives it the
// data directory of a successor with that state.
func backUp(h *agenttest.Host, edits ...func(*snapfile.Info)) (fork uint64, succeed func()) {
	w := h.World
	stream, meta, err := h.KV().Snapshot(w.Ctx)
	w.Must(err)
	defer stream.Close()
	saved, err := io.ReadAll(stream)
	w.Must(err)
	return meta.Index, func() {
		agenttest.Stop(h)
		h.Config.DataDir = w.TempDir()
		_, err := store.RestoreDir(w.Ctx, restore.Target{Dir: h.Config.DataDir, Node: h.Name, Site: h.Site, Succeed: true}, restore.Source{
			Replay: func(fn func(*command.Change) error) (snapfile.Info, error) {
				info, err := snapfile.Replay(bytes.NewReader(saved), fn)
				for _, edit := range edits {
					edit(&info)
				}
				return info, err
			},
		})
		w.Must(err)
	}
}

func expectSetAside(h *agenttest.Host, want ...string) {
	h.World.Helper()
	if got := setAsideAt(h); !slices.Equal(got, want) {
		h.World.Errorf("%s has set aside %q, want %q", h, got, want)
	}
}

// expectNoWarnings checks that neither the edges nor the voter report a problem of an edge.
func expectNoWarnings(w *agenttest.World, voter *agenttest.Host, edges ...*agenttest.Host) {
	w.Helper()
	for _, e := range edges {
		if s, r := e.Status(), voter.Reports()[e.Name]; s.Status != "level" || s.Degraded != "" || s.Refused != "" || !r.Connected() || r.Problem != "" {
			w.Errorf("%s reports %+v, and the voter %+v", e, s, r)
		}
		for _, h := range []*agenttest.Host{voter, e} {
			all, _, err := h.KV().Conditions(w.Ctx)
			w.Must(err)
			if slices.ContainsFunc(all.Conditions, func(c command.Condition) bool { return c.Site == e.Site }) {
				w.Errorf("%s reports %+v", h, all.Conditions)
			}
		}
	}
}

func TestSuccessor_IsFollowedByEdgesOnEitherSideOfTheFork(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const bulkKeys, bulkSize = 300, 1000
	for _, feeder := range []string{"voter", "learner", "relay"} {
		t.Run(feeder, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHomeWithACLs()
				upstream := n1
				if feeder == "learner" {
					upstream = w.StartLearner("east")
				}
				startSite := func(site string) []*agenttest.Host {
					edges := []*agenttest.Host{w.StartEdge(site, n1, upstream)} // only a voter issues certificates
					if feeder == "relay" {
						edges = append(edges, w.StartEdge(site))
					}
					last := edges[len(edges)-1]
					if feeder != "voter" {
						agenttest.Stop(last)
						w.Cut([]*agenttest.Host{last}, w.Voters)
						w.Start(last)
					}
					return edges
				}
				for _, site := range []string{"behind", "at", "beyond", "off", "late"} {
					changePolicy(n1, site, command.SitePolicyChange{Unrestricted: new(true)})
				}
				n1.Limit("other", "app/steady", "app/price")
				n1.Fill("app/bulk/", bulkKeys, bulkSize)
				n1.Put("app/steady", "same")
				n1.Put("app/deleted", "kept")
				behind, at, beyond, off, other := startSite("behind"), startSite("at"), startSite("beyond"), startSite("off"), startSite("other")
				session, _, err := n1.KV().CreateSession(w.Ctx, client.Session{TTL: "1h", Behavior: "delete"})
				w.Must(err)
				n1.Request("PUT", "/v1/kv/app/ephemeral?acquire="+session, "held", "X-Consul-Token", w.Token)
				w.AwaitValue(agenttest.SettleTime, "app/ephemeral", "held", behind...)
				agenttest.Stop(behind...)
				n1.Put("app/price", "old") // the successor overwrites it, but it was not lost
				w.AwaitValue(agenttest.SettleTime, "app/price", "old", at...)
				agenttest.Stop(at...)
				fork, succeed := backUp(n1)

				late := startSite("late")
				_, _, err = n1.KV().Delete(w.Ctx, "app/deleted")
				w.Must(err)
				n1.Put("app/added", "lost")
				time.Sleep(time.Minute)
				agenttest.Stop(off...)
				succeed()

				early, last := slices.Concat(behind, at), off
				if feeder == "learner" { // until it has its new replica, it passes the lost writes on to its edges
					early, last = nil, slices.Concat(early, off)
				}
				edges := slices.Concat(early, beyond, late, other)
				agenttest.Launch(early...)
				w.AwaitValue(agenttest.SettleTime, "app/steady", "same", edges...)
				before := agenttest.WANBytes(edges...)
				var reading sync.WaitGroup
				defer reading.Wait()
				for _, e := range edges {
					reading.Go(func() {
						agenttest.Throughout(agenttest.SettleTime, 100*time.Millisecond, func() {
							if status, body := e.Request("GET", "/v1/kv/app/steady?raw", "", "X-Consul-Token", w.Token); body != "same" {
								w.Errorf("%s responds with %d %s", e, status, body)
							}
						})
					})
				}
				w.Start(n1)
				n1.Put("app/price", "new")
				w.AwaitValue(agenttest.SettleTime, "app/price", "new", edges...)
				reading.Wait()
				if agenttest.WANBytes(edges...)-before > bulkKeys*bulkSize {
					w.Errorf("the edges have exchanged %d bytes, which is more than one copy", agenttest.WANBytes(edges...)-before)
				}
				time.Sleep(10 * time.Minute)
				w.Start(last...)
				w.AwaitEqual(agenttest.SettleTime, "app/", n1, slices.Concat(behind, at, beyond, late, off)...)

				for _, e := range slices.Concat(behind, at, other) {
					expectSetAside(e)
				}
				for _, e := range slices.Concat(beyond, late, off) {
					expectSetAside(e, fmt.Sprint("put app/added=lost after ", fork), fmt.Sprint("delete app/deleted= after ", fork))
					collectFrom(n1, e)
				}
				time.Sleep(2 * time.Minute)
				expectNoWarnings(w, n1, append(edges, last...)...)
			})
		})
	}
}

func TestSuccessor_KeepsALockedOutEdgeOut(t *testing.T) {
	long.Skip(t)
	for _, when := range []string{"before the fork", "beyond the fork"} {
		t.Run(when, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHome(1)
				stolen, witness := w.StartEdge("stolen"), w.StartEdge("shop")
				agenttest.Stop(stolen)
				_, succeed := backUp(n1)
				_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "stolen", Force: true})
				w.Must(err)
				time.Sleep(time.Minute)
				if when == "before the fork" {
					_, succeed = backUp(n1)
				}
				succeed()
				w.Start(n1)
				n1.Put("key", "only for the shop")
				w.AwaitValue(agenttest.SettleTime, "key", "only for the shop", witness)
				if when == "beyond the fork" { // an edge's word locks nobody out, so the operator repeats the lockout
					lost, _, err := n1.KV().LostSecurity(w.Ctx)
					if !slices.ContainsFunc(lost.Records, func(r command.LostRecord) bool { return strings.Contains(r.Description, "stolen") }) {
						w.Fatalf("the lockout is not among the lost changes: %+v, %v", lost, err)
					}
					_, _, err = n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "stolen", Force: true})
					w.Must(err)
				}
				agenttest.Launch(stolen)
				w.AwaitExitAsRemoved(stolen)
			})
		})
	}
}

// The wrong clock hides the outage, so only the fork says where the histories part.
func TestSuccessor_WithAWrongClockCausesOnlyLostWritesToBeSetAside(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
		n1.Config.BootstrapExpect, n1.Config.StartAnyway, n1.Skew = 1, true, time.Hour
		w.Start(n1)
		e := w.StartEdge("shop", n1)
		n1.Put("price", "old")
		fork, succeed := backUp(n1)
		n1.Put("added", "lost")
		w.AwaitValue(agenttest.SettleTime, "added", "lost", e)
		agenttest.Stop(e)
		succeed()
		n1.Skew = 0
		w.Start(n1)
		n1.Put("price", "new")
		w.Start(e)
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
		expectSetAside(e, fmt.Sprint("put added=lost after ", fork))
	})
}

func TestSuccessor_MakesAnEdgeSetAsideWhatAnEarlierForkHasLost(t *testing.T) {
	for name, edit := range map[string]func(*snapfile.Info){
		"recorded":   func(*snapfile.Info) {},
		"unrecorded": func(i *snapfile.Info) { i.Origin.Forks, i.Origin.Outages = nil, nil },
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				e := w.StartEdge("shop")
				n1.Put("price", "old")
				fork, succeed := backUp(n1)
				n1.Put("added", "lost")
				w.AwaitValue(agenttest.SettleTime, "added", "lost", e)
				agenttest.Stop(e)
				succeed()
				w.Start(n1)
				_, succeed = backUp(n1, edit)
				succeed()
				w.Start(n1, e)
				w.AwaitEqual(agenttest.SettleTime, "", n1, e)
				expectSetAside(e, fmt.Sprint("put added=lost after ", fork))
			})
		})
	}
}
