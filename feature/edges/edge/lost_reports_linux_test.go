package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// corruptWithSpares corrupts text in a learner's state file and in the spare copy of its settings.
func (h *host) corruptWithSpares(text string) {
	files, err := os.ReadDir(h.cfg.DataDir)
	h.w.must(err)
	for _, f := range files {
		data, _ := os.ReadFile(filepath.Join(h.cfg.DataDir, f.Name())) // fails for a directory
		if strings.Contains(string(data), text) && !strings.HasPrefix(f.Name(), "raft") {
			h.corruptIn(f.Name(), text)
		}
	}
}

func TestWitness_ReportsLostWritesOrThatItCannot(t *testing.T) {
	long.Skip(t)
	const incomplete = "unknown records"
	for _, recovery := range []string{"rollback", "promotion"} {
		for name, c := range map[string]struct {
			learner, paused  bool
			spoil            func(*host)
			listed           string
			withheld, unsure bool // about the lock
		}{
			"paused edge":   {paused: true, listed: "ACL token", withheld: true},
			"edge's tokens": {spoil: func(h *host) { h.corrupt("a till") }, listed: "ACL token", withheld: true, unsure: true},
			"edge's tokens and their copy": {
				spoil: func(h *host) { h.corrupt("a till"); h.corruptIn("replica.settings", "a till") }, listed: incomplete, withheld: true, unsure: true,
			},
			"no commit":      {spoil: func(h *host) { h.tearPages("") }, listed: incomplete, unsure: true},
			"learner's lock": {learner: true, spoil: func(h *host) { h.corruptIn("state.db", "a holder") }, listed: "ACL token", withheld: true, unsure: true},
			"learner's tokens": {
				learner: true, spoil: func(h *host) { h.corruptWithSpares("a till") }, listed: incomplete, withheld: true,
			},
		} {
			t.Run(recovery+"/"+name, func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHomeForRecovery("east")
					restartWithACL(agent.ACL{Enabled: true}, n1)
					w.bootstrapAt(n1)
					var token client.Token
					var err error
					for range 150 { // more than the spare file holds
						token, _, err = n1.kv().PutToken(w.ctx, client.Token{Description: "a till" + strings.Repeat("x", 200)})
						w.must(err)
					}
					var h *host
					if c.learner {
						h = w.startLearner("shop")
					} else {
						h = w.startEdge("shop", n1)
					}
					leader := w.loseWrites(recovery, n1, func() {
						n1.lockForever("held", "a holder")
						_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
						w.must(err)
						time.Sleep(time.Minute)
						for range 3 { // a learner would replay a corrupt last commit from its log
							n1.fill("later/", 10, 1000)
							time.Sleep(time.Minute)
						}
						if c.paused {
							_, _, err = h.kv().PauseReplica(w.ctx)
							w.must(err)
						}
						stop(h)
					})
					if c.spoil != nil {
						c.spoil(h)
					}
					h.cfg.Join = []string{leader.cfg.Raft}
					launch(h)
					w.heal()
					time.Sleep(3 * time.Minute)

					if s := leader.status(); strings.Contains(fmt.Sprint(s.WithheldKeys), "held") != c.withheld || s.LocksUnknown != c.unsure {
						w.Errorf("paused locks: %v, unknown locks: %v", s.WithheldKeys, s.LocksUnknown)
					}
					lost, _, err := leader.kv().LostSecurity(w.ctx)
					if !strings.Contains(fmt.Sprint(lost.Records), c.listed) {
						w.Errorf("lost security changes: got %v, %v, want %q", lost.Records, err, c.listed)
					}
					_, err = leader.kv().AcknowledgeLostSecurity(w.ctx, lost.Index)
					w.must(err)
					for _, readOnly := range []bool{true, false} {
						_, err = leader.kv().SetSitePolicy(w.ctx, command.SitePolicy{Site: "shop", ReadOnly: readOnly, Unrestricted: !readOnly})
						w.must(err)
						time.Sleep(time.Minute)
					}
					if lost, _, err = leader.kv().LostSecurity(w.ctx); err != nil || len(lost.Records) > 0 {
						w.Errorf("after the acknowledgement: got %v, %v", lost.Records, err)
					}
				})
			})
		}
	}
}

func TestEdge_WithoutACommitReportsNoLossAfterARestartAtHome(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		e := w.startEdge("shop", n1)
		stop(e, n1)
		e.tearPages("")
		time.Sleep(time.Minute)
		w.start(n1, e)
		if lost, _, err := n1.kv().LostSecurity(w.ctx); err != nil || len(lost.Records) > 0 || n1.status().LocksUnknown {
			w.Errorf("got %v, %v, unknown locks: %v", lost.Records, err, n1.status().LocksUnknown)
		}
	})
}

func TestEdge_ReportsLostLocksOnce(t *testing.T) {
	long.Skip(t)
	for _, recovery := range []string{"rollback", "promotion"} {
		for _, state := range []string{"paused", "lost prefix", "full disk"} {
			t.Run(recovery+"/"+state, func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHomeForRecovery("east")
					n1.changePolicy("shop", command.SitePolicyChange{Prefixes: &[]string{"old/"}})
					e := w.addEdges("shop", 1)[0]
					fill, mend := func() {}, func() {}
					if state == "full disk" {
						fill, mend = onSmallDisk(e)
					}
					w.start(e)
					leader := w.loseWrites(recovery, n1, func() {
						if state == "lost prefix" {
							n1.changePolicy("shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
							n1.put("new/key", "lost")
						}
						n1.lockForever("old/held", "")
						if time.Sleep(time.Minute); state == "paused" {
							_, _, err := e.kv().PauseReplica(w.ctx)
							w.must(err)
						}
					})
					expect := func(when string, want bool) {
						time.Sleep(3 * time.Minute)
						if keys := fmt.Sprint(leader.status().WithheldKeys); strings.Contains(keys, "old/held") != want {
							w.Fatalf("paused locks after %s: %s", when, keys)
						}
					}
					fill()
					w.heal()
					expect("the recovery", true)
					_, err := leader.kv().SetLockPause(w.ctx, 0)
					w.must(err)
					w.cutOff("shop")
					expect("the end of the pause", false)
					w.heal()
					expect("a new connection", false)
					mend()
					time.Sleep(time.Minute)
					stop(e)
					launch(e)
					if expect("a restart", false); state == "paused" {
						_, _, err = e.kv().ResumeReplica(w.ctx)
						w.must(err)
						expect("resuming", false)
					}
				})
			})
		}
	}
}
