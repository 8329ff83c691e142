package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestLearner_ServesAndKeepsLostWritesUntilItCanSaveThem(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for history, writes := range map[string]int{"ahead": 0, "overtaken": 40, "compacted": 40} {
		for _, disk := range []string{"healthy", "read-only", "full"} {
			t.Run(history+"/"+disk, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					if history == "compacted" {
						w.KeepHistory(20)
					}
					n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
					n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1 // its files are small
					w.Start(n1)
					h := w.Add("east-1", "east", command.RoleLearner, n1)
					h.Config.LogStore = raftlog.Bolt
					dir := agenttest.OnDisk(h, "400m")
					peer := w.Add("east-2", "east", command.RoleLearner, n1)
					peer.Config.LogStore = raftlog.Bolt
					w.Start(h, peer)
					n1.Put("key", "kept")
					agenttest.Stop(n1)
					backup := w.TempDir()
					w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
					w.Start(n1)
					for i := range 10 {
						n1.Put("key", fmt.Sprint(i))
					}
					last := n1.Put("key", "lost")
					w.AwaitValue(agenttest.SettleTime, "key", "lost", h)

					w.CutOff("east")
					agenttest.Stop(n1)
					repair := h.BreakDisk(dir, disk)
					watched := make(chan error, 1)
					go func() { watched <- h.KV().Watch(w.Ctx, "key", client.Start{}, func(client.Event) error { return nil }) }()
					time.Sleep(time.Minute)
					n1.Config.DataDir = backup
					w.Start(n1)
					for i := range writes {
						n1.Put("new", fmt.Sprint(i))
						time.Sleep(time.Second)
					}
					w.Within(time.Minute, "history is compacted", func() bool {
						_, _, err := n1.KV().Get(w.Ctx, "key", client.AtRevision(last, time.Second))
						return history != "compacted" || errors.Is(err, command.ErrCompacted)
					})
					w.Heal()
					if repair != nil {
						time.Sleep(time.Minute)
						r, meta, err := h.KV().Get(w.Ctx, "key", client.Stale())
						if err != nil || string(r.Value) != "lost" || (meta.Staleness > 0 && meta.Staleness < 2*time.Minute) {
							w.Fatalf("a stale read returns %+v with staleness %v, and the error %v", r, meta.Staleness, err)
						}
						if got := h.Get("key", client.Consistent()); got == "lost" {
							w.Error("a consistent read returns the lost value")
						}
						w.AwaitValue(agenttest.SettleTime, "key", "kept", peer)
						agenttest.Throughout(20*time.Second, time.Second/2, func() {
							if status, _ := h.Request("GET", "/readyz", "", "", ""); status != 503 {
								w.Fatalf("beside a current peer, /readyz responds with %d: %+v", status, h.Status())
							}
						})
						w.CutOff("east")
						w.Within(time.Minute, "the learner is ready while it is cut off", func() bool {
							status, _ := h.Request("GET", "/readyz", "", "", "")
							return status == 200
						})
						w.Heal()
						repair()
					}
					w.AwaitValue(2*time.Minute, "key", "kept", h)
					saved := setAsideAt(h)
					if len(saved) != 11 || !slices.ContainsFunc(saved, func(c string) bool { return strings.HasPrefix(c, "put key=lost") }) {
						w.Errorf("the learner has set aside %q, want the 11 lost writes", saved)
					}
					w.Within(time.Minute, "the watch ends", func() bool { return len(watched) > 0 })
					if err := <-watched; !errors.Is(err, command.ErrCompacted) {
						w.Errorf("the watch has ended with %v", err)
					}
				})
			})
		}
	}
}

// The link can fail after a learner has received an entry, and before it has heard of the commit.
func TestLearner_SavesLostWritesThatItHasNotApplied(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
		n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1
		w.Start(n1)
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		h.Config.LogStore = raftlog.Bolt
		w.Start(h)
		n1.Put("key", "kept")
		agenttest.Stop(n1)
		backup := w.TempDir()
		w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
		w.Start(n1)
		n1.Put("key", "applied")
		w.AwaitValue(agenttest.SettleTime, "key", "applied", h)
		agenttest.Stop(h)
		n1.Put("key", "received")
		agenttest.Stop(n1)
		appendLogOf(h, n1)

		n1.Config.DataDir = backup
		w.Start(n1)
		agenttest.Launch(h)
		w.AwaitValue(2*time.Minute, "key", "kept", h)
		if saved := setAsideAt(h); len(saved) != 2 || !strings.HasPrefix(saved[1], "put key=received") {
			w.Errorf("the learner has set aside %q, want both lost writes", saved)
		}
	})
}

// appendLogOf adds the entries that only the leader has to the host's Raft log. Both must be stopped.
func appendLogOf(h *agenttest.Host, leader *agenttest.Host) {
	open := func(of *agenttest.Host) (*raftlog.Logs, uint64, func() error) {
		id, err := datadir.ReadIdentity(of.Config.DataDir)
		h.World.Must(err)
		dir, err := datadir.Open(of.Config.DataDir, id, hclog.NewNullLogger())
		h.World.Must(err)
		logs, err := dir.OpenLogs(raftlog.Bolt)
		h.World.Must(err)
		_, last, err := logs.Bounds()
		h.World.Must(err)
		return logs, last, func() error { return errors.Join(logs.Close(), dir.Close()) }
	}
	from, last, closeFrom := open(leader)
	to, have, closeTo := open(h)
	for i := have + 1; i <= last; i++ {
		var l raft.Log
		h.World.Must(from.Log.GetLog(i, &l))
		h.World.Must(to.Log.StoreLog(&l))
	}
	h.World.Must(errors.Join(closeFrom(), closeTo()))
}

func TestDiskRevert_LetsNoWatcherResumeAtAReusedRevision(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		dir := agenttest.OnDisk(h, "400m")
		w.Start(h)
		kept, revoked := n1.CreateToken("kept"), n1.CreateToken("revoked")
		n1.Put("key", "kept")
		agenttest.Stop(n1)
		backup := w.TempDir()
		w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
		w.Start(n1)
		for i := range 10 {
			n1.Put("key", fmt.Sprint(i))
		}
		reused := n1.Put("key", "lost")
		w.AwaitValue(agenttest.SettleTime, "key", "lost", h)

		w.CutOff("east")
		agenttest.Stop(n1)
		h.BreakDisk(dir, "read-only")
		n1.Config.DataDir = backup
		w.Start(n1)
		n1.DeleteTokens(revoked)
		for i := range 40 {
			n1.Put("new", fmt.Sprint(i))
		}
		w.Heal()
		time.Sleep(time.Minute)

		ctx, cancel := context.WithTimeout(w.Ctx, time.Minute)
		defer cancel()
		err := n1.KV().Watch(ctx, "key", client.Start{After: fmt.Sprint(reused)}, func(client.Event) error { return nil })
		if e, ok := errors.AsType[*client.Error](err); !ok || !e.Rebuilt {
			w.Errorf("a resumed watch has ended with %v", err)
		}
		began := time.Now()
		n1.Request("GET", fmt.Sprint("/v1/kv/key?wait=20s&index=", reused), "", "X-Consul-Token", w.Token)
		if time.Since(began) > 10*time.Second {
			w.Error("a blocking query has waited for a change of the lost value")
		}
		h.ExpectTokens(nil, kept)
		h.ExpectTokens(command.ErrForbidden, revoked)
	})
}
