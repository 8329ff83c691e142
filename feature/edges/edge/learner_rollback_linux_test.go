package edge_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestLearner_ServesAndKeepsLostWritesUntilItCanSaveThem(t *testing.T) {
	long.Skip(t)
	for history, writes := range map[string]int{"ahead": 0, "overtaken": 40, "compacted": 40} {
		for _, disk := range []string{"healthy", "read-only", "full"} {
			t.Run(history+"/"+disk, func(t *testing.T) {
				simulate(t, func(w *world) {
					if history == "compacted" {
						w.keepHistory(20)
					}
					n1 := w.add("n1", home, command.RoleVoter)
					n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1 // its files are small
					w.start(n1)
					h := w.add("east-1", "east", command.RoleLearner, n1)
					h.cfg.LogStore = raftlog.Bolt
					dir := onDisk(h, "400m")
					peer := w.add("east-2", "east", command.RoleLearner, n1)
					peer.cfg.LogStore = raftlog.Bolt
					w.start(h, peer)
					n1.put("key", "kept")
					stop(n1)
					backup := w.TempDir()
					w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
					w.start(n1)
					for i := range 10 {
						n1.put("key", fmt.Sprint(i))
					}
					last := n1.put("key", "lost")
					w.awaitValue(settleTime, "key", "lost", h)

					w.cutOff("east")
					stop(n1)
					repair := h.breakDisk(dir, disk)
					watched := make(chan error, 1)
					go func() { watched <- h.kv().Watch(w.ctx, "key", client.Start{}, func(client.Event) error { return nil }) }()
					time.Sleep(time.Minute)
					n1.cfg.DataDir = backup
					w.start(n1)
					for i := range writes {
						n1.put("new", fmt.Sprint(i))
						time.Sleep(time.Second)
					}
					w.within(time.Minute, "history is compacted", func() bool {
						_, _, err := n1.kv().Get(w.ctx, "key", client.AtRevision(last, time.Second))
						return history != "compacted" || errors.Is(err, command.ErrCompacted)
					})
					w.heal()
					if repair != nil {
						time.Sleep(time.Minute)
						r, meta, err := h.kv().Get(w.ctx, "key", client.Stale())
						if err != nil || string(r.Value) != "lost" || meta.Staleness > 0 && meta.Staleness < 2*time.Minute {
							w.Fatalf("a stale read returns %+v with staleness %v, and the error %v", r, meta.Staleness, err)
						}
						if got := h.get("key", client.Consistent()); got == "lost" {
							w.Error("a consistent read returns the lost value")
						}
						w.awaitValue(settleTime, "key", "kept", peer)
						throughout(20*time.Second, time.Second/2, func() {
							if status, _ := h.request("GET", "/readyz", "", "", ""); status != 503 {
								w.Fatalf("beside a current peer, /readyz responds with %d: %+v", status, h.status())
							}
						})
						w.cutOff("east")
						w.within(time.Minute, "the learner is ready while it is cut off", func() bool {
							status, _ := h.request("GET", "/readyz", "", "", "")
							return status == 200
						})
						w.heal()
						repair()
					}
					w.awaitValue(2*time.Minute, "key", "kept", h)
					saved := h.setAside()
					if len(saved) != 11 || !slices.ContainsFunc(saved, func(c string) bool { return strings.HasPrefix(c, "put key=lost") }) {
						w.Errorf("the learner has set aside %q, want the 11 lost writes", saved)
					}
					w.within(time.Minute, "the watch ends", func() bool { return len(watched) > 0 })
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
	simulate(t, func(w *world) {
		n1 := w.add("n1", home, command.RoleVoter)
		n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1
		w.start(n1)
		h := w.add("east-1", "east", command.RoleLearner, n1)
		h.cfg.LogStore = raftlog.Bolt
		w.start(h)
		n1.put("key", "kept")
		stop(n1)
		backup := w.TempDir()
		w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
		w.start(n1)
		n1.put("key", "applied")
		w.awaitValue(settleTime, "key", "applied", h)
		stop(h)
		n1.put("key", "received")
		stop(n1)
		h.appendLogOf(n1)

		n1.cfg.DataDir = backup
		w.start(n1)
		launch(h)
		w.awaitValue(2*time.Minute, "key", "kept", h)
		if saved := h.setAside(); len(saved) != 2 || !strings.HasPrefix(saved[1], "put key=received") {
			w.Errorf("the learner has set aside %q, want both lost writes", saved)
		}
	})
}

// appendLogOf adds the entries that only the leader has to the host's Raft log. Both must be stopped.
func (h *host) appendLogOf(leader *host) {
	open := func(of *host) (*raftlog.Logs, uint64, func() error) {
		id, err := datadir.ReadIdentity(of.cfg.DataDir)
		h.w.must(err)
		dir, err := datadir.Open(of.cfg.DataDir, id, hclog.NewNullLogger())
		h.w.must(err)
		logs, err := dir.OpenLogs(raftlog.Bolt)
		h.w.must(err)
		_, last, err := logs.Bounds()
		h.w.must(err)
		return logs, last, func() error { return errors.Join(logs.Close(), dir.Close()) }
	}
	from, last, closeFrom := open(leader)
	to, have, closeTo := open(h)
	for i := have + 1; i <= last; i++ {
		var l raft.Log
		h.w.must(from.Log.GetLog(i, &l))
		h.w.must(to.Log.StoreLog(&l))
	}
	h.w.must(errors.Join(closeFrom(), closeTo()))
}

// breakDisk makes the host's file system at dir "read-only" or "full", and returns a function that repairs
// it. It returns nil for any other state.
func (h *host) breakDisk(dir, state string) (repair func()) {
	switch state {
	case "read-only":
		stop(h)
		h.remount(syscall.MS_RDONLY)
		launch(h)
		h.w.awaitStaleRead(h)
		return func() { h.remount(0) }
	case "full":
		f, err := os.Create(filepath.Join(dir, "filler"))
		h.w.must(err)
		defer f.Close()
		var fs syscall.Statfs_t
		h.w.must(syscall.Statfs(dir, &fs))
		h.w.must(syscall.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*int64(fs.Bsize)))
		return func() { h.w.must(os.Remove(f.Name())) }
	}
	return nil
}

func TestRollback_LetsNoFollowerResumeAtAReusedRevision(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		h := w.add("east-1", "east", command.RoleLearner, n1)
		dir := onDisk(h, "400m")
		w.start(h)
		kept, revoked := n1.createToken("kept"), n1.createToken("revoked")
		n1.put("key", "kept")
		stop(n1)
		backup := w.TempDir()
		w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
		w.start(n1)
		for i := range 10 {
			n1.put("key", fmt.Sprint(i))
		}
		reused := n1.put("key", "lost")
		w.awaitValue(settleTime, "key", "lost", h)

		w.cutOff("east")
		stop(n1)
		h.breakDisk(dir, "read-only")
		n1.cfg.DataDir = backup
		w.start(n1)
		n1.deleteTokens(revoked)
		for i := range 40 {
			n1.put("new", fmt.Sprint(i))
		}
		w.heal()
		time.Sleep(time.Minute)

		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		defer cancel()
		err := n1.kv().Watch(ctx, "key", client.Start{After: fmt.Sprint(reused)}, func(client.Event) error { return nil })
		if e, ok := errors.AsType[*client.Error](err); !ok || !e.Rebuilt {
			w.Errorf("a resumed watch has ended with %v", err)
		}
		began := time.Now()
		if n1.request("GET", fmt.Sprint("/v1/kv/key?wait=20s&index=", reused), "", "X-Consul-Token", w.token); time.Since(began) > 10*time.Second {
			w.Error("a blocking query has waited for a change of the lost value")
		}
		h.expectTokens(nil, kept)
		h.expectTokens(command.ErrForbidden, revoked)
	})
}
