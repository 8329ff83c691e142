package edge_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// tearPages zeroes each page of a stopped edge's replica that contains text.
func (h *host) tearPages(text string) {
	path := filepath.Join(h.cfg.DataDir, "replica.db")
	file, err := os.ReadFile(path)
	h.w.must(err)
	for page := range slices.Chunk(file, os.Getpagesize()) {
		if bytes.Contains(page, []byte(text)) {
			clear(page)
		}
	}
	h.w.must(os.WriteFile(path, file, 0o600))
}

// loseWrites is like rollBack, but can also promote another site. It returns the new leader.
func (w *world) loseWrites(recovery string, voter *host, lose func()) *host {
	if recovery == "rollback" {
		w.rollBack(voter, lose)
		return voter
	}
	east := w.startLearner("east")
	time.Sleep(time.Minute)
	w.cutOff("east")
	lose()
	time.Sleep(time.Minute)
	stop(voter)
	time.Sleep(time.Minute)
	plan, _, err := east.kv().PromoteSite(w.ctx, "east", "", false)
	w.must(err)
	_, _, err = east.kv().PromoteSite(w.ctx, "east", plan.Confirm, false)
	w.must(err)
	time.Sleep(time.Minute)
	w.voters = []*host{east}
	return east
}

// lockForever acquires key with a new session that has no TTL.
func (h *host) lockForever(key, value string) {
	session, _, err := h.kv().CreateSession(h.w.ctx, client.Session{})
	h.w.must(err)
	if status, body := h.request(http.MethodPut, "/v1/kv/"+key+"?acquire="+session, value, "X-Consul-Token", h.w.token); status != http.StatusOK {
		h.w.Fatalf("acquire %s: %d %s", key, status, body)
	}
}

func TestEdge_HandlesLostWritesDespiteAFault(t *testing.T) {
	long.Skip(t)
	for _, recovery := range []string{"rollback", "promotion"} {
		for name, c := range map[string]struct {
			corrupt, torn  string // a text in the record or the page
			full, readOnly bool
		}{
			"healthy":         {},
			"corrupt record":  {corrupt: "a bystander"},
			"corrupt lock":    {corrupt: "a holder"},
			"corrupt token":   {corrupt: "a till"},
			"torn page":       {torn: "a bystander"},
			"full disk":       {full: true},
			"read-only disk":  {readOnly: true},
			"corrupt at full": {corrupt: "a bystander", full: true},
		} {
			t.Run(recovery+"/"+name, func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHomeForRecovery("east")
					restartWithACL(agent.ACL{Enabled: true}, n1)
					w.bootstrapAt(n1)
					n1.limit("shop", "old/")
					var tokens []client.Token
					for range 150 { // more than the spare file or one update holds
						token, _, err := n1.kv().PutToken(w.ctx, client.Token{Description: strings.Repeat("x", 200)})
						w.must(err)
						tokens = append(tokens, token)
					}
					slices.SortFunc(tokens, func(a, b client.Token) int { return strings.Compare(a.AccessorID, b.AccessorID) })
					tokens[75].Description = "a till"
					_, _, err := n1.kv().PutToken(w.ctx, tokens[75])
					w.must(err)
					e := w.addEdges("shop", 1)[0]
					fill, mend := func() {}, func() {}
					if c.full || c.readOnly {
						fill, mend = onSmallDisk(e)
					}
					w.start(e)
					var last uint64
					leader := w.loseWrites(recovery, n1, func() {
						n1.changePolicy("shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
						time.Sleep(time.Minute)
						n1.fill("old/a/", 10, 1000)
						n1.put("old/b", "a bystander")
						n1.fill("old/c/", 10, 1000)
						n1.lockForever("old/held", "")
						n1.lockForever("old/other", "a holder")
						_, err := n1.kv().DeleteToken(w.ctx, tokens[0].AccessorID)
						w.must(err)
						last = n1.put("new/key", "lost")
					})
					if stop(e); c.corrupt != "" {
						e.corrupt(c.corrupt)
						if c.corrupt == "a till" {
							e.corruptIn("replica.settings", c.corrupt)
						}
					} else if c.torn != "" {
						e.tearPages(c.torn)
					}
					if c.full {
						fill()
					} else if c.readOnly {
						e.remount(syscall.MS_RDONLY)
						mend = func() { e.remount(0) }
					}
					launch(e)
					w.heal()
					time.Sleep(2 * time.Minute)

					if status, body := e.request(http.MethodGet, "/v1/kv/new/key?stale&raw", "", "X-Consul-Token", w.token); body != "lost" {
						w.Errorf("the lost prefix: got %d %s", status, body)
					}
					if home, own := leader.reports()[e.name].Problem, e.status().Degraded; !strings.Contains(home, command.EdgeKeepsLostPrefixes) || !strings.Contains(own, "--prefix new/") {
						w.Errorf("the edge reports %q, and is degraded because %q", home, own)
					}
					if s := leader.status(); !strings.Contains(fmt.Sprint(s.WithheldKeys), "old/held") || s.LocksUnknown != (c.corrupt+c.torn != "") {
						w.Errorf("paused locks: %v, unknown locks: %v", s.WithheldKeys, s.LocksUnknown)
					}
					if now := leader.put("old/after", "recovery"); now < last+command.MinJump/2 {
						w.Errorf("revision %d has not jumped past %d", now, last)
					}

					leader.changePolicy("shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
					time.Sleep(time.Minute)
					_, err = leader.kv().DeleteToken(w.ctx, tokens[1].AccessorID)
					w.must(err)
					time.Sleep(time.Minute)
					lost, _, err := leader.kv().LostSecurity(w.ctx)
					want := []command.LostRecord{{Description: "ACL token " + tokens[0].AccessorID}, {Description: "site policy shop"}}
					if c.corrupt == "a till" {
						want = slices.Insert(want, 0, command.LostRecord{Description: lossreport.UnknownRecords("an edge at site shop").Description})
					}
					if !slices.Equal(lost.Records, want) {
						w.Errorf("lost security changes: got %v, %v, want %v", lost.Records, err, want)
					}
					mend()
					w.awaitValue(time.Minute, "old/after", "recovery", e)
					if !slices.ContainsFunc(e.setAside(), func(c string) bool { return strings.HasPrefix(c, "put new/key=lost") }) {
						w.Error("the lost key is not set aside")
					}
				})
			})
		}
	}
}

func TestEdge_ReportsThatItsFullDiskHasMissedLostLocks(t *testing.T) {
	long.Skip(t)
	for _, recovery := range []string{"rollback", "promotion"} {
		t.Run(recovery, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery("east")
				e := w.addEdges("shop", 1)[0]
				fill, _ := onSmallDisk(e)
				w.start(e)
				leader := w.loseWrites(recovery, n1, func() {
					fill()
					n1.put("large", w.noise(400<<10))
					time.Sleep(time.Minute)
					e.lockForever("lock", "")
				})
				w.heal()
				w.within(2*time.Minute, "the leader knows", func() bool { return leader.status().LocksUnknown })
			})
		})
	}
}
