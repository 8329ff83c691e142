package recovery_test

import (
	"bytes"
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
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// tearPages zeroes each page of a stopped edge's replica that contains text.
func tearPages(h *agenttest.Host, text string) {
	path := filepath.Join(h.Config.DataDir, "replica.db")
	file, err := os.ReadFile(path)
	h.World.Must(err)
	for page := range slices.Chunk(file, os.Getpagesize()) {
		if bytes.Contains(page, []byte(text)) {
			clear(page)
		}
	}
	h.World.Must(os.WriteFile(path, file, 0o600))
}

// loseWrites is like revertDisks, but can also promote another site. It returns the new leader.
func loseWrites(w *agenttest.World, recovery string, voter *agenttest.Host, lose func()) *agenttest.Host {
	if recovery == "rollback" {
		revertDisks(w, voter, lose)
		return voter
	}
	east := w.StartLearner("east")
	time.Sleep(time.Minute)
	w.CutOff("east")
	lose()
	time.Sleep(time.Minute)
	agenttest.Stop(voter)
	time.Sleep(time.Minute)
	plan, _, err := east.KV().PromoteSite(w.Ctx, "east", "", false)
	w.Must(err)
	_, _, err = east.KV().PromoteSite(w.Ctx, "east", plan.Confirm, false)
	w.Must(err)
	time.Sleep(time.Minute)
	w.Voters = []*agenttest.Host{east}
	return east
}

// lockForever acquires key with a new session that has no TTL.
func lockForever(h *agenttest.Host, key, value string) {
	session, _, err := h.KV().CreateSession(h.World.Ctx, client.Session{})
	h.World.Must(err)
	if status, body := h.Request(http.MethodPut, "/v1/kv/"+key+"?acquire="+session, value, "X-Consul-Token", h.World.Token); status != http.StatusOK {
		h.World.Fatalf("acquire %s: %d %s", key, status, body)
	}
}

func TestEdge_HandlesLostWritesDespiteAFault(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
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
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHomeForRecovery("east")
					agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
					w.BootstrapAt(n1)
					n1.Limit("shop", "old/")
					var tokens []client.Token
					for range 150 { // more than the spare file or one update holds
						token, _, err := n1.KV().PutToken(w.Ctx, client.Token{Description: strings.Repeat("x", 200)})
						w.Must(err)
						tokens = append(tokens, token)
					}
					// In the order of the replica, so that the gap around the corrupt token hides none that the test deletes.
					slices.SortFunc(tokens, func(a, b client.Token) int { return strings.Compare(acl.Hash(a.SecretID), acl.Hash(b.SecretID)) })
					tokens[75].Description = "a till"
					_, _, err := n1.KV().PutToken(w.Ctx, tokens[75])
					w.Must(err)
					e := w.AddEdges("shop", 1)[0]
					fill, mend := func() {}, func() {}
					if c.full || c.readOnly {
						fill, mend = agenttest.OnSmallDisk(e)
					}
					w.Start(e)
					var last uint64
					leader := loseWrites(w, recovery, n1, func() {
						changePolicy(n1, "shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
						time.Sleep(time.Minute)
						n1.Fill("old/a/", 10, 1000)
						n1.Put("old/b", "a bystander")
						n1.Fill("old/c/", 10, 1000)
						lockForever(n1, "old/held", "")
						lockForever(n1, "old/other", "a holder")
						_, err := n1.KV().DeleteToken(w.Ctx, tokens[0].AccessorID)
						w.Must(err)
						last = n1.Put("new/key", "lost")
					})
					agenttest.Stop(e)
					if c.corrupt != "" {
						e.Corrupt(c.corrupt)
						if c.corrupt == "a till" {
							e.CorruptIn("replica.settings", c.corrupt)
						}
					} else if c.torn != "" {
						tearPages(e, c.torn)
					}
					if c.full {
						fill()
					} else if c.readOnly {
						e.Remount(syscall.MS_RDONLY)
						mend = func() { e.Remount(0) }
					}
					agenttest.Launch(e)
					w.Heal()
					time.Sleep(2 * time.Minute)

					if status, body := e.Request(http.MethodGet, "/v1/kv/new/key?stale&raw", "", "X-Consul-Token", w.Token); body != "lost" {
						w.Errorf("the lost prefix: got %d %s", status, body)
					}
					if home, own := leader.Reports()[e.Name].Problem, e.Status().Degraded; !strings.Contains(home, command.EdgeKeepsLostPrefixes) || !strings.Contains(own, "--prefix new/") {
						w.Errorf("the edge reports %q, and is degraded because %q", home, own)
					}
					if keys, s := withheldKeys(leader), leader.Status(); !strings.Contains(keys, "old/held") || s.LocksUnknown != (c.corrupt+c.torn != "") {
						w.Errorf("paused locks: %v, unknown locks: %v", keys, s.LocksUnknown)
					}
					if now := leader.Put("old/after", "recovery"); now < last+command.MinJump/2 {
						w.Errorf("revision %d has not jumped past %d", now, last)
					}

					changePolicy(leader, "shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
					time.Sleep(time.Minute)
					_, err = leader.KV().DeleteToken(w.Ctx, tokens[1].AccessorID)
					w.Must(err)
					time.Sleep(time.Minute)
					lost, _, err := leader.KV().LostSecurity(w.Ctx)
					want := []command.LostRecord{{Description: "ACL token " + tokens[0].AccessorID}, {Description: "site policy shop"}}
					if c.corrupt == "a till" {
						want = slices.Insert(want, 0, command.LostRecord{Description: lossreport.UnknownRecords("an edge at site shop").Description})
					}
					if !slices.Equal(lost.Records, want) {
						w.Errorf("lost security changes: got %v, %v, want %v", lost.Records, err, want)
					}
					mend()
					w.AwaitValue(time.Minute, "old/after", "recovery", e)
					if !slices.ContainsFunc(setAsideAt(e), func(c string) bool { return strings.HasPrefix(c, "put new/key=lost") }) {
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
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("east")
				e := w.AddEdges("shop", 1)[0]
				fill, _ := agenttest.OnSmallDisk(e)
				w.Start(e)
				leader := loseWrites(w, recovery, n1, func() {
					fill()
					n1.Put("large", w.Noise(400<<10))
					time.Sleep(time.Minute)
					lockForever(e, "lock", "")
				})
				w.Heal()
				w.Within(2*time.Minute, "the leader knows", func() bool { return leader.Status().LocksUnknown })
			})
		})
	}
}
