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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// corrupt changes one byte of each occurrence of text in an edge's replica, which may be open.
func (h *host) corrupt(text string) { h.corruptIn("replica.db", text) }

// corruptIn is like corrupt for any file of the data directory.
func (h *host) corruptIn(name, text string) {
	h.w.Helper()
	f, err := os.OpenFile(filepath.Join(h.cfg.DataDir, name), os.O_RDWR, 0)
	h.w.must(err)
	defer f.Close()
	data, err := os.ReadFile(f.Name())
	h.w.must(err)
	if !bytes.Contains(data, []byte(text)) {
		h.w.Fatalf("the replica of %s does not contain %q", h, text)
	}
	for i, b := range bytes.ReplaceAll(data, []byte(text), []byte("\x01"+text[1:])) {
		if b != data[i] { // a full disk has no room to fill the file's holes
			_, err = f.WriteAt([]byte{b}, int64(i))
			h.w.must(err)
		}
	}
}

// expectDamaged fails the test unless err says that stored data is corrupt.
func (w *world) expectDamaged(what string, err error) {
	w.Helper()
	if !errors.Is(err, command.ErrCorrupt) {
		w.Errorf("%s: error %v, want %v", what, err, command.ErrCorrupt)
	}
}

// expectMetric fails the test unless the host exports a metric with the value.
func (h *host) expectMetric(name, value string) {
	h.w.Helper()
	if _, all := h.request(http.MethodGet, "/metrics", "", "X-Consul-Token", h.w.token); !strings.Contains(all, "\n"+name+" "+value+"\n") {
		h.w.Errorf("%s does not export %s %s", h, name, value)
	}
}

func (h *host) isReady(query string) bool {
	status, _ := h.request(http.MethodGet, "/readyz"+query, "", "", "")
	return status == http.StatusOK
}

func TestEdge_ServesAllButACorruptKeyWhileCutOffAndRepairsItLater(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.fill("k/", 200, 1<<10)
		n1.put("a", "1")
		n1.put("b", "older")
		n1.put("c", "3")
		e := w.startEdge("shop-1")
		n1.put("b", "to be corrupted")
		w.awaitValue(settleTime, "b", "to be corrupted", e)
		w.cutOff("shop-1")
		stop(e)
		e.corrupt("to be corrupted")
		launch(e)

		w.awaitValue(settleTime, "a", "1", e)
		e.expect("c", "3")
		_, _, err := e.kv().Get(w.ctx, "b")
		w.expectDamaged("a read of the key", err)
		_, _, err = e.kv().List(w.ctx, "")
		w.expectDamaged("a list", err)
		for _, prefix := range []string{"", "b"} { // the corrupt key is the second of the listing, or its first
			ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
			_, err = e.kv().Cache(ctx, prefix, client.CacheOptions{})
			if cancel(); err == nil || !strings.Contains(err.Error(), "corrupt") {
				w.Errorf("a cache of %q does not name the corruption: %v", prefix, err)
			}
		}
		e.expectMetric("holdfast_damaged_ranges", "1")
		if s := e.status(); s.Status != "damaged" || !strings.Contains(s.Degraded, "corrupt") || !e.isReady("") || e.isReady("?strict") {
			w.Errorf("ready: %v, strictly: %v, status: %+v", e.isReady(""), e.isReady("?strict"), s)
		}

		before := wanBytes(e)
		w.heal()
		w.awaitValue(settleTime, "b", "to be corrupted", e)
		w.within(settleTime, "the edge is in sync", func() bool { return e.status().Status == "level" })
		if used := wanBytes(e) - before; used > 100<<10 {
			w.Errorf("the repair has used %d bytes", used)
		}
		w.awaitEqual(settleTime, "", n1, e)
	})
}

func TestEdge_RepairsACorruptKeyFromASiblingWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1).put("k", "to be corrupted")
		edges := w.startSite("shop-1", 2)
		w.awaitOneLink(settleTime, edges...)
		w.cutOff("shop-1")
		stop(edges...) // neither has a freshness proof afterwards
		edges[1].corrupt("to be corrupted")
		launch(edges...)
		w.awaitValue(settleTime, "k", "to be corrupted", edges...)

		w.heal()
		stop(edges[1])
		edges[1].corrupt("to be corrupted")
		w.leader().put("later", "value") // the sibling no longer knows the lineage of the edge's revision
		w.awaitValue(time.Minute, "later", "value", edges[0])
		launch(edges[1])
		w.awaitValue(settleTime, "k", "to be corrupted", edges...)
		if kept, _ := filepath.Glob(filepath.Join(edges[1].cfg.DataDir, "set-aside-*")); len(kept) > 0 {
			w.Errorf("the edge has kept %q without a rollback", kept)
		}
	})
}

func TestEdge_FailsClosedWhileAPolicyIsLost(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("secret", "v")
		var others []client.Token
		for i := range 100 { // more than the spare file holds
			others = append(others, n1.createToken("till-"+strconv.Itoa(i)))
		}
		deny, _, err := n1.kv().PutPolicy(w.ctx, client.Policy{Name: "deny", Description: "to be corrupted", Rules: `key "secret" { policy = "deny" }`})
		w.must(err)
		token, _, err := n1.kv().PutToken(w.ctx, client.Token{Policies: append(others[0].Policies, client.Link{ID: deny.ID})})
		w.must(err)
		edges := w.startSite("shop-1", 2)
		e, behind := edges[0], edges[1]
		stop(behind)
		n1.put("newer", "v")
		w.awaitValue(settleTime, "newer", "v", e)
		w.cutOff("shop-1")
		stop(e)
		e.corrupt("to be corrupted")
		w.must(os.Remove(filepath.Join(e.cfg.DataDir, "replica.settings")))
		launch(e, behind)
		w.awaitValue(settleTime, "secret", "v", e, behind)
		time.Sleep(10 * time.Second)

		read := func(h *host, t client.Token) error {
			_, _, err := h.as(t.SecretID).Get(w.ctx, "secret")
			return err
		}
		w.expectDamaged("a token with the lost policy", read(e, token))
		w.must(read(e, others[1]))
		if err := read(behind, token); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("the sibling has taken over the incomplete catalog: %v", err)
		}
		w.heal()
		w.within(settleTime, "the policy is back", func() bool {
			err := read(e, token)
			if err == nil {
				w.Fatal("the token may read the key during the repair")
			}
			return errors.Is(err, command.ErrForbidden) && e.status().Status == "level"
		})
	})
}

func TestPause_EndsIfTheEdgeHasLostItsReplica(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHomeWithACLs().put("k", "v")
		e := w.startEdge("shop-1")
		_, _, err := e.kv().PauseReplica(w.ctx)
		w.must(err)
		stop(e)
		w.must(os.Remove(filepath.Join(e.cfg.DataDir, "replica.db")))
		launch(e)
		w.awaitValue(settleTime, "k", "v", e)
		stop(e)
		w.start(e) // serves consistent reads, so the pause has not returned
	})
}

func TestEdge_ThatAsksTheLeaderIsNotReadyWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1)
		edges := w.addEdges("shop-1", 2)
		asking, local := edges[0], edges[1]
		asking.cfg.AskLeader = true
		w.start(edges...)
		w.within(settleTime, "the edge is ready", func() bool { return asking.isReady("") })
		w.cutOff("shop-1")
		w.within(time.Minute, "the edge is not ready", func() bool { return !asking.isReady("") })
		if !local.isReady("") {
			w.Error("the edge that reads locally is not ready")
		}
		w.heal()
		w.within(settleTime, "the edge is ready again", func() bool { return asking.isReady("") })
	})
}

func TestLearner_ReportsACorruptKeyWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("secret-name", "to be corrupted")
		n1.fill("k/", 20, 1<<10)
		n1.put("key", "value")
		h := w.startLearner("east")
		w.awaitConnected(h)
		w.cutOff("east")
		stop(h)
		h.corruptIn("state.db", "to be corrupted")
		launch(h)
		w.awaitStaleRead(h)
		_, _, err := h.kv().Get(w.ctx, "secret-name")
		w.expectDamaged("a read of the key", err)
		time.Sleep(time.Minute)
		_, strict := h.request(http.MethodGet, "/readyz?strict", "", "", "")
		for _, text := range []string{strict, h.status().Degraded} {
			if !strings.Contains(text, "corrupt") || !strings.Contains(text, "cut off") || strings.Contains(text, "secret-name") || !h.isReady("") {
				w.Errorf("ready: %v, because: %s", h.isReady(""), text)
			}
		}
		w.heal()
		w.awaitValue(time.Minute, "secret-name", "to be corrupted", h)
		w.within(time.Minute, "the learner is healthy", func() bool { return h.isReady("?strict") })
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
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("key", "old")
				h := w.startLearner("east")
				n1.put("key", "new")
				w.awaitValue(settleTime, "key", "new", h)
				w.cutOff("east")
				stop(h)
				path := filepath.Join(h.cfg.DataDir, "state.db")
				file, err := os.ReadFile(path)
				w.must(err)
				file = c.spoil(file)
				w.must(os.WriteFile(path, file, 0o600))
				launch(h)
				time.Sleep(time.Minute)
				if c.says == "" {
					h.expect("key", "new")
				} else if _, text := h.request(http.MethodGet, "/readyz", "", "", ""); !strings.Contains(text, c.says) {
					w.Errorf("/readyz says %s", text)
				} else if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, file) {
					w.Errorf("the file was changed: %v", err)
				}
				w.heal()
				n1.put("key", "newest")
				w.awaitValue(2*time.Minute, "key", "newest", h)
			})
		})
	}
}
