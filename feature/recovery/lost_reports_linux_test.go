package recovery_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// corruptWithSpares corrupts text in a learner's state file and in the spare copy of its settings.
func corruptWithSpares(h *agenttest.Host, text string) {
	files, err := os.ReadDir(h.Config.DataDir)
	h.World.Must(err)
	for _, f := range files {
		data, _ := os.ReadFile(filepath.Join(h.Config.DataDir, f.Name())) // fails for a directory
		if strings.Contains(string(data), text) && !strings.HasPrefix(f.Name(), "raft") {
			h.CorruptIn(f.Name(), text)
		}
	}
}

func TestWitness_ReportsLostWritesOrThatItCannot(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const incomplete = "unknown records"
	for _, recovery := range []string{"rollback", "promotion"} {
		for name, c := range map[string]struct {
			learner, paused  bool
			spoil            func(*agenttest.Host)
			listed           string
			withheld, unsure bool // about the lock
		}{
			"paused edge":   {paused: true, listed: "ACL token", withheld: true},
			"edge's tokens": {spoil: func(h *agenttest.Host) { h.Corrupt("a till") }, listed: "ACL token", withheld: true, unsure: true},
			"edge's tokens and their copy": {
				spoil: func(h *agenttest.Host) { h.Corrupt("a till"); h.CorruptIn("replica.settings", "a till") }, listed: incomplete, withheld: true, unsure: true,
			},
			"no commit":      {spoil: func(h *agenttest.Host) { tearPages(h, "") }, listed: incomplete, unsure: true},
			"learner's lock": {learner: true, spoil: func(h *agenttest.Host) { h.CorruptIn("state.db", "a holder") }, listed: "ACL token", withheld: true, unsure: true},
			"learner's tokens": {
				learner: true, spoil: func(h *agenttest.Host) { corruptWithSpares(h, "a till") }, listed: incomplete, withheld: true,
			},
		} {
			t.Run(recovery+"/"+name, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHomeForRecovery("east")
					agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
					w.BootstrapAt(n1)
					var token client.Token
					var err error
					for range 150 { // more than the spare file holds
						token, _, err = n1.KV().PutToken(w.Ctx, client.Token{Description: "a till" + strings.Repeat("x", 200)})
						w.Must(err)
					}
					var h *agenttest.Host
					if c.learner {
						h = w.StartLearner("shop")
					} else {
						h = w.StartEdge("shop", n1)
					}
					leader := loseWrites(w, recovery, n1, func() {
						lockForever(n1, "held", "a holder")
						_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
						w.Must(err)
						time.Sleep(time.Minute)
						for range 3 { // a learner would replay a corrupt last commit from its log
							n1.Fill("later/", 10, 1000)
							time.Sleep(time.Minute)
						}
						if c.paused {
							_, _, err = h.KV().PauseReplica(w.Ctx)
							w.Must(err)
						}
						agenttest.Stop(h)
					})
					if c.spoil != nil {
						c.spoil(h)
					}
					h.Config.Join = []string{leader.Config.Raft}
					agenttest.Launch(h)
					w.Heal()
					time.Sleep(3 * time.Minute)

					if keys, s := withheldKeys(leader), leader.Status(); strings.Contains(keys, "held") != c.withheld || s.LocksUnknown != c.unsure {
						w.Errorf("paused locks: %v, unknown locks: %v", keys, s.LocksUnknown)
					}
					lost, _, err := leader.KV().LostSecurity(w.Ctx)
					if !strings.Contains(fmt.Sprint(lost.Records), c.listed) {
						w.Errorf("lost security changes: got %v, %v, want %q", lost.Records, err, c.listed)
					}
					_, err = leader.KV().AcknowledgeLostSecurity(w.Ctx, lost.Index)
					w.Must(err)
					for _, readOnly := range []bool{true, false} {
						_, err = leader.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: "shop", ReadOnly: readOnly, Unrestricted: !readOnly})
						w.Must(err)
						time.Sleep(time.Minute)
					}
					if lost, _, err = leader.KV().LostSecurity(w.Ctx); err != nil || len(lost.Records) > 0 {
						w.Errorf("after the acknowledgement: got %v, %v", lost.Records, err)
					}
				})
			})
		}
	}
}

func TestEdge_WithoutACommitReportsNoLossAfterARestartAtHome(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		e := w.StartEdge("shop", n1)
		agenttest.Stop(e, n1)
		tearPages(e, "")
		time.Sleep(time.Minute)
		w.Start(n1, e)
		if lost, _, err := n1.KV().LostSecurity(w.Ctx); err != nil || len(lost.Records) > 0 || n1.Status().LocksUnknown {
			w.Errorf("got %v, %v, unknown locks: %v", lost.Records, err, n1.Status().LocksUnknown)
		}
	})
}

func TestEdge_ReportsLostLocksOnce(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, recovery := range []string{"rollback", "promotion"} {
		for _, state := range []string{"paused", "lost prefix", "full disk"} {
			t.Run(recovery+"/"+state, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHomeForRecovery("east")
					changePolicy(n1, "shop", command.SitePolicyChange{Prefixes: &[]string{"old/"}})
					e := w.AddEdges("shop", 1)[0]
					fill, mend := func() {}, func() {}
					if state == "full disk" {
						fill, mend = agenttest.OnSmallDisk(e)
					}
					w.Start(e)
					leader := loseWrites(w, recovery, n1, func() {
						if state == "lost prefix" {
							changePolicy(n1, "shop", command.SitePolicyChange{Prefixes: &[]string{"old/", "new/"}})
							n1.Put("new/key", "lost")
						}
						lockForever(n1, "old/held", "")
						time.Sleep(time.Minute)
						if state == "paused" {
							_, _, err := e.KV().PauseReplica(w.Ctx)
							w.Must(err)
						}
					})
					expect := func(when string, want bool) {
						time.Sleep(3 * time.Minute)
						if keys := withheldKeys(leader); strings.Contains(keys, "old/held") != want {
							w.Fatalf("paused locks after %s: %s", when, keys)
						}
					}
					fill()
					w.Heal()
					expect("the recovery", true)
					_, err := leader.KV().SetLockPause(w.Ctx, 0)
					w.Must(err)
					w.CutOff("shop")
					expect("the end of the pause", false)
					w.Heal()
					expect("a new connection", false)
					mend()
					time.Sleep(time.Minute)
					agenttest.Stop(e)
					agenttest.Launch(e)
					expect("a restart", false)
					if state == "paused" {
						_, _, err = e.KV().ResumeReplica(w.Ctx)
						w.Must(err)
						expect("resuming", false)
					}
				})
			})
		}
	}
}
