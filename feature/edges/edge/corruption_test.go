package edge_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// expectDamaged fails the test unless err says that stored data is corrupt.
func expectDamaged(w *agenttest.World, what string, err error) {
	w.Helper()
	if !errors.Is(err, command.ErrCorrupt) {
		w.Errorf("%s: error %v, want %v", what, err, command.ErrCorrupt)
	}
}

// expectMetric fails the test unless the host exports a metric with the value.
func expectMetric(h *agenttest.Host, name, value string) {
	h.World.Helper()
	if _, all := h.Request(http.MethodGet, "/metrics", "", "X-Consul-Token", h.World.Token); !strings.Contains(all, "\n"+name+" "+value+"\n") {
		h.World.Errorf("%s does not export %s %s", h, name, value)
	}
}

func isReady(h *agenttest.Host, query string) bool {
	status, _ := h.Request(http.MethodGet, "/readyz"+query, "", "", "")
	return status == http.StatusOK
}

func TestEdge_ServesAllButACorruptKeyWhileCutOffAndRepairsItLater(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Fill("k/", 200, 1<<10)
		n1.Put("a", "1")
		n1.Put("b", "older")
		n1.Put("c", "3")
		e := w.StartEdge("shop-1")
		n1.Put("b", "to be corrupted")
		w.AwaitValue(agenttest.SettleTime, "b", "to be corrupted", e)
		w.CutOff("shop-1")
		agenttest.Stop(e)
		e.Corrupt("to be corrupted")
		agenttest.Launch(e)

		w.AwaitValue(agenttest.SettleTime, "a", "1", e)
		e.Expect("c", "3")
		_, _, err := e.KV().Get(w.Ctx, "b")
		expectDamaged(w, "a read of the key", err)
		_, _, err = e.KV().List(w.Ctx, "")
		expectDamaged(w, "a list", err)
		for _, prefix := range []string{"", "b"} { // the corrupt key is the second of the listing, or its first
			ctx, cancel := context.WithTimeout(w.Ctx, 20*time.Second)
			_, err = e.KV().Cache(ctx, prefix, client.CacheOptions{})
			cancel()
			if err == nil || !strings.Contains(err.Error(), "corrupt") {
				w.Errorf("a cache of %q does not name the corruption: %v", prefix, err)
			}
		}
		expectMetric(e, "holdfast_damaged_ranges", "1")
		if s := e.Status(); s.Status != "damaged" || !strings.Contains(s.Degraded, "corrupt") || !isReady(e, "") || isReady(e, "?strict") {
			w.Errorf("ready: %v, strictly: %v, status: %+v", isReady(e, ""), isReady(e, "?strict"), s)
		}

		before := agenttest.WANBytes(e)
		w.Heal()
		w.AwaitValue(agenttest.SettleTime, "b", "to be corrupted", e)
		w.Within(agenttest.SettleTime, "the edge is in sync", func() bool { return e.Status().Status == "level" })
		if used := agenttest.WANBytes(e) - before; used > 100<<10 {
			w.Errorf("the repair has used %d bytes", used)
		}
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
	})
}

func TestEdge_RepairsACorruptKeyFromASiblingWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1).Put("k", "to be corrupted")
		edges := w.StartSite("shop-1", 2)
		w.AwaitOneLink(agenttest.SettleTime, edges...)
		w.CutOff("shop-1")
		agenttest.Stop(edges...) // neither has a freshness proof afterwards
		edges[1].Corrupt("to be corrupted")
		agenttest.Launch(edges...)
		w.AwaitValue(agenttest.SettleTime, "k", "to be corrupted", edges...)

		w.Heal()
		agenttest.Stop(edges[1])
		edges[1].Corrupt("to be corrupted")
		w.Leader().Put("later", "value") // the sibling no longer knows the lineage of the edge's revision
		w.AwaitValue(time.Minute, "later", "value", edges[0])
		agenttest.Launch(edges[1])
		w.AwaitValue(agenttest.SettleTime, "k", "to be corrupted", edges...)
		if kept, _ := filepath.Glob(filepath.Join(edges[1].Config.DataDir, "set-aside-*")); len(kept) > 0 {
			w.Errorf("the edge has kept %q without a rollback", kept)
		}
	})
}

func TestEdge_FailsClosedWhileAPolicyIsLost(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("secret", "v")
		var others []client.Token
		for i := range 100 { // more than the spare file holds
			others = append(others, n1.CreateToken("till-"+strconv.Itoa(i)))
		}
		deny, _, err := n1.KV().PutPolicy(w.Ctx, client.Policy{Name: "deny", Description: "to be corrupted", Rules: `key "secret" { policy = "deny" }`})
		w.Must(err)
		token, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: append(others[0].Policies, client.Link{ID: deny.ID})})
		w.Must(err)
		edges := w.StartSite("shop-1", 2)
		e, behind := edges[0], edges[1]
		agenttest.Stop(behind)
		n1.Put("newer", "v")
		w.AwaitValue(agenttest.SettleTime, "newer", "v", e)
		w.CutOff("shop-1")
		agenttest.Stop(e)
		e.Corrupt("to be corrupted")
		w.Must(os.Remove(filepath.Join(e.Config.DataDir, "replica.settings")))
		agenttest.Launch(e, behind)
		w.AwaitValue(agenttest.SettleTime, "secret", "v", e, behind)
		time.Sleep(10 * time.Second)

		read := func(h *agenttest.Host, t client.Token) error {
			_, _, err := h.As(t.SecretID).Get(w.Ctx, "secret")
			return err
		}
		expectDamaged(w, "a token with the lost policy", read(e, token))
		w.Must(read(e, others[1]))
		if err := read(behind, token); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("the sibling has taken over the incomplete catalog: %v", err)
		}
		w.Heal()
		w.Within(agenttest.SettleTime, "the policy is back", func() bool {
			err := read(e, token)
			if err == nil {
				w.Fatal("the token may read the key during the repair")
			}
			return errors.Is(err, command.ErrForbidden) && e.Status().Status == "level"
		})
	})
}

func TestPause_EndsIfTheEdgeHasLostItsReplica(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHomeWithACLs().Put("k", "v")
		e := w.StartEdge("shop-1")
		_, _, err := e.KV().PauseReplica(w.Ctx)
		w.Must(err)
		agenttest.Stop(e)
		w.Must(os.Remove(filepath.Join(e.Config.DataDir, "replica.db")))
		agenttest.Launch(e)
		w.AwaitValue(agenttest.SettleTime, "k", "v", e)
		agenttest.Stop(e)
		w.Start(e) // serves consistent reads, so the pause has not returned
	})
}

func TestEdge_ThatAsksTheLeaderIsNotReadyWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1)
		edges := w.AddEdges("shop-1", 2)
		asking, local := edges[0], edges[1]
		asking.Config.AskLeader = true
		w.Start(edges...)
		w.Within(agenttest.SettleTime, "the edge is ready", func() bool { return isReady(asking, "") })
		w.CutOff("shop-1")
		w.Within(time.Minute, "the edge is not ready", func() bool { return !isReady(asking, "") })
		if !isReady(local, "") {
			w.Error("the edge that reads locally is not ready")
		}
		w.Heal()
		w.Within(agenttest.SettleTime, "the edge is ready again", func() bool { return isReady(asking, "") })
	})
}

func TestLearner_ReportsACorruptKeyWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("secret-name", "to be corrupted")
		n1.Fill("k/", 20, 1<<10)
		n1.Put("key", "value")
		h := w.StartLearner("east")
		w.AwaitConnected(h)
		w.CutOff("east")
		agenttest.Stop(h)
		h.CorruptIn("state.db", "to be corrupted")
		agenttest.Launch(h)
		w.AwaitStaleRead(h)
		_, _, err := h.KV().Get(w.Ctx, "secret-name")
		expectDamaged(w, "a read of the key", err)
		time.Sleep(time.Minute)
		_, strict := h.Request(http.MethodGet, "/readyz?strict", "", "", "")
		for _, text := range []string{strict, h.Status().Degraded} {
			if !strings.Contains(text, "corrupt") || !strings.Contains(text, "cut off") || strings.Contains(text, "secret-name") || !isReady(h, "") {
				w.Errorf("ready: %v, because: %s", isReady(h, ""), text)
			}
		}
		w.Heal()
		w.AwaitValue(time.Minute, "secret-name", "to be corrupted", h)
		w.Within(time.Minute, "the learner is healthy", func() bool { return isReady(h, "?strict") })
	})
}

func TestLearner_KeepsAnUnreadableStateFileAndRecoversWithTheLink(t *testing.T) {
	long.Skip(t)
	size := os.Getpagesize()
	for name, c := range map[string]struct {
		spoil func([]byte) []byte
		says  string // empty if the learner serves its keys
	}{
		"header 0":     {func(b []byte) []byte { clear(b[:size]); return b }, ""},
		"header 1":     {func(b []byte) []byte { clear(b[size:][:size]); return b }, ""},
		"both headers": {func(b []byte) []byte { clear(b[:2*size]); return b }, ""},
		"all pages":    {func(b []byte) []byte { clear(b); return b }, "no valid header"},
		"truncated":    {func(b []byte) []byte { return b[:2*size] }, "is truncated"},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("key", "old")
				h := w.StartLearner("east")
				n1.Put("key", "new")
				w.AwaitValue(agenttest.SettleTime, "key", "new", h)
				w.CutOff("east")
				agenttest.Stop(h)
				path := filepath.Join(h.Config.DataDir, "state.db")
				file, err := os.ReadFile(path)
				w.Must(err)
				file = c.spoil(file)
				w.Must(os.WriteFile(path, file, 0o600))
				agenttest.Launch(h)
				time.Sleep(time.Minute)
				if c.says == "" {
					h.Expect("key", "new")
				} else if _, text := h.Request(http.MethodGet, "/readyz", "", "", ""); !strings.Contains(text, c.says) {
					w.Errorf("/readyz says %s", text)
				} else if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, file) {
					w.Errorf("the file was changed: %v", err)
				}
				w.Heal()
				n1.Put("key", "newest")
				w.AwaitValue(2*time.Minute, "key", "newest", h)
			})
		})
	}
}
