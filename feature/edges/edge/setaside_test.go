package edge_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// setAside describes the changes in the host's set-aside files.
func (h *host) setAside() (changes []string) {
	files, _ := filepath.Glob(filepath.Join(h.cfg.DataDir, "set-aside-*.jsonl"))
	for _, file := range files {
		b, err := os.ReadFile(file)
		h.w.must(err)
		for line := range strings.Lines(string(b)) {
			var c struct {
				Op, Key string
				Value   []byte
				After   uint64
				Locked  bool `json:"maybe_ephemeral"`
			}
			h.w.must(json.Unmarshal([]byte(line), &c))
			if c.Locked {
				c.Op = "lock"
			}
			changes = append(changes, fmt.Sprintf("%s %s=%s after %d", c.Op, c.Key, c.Value, c.After))
		}
	}
	return changes
}

func TestRollback_MakesAnEdgeSetItsNewerChangesAside(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		writes                int
		rolledBack, compacted bool
		// overwritten is set if the cluster changes every key, so that none contradicts the edge's.
		overwritten bool
		// corrupt is set if the edge has a corrupt key, and withdrawn if the cluster no longer offers it the keys.
		corrupt, withdrawn bool
		// relayed is set if the edge gets the new history from a sibling that has restarted without a link.
		relayed bool
	}{
		"ahead":         {writes: 1, rolledBack: true},
		"overtaken":     {writes: 20, rolledBack: true},
		"compacted":     {writes: 40, rolledBack: true, compacted: true},
		"overwritten":   {writes: 40, rolledBack: true, compacted: true, overwritten: true},
		"relayed":       {writes: 40, rolledBack: true, compacted: true, overwritten: true, relayed: true},
		"corrupt":       {writes: 20, rolledBack: true, corrupt: true},
		"withdrawn":     {writes: 20, rolledBack: true, withdrawn: true},
		"merely behind": {writes: 40, compacted: true, overwritten: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				if c.compacted {
					w.keepHistory(10)
				}
				n1 := w.add("n1", home, command.RoleVoter)
				n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1 // its files are small
				w.start(n1)
				e := w.startEdge("shop", n1)
				var relay *host
				if c.relayed {
					relay = w.startEdge("shop", n1)
				}
				n1.put("new", "superseded")
				n1.put("deleted", "kept")
				n1.put("bystander", "to be corrupted")
				common := n1.put("key", "kept")
				stop(n1)
				backup := w.TempDir()
				w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
				w.start(n1)
				n1.put("key", "lost")
				_, _, err := n1.kv().Delete(w.ctx, "deleted")
				w.must(err)
				session, _, err := n1.kv().CreateSession(w.ctx, client.Session{})
				w.must(err)
				n1.request("PUT", "/v1/kv/member?acquire="+session, "", "", "")
				last := n1.put("added", "lost")
				w.awaitValue(settleTime, "added", "lost", e)

				w.cutOff("shop")
				stop(n1)
				time.Sleep(time.Minute)
				var want []string
				if c.rolledBack {
					n1.cfg.DataDir = backup
					for _, change := range []string{"put added=lost", "delete deleted=", "put key=lost", "lock member="} {
						want = append(want, fmt.Sprint(change, " after ", common))
					}
				}
				w.start(n1)
				for i := range c.writes {
					n1.put("new", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				if c.overwritten {
					n1.put("key", "new")
					n1.put("deleted", "new")
				}
				w.within(time.Minute, "history is compacted", func() bool {
					_, _, err := n1.kv().Get(w.ctx, "key", client.AtRevision(last, time.Second))
					return !c.compacted || errors.Is(err, command.ErrCompacted)
				})
				if c.corrupt {
					stop(e)
					e.corrupt("to be corrupted")
					launch(e)
				}
				held := ""
				if c.withdrawn {
					held = "new"
					n1.limit("shop", held)
				}
				if c.relayed {
					stop(e)
					w.heal()
					w.awaitEqual(settleTime, held, n1, relay)
					stop(relay)
					w.cutOff("shop")
					launch(relay, e)
					w.awaitEqual(settleTime, held, n1, e)
				}
				w.heal()
				w.awaitEqual(settleTime, held, n1, e)
				if got := e.setAside(); !slices.Equal(got, want) {
					w.Errorf("the edge has set aside %q, want %q", got, want)
				}
				w.within(time.Minute, "the home site knows whether there is a file", func() bool {
					return strings.Contains(n1.reports()[e.name].Problem, "set-aside-") == c.rolledBack
				})
				n1.request("DELETE", "/v1/edges/"+e.name, "", "", "")
				if w.within(time.Minute, "the removed edge exits", e.hasExited); len(e.setAside()) > 0 {
					w.Error("a removed edge has kept its set-aside file")
				}
			})
		})
	}
}

func TestRollback_KeepsWhatOnlyACorruptReplicaHas(t *testing.T) {
	long.Skip(t)
	intact := func(*host, string) {}
	record := func(h *host, file string) { h.corruptIn(file, "to be corrupted") }
	headers := func(h *host, file string) {
		path := filepath.Join(h.cfg.DataDir, file)
		b, err := os.ReadFile(path)
		h.w.must(err)
		clear(b[:2*os.Getpagesize()])
		h.w.must(os.WriteFile(path, b, 0o600))
	}
	for name, c := range map[string]struct {
		edge, noRollback, compacted bool
		writes                      int
		corrupt                     func(h *host, file string)
		removed                     string // the name of a file that is lost
		// saved is set if a file of changes is expected, and kept if the old replica is.
		saved, kept bool
	}{
		"intact learner, ahead":         {corrupt: intact, saved: true},
		"intact learner, overtaken":     {corrupt: intact, writes: 20, saved: true},
		"intact learner, compacted":     {corrupt: intact, writes: 40, compacted: true, saved: true},
		"learner's record, ahead":       {corrupt: record, saved: true, kept: true},
		"learner's record, overtaken":   {corrupt: record, writes: 20, saved: true, kept: true},
		"learner's record, no rollback": {corrupt: record, noRollback: true},
		"learner's log":                 {corrupt: intact, removed: raftlog.BoltFile, writes: 20, saved: true},
		"learner's log, no rollback":    {corrupt: intact, removed: raftlog.BoltFile, noRollback: true},
		"learner's log and record":      {corrupt: record, removed: raftlog.BoltFile, saved: true, kept: true},
		"learner's log and headers":     {corrupt: headers, removed: raftlog.BoltFile, saved: true},
		"learner's sums and headers":    {corrupt: headers, removed: "state.db.sums", kept: true},
		"edge's record":                 {edge: true, corrupt: record, saved: true, kept: true},
		"edge's record, no rollback":    {edge: true, corrupt: record, noRollback: true, writes: 3},
		"edge's record, compacted":      {edge: true, corrupt: record, compacted: true, writes: 60, saved: true, kept: true},
		"edge's record, long outage":    {edge: true, corrupt: record, compacted: true, writes: 60, noRollback: true},
		"edge's headers":                {edge: true, corrupt: headers, removed: "replica.spare", kept: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				if c.compacted {
					w.keepHistory(10)
				}
				n1 := w.add("n1", home, command.RoleVoter)
				n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1
				w.start(n1)
				var h *host
				file := "state.db"
				if c.edge {
					h, file = w.startEdge("shop", n1), "replica.db"
				} else {
					h = w.add("shop1", "shop", command.RoleLearner, n1)
					h.cfg.LogStore = raftlog.Bolt
					w.start(h)
				}
				common := n1.put("shared", "kept")
				stop(n1)
				backup := w.TempDir()
				w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
				w.start(n1)
				n1.put("bystander", "to be corrupted")
				n1.fill("bystander/", 20, 1000) // a corrupt last page would make a learner rebuild its state from the log
				n1.put("key", "the only copy")
				w.awaitValue(settleTime, "key", "the only copy", h)
				stop(h, n1)
				if time.Sleep(time.Minute); !c.noRollback {
					n1.cfg.DataDir = backup
				}
				w.start(n1)
				for i := range c.writes {
					n1.put("new", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				if c.corrupt(h, file); c.removed != "" {
					w.must(os.Remove(filepath.Join(h.cfg.DataDir, c.removed)))
				}
				launch(h)
				w.awaitEqual(2*time.Minute, "", n1, h)
				time.Sleep(time.Minute)

				got := slices.DeleteFunc(h.setAside(), func(c string) bool { return strings.Contains(c, "bystander") })
				if c.saved && !slices.Equal(got, []string{fmt.Sprint("put key=the only copy after ", common)}) {
					w.Errorf("the node has set aside %q after revision %d", got, common)
				}
				files, _ := filepath.Glob(filepath.Join(h.cfg.DataDir, "set-aside-*.jsonl"))
				for _, path := range files {
					if b, err := os.ReadFile(path); bytes.Contains(b, []byte(`"incomplete":true`)) != c.kept {
						w.Errorf("%s does not say whether it is incomplete: %v", path, err)
					}
				}
				kept, _ := filepath.Glob(filepath.Join(h.cfg.DataDir, "set-aside-*.db"))
				if len(kept) > 1 || len(kept) == 1 != c.kept {
					w.Errorf("the node has kept %q", kept)
				}
				for _, path := range kept {
					if b, err := os.ReadFile(path); !bytes.Contains(b, []byte("the only copy")) {
						w.Errorf("%s lacks the lost value: %v", path, err)
					}
				}
				_, members := n1.request("GET", "/v1/sites", "", "", "")
				if strings.Contains(members+n1.reports()[h.name].Problem, "set-aside-") == c.noRollback {
					w.Error("the home site does not know whether there is a file")
				}
				if c.edge {
					n1.collect(h)
				}
			})
		})
	}
}

// collect checks that a member can fetch and delete an edge's set-aside files, and no others.
func (h *host) collect(e *host) {
	w := h.w
	ask := func(req command.SetAsideRequest) command.SetAsideFiles {
		result, _, err := h.kv().EdgeSetAside(w.ctx, e.name, req)
		w.must(err)
		return result
	}
	for _, remove := range []bool{false, true} {
		if _, _, err := h.kv().EdgeSetAside(w.ctx, e.name, command.SetAsideRequest{File: "replica.db", Delete: remove}); !errors.Is(err, command.ErrKeyNotFound) {
			w.Errorf("a request for the replica returns %v", err)
		}
	}
	for _, file := range ask(command.SetAsideRequest{}).Files {
		var got []byte
		for uint64(len(got)) < file.Size {
			got = append(got, ask(command.SetAsideRequest{File: file.Name, Offset: uint64(len(got))}).Data...)
		}
		if want, err := os.ReadFile(filepath.Join(e.cfg.DataDir, file.Name)); !bytes.Equal(got, want) {
			w.Errorf("the copy of %s differs: %v", file.Name, err)
		}
		ask(command.SetAsideRequest{File: file.Name, Delete: true})
	}
	w.within(time.Minute, "the edge has no files left", func() bool { return h.reports()[e.name].Problem == "" })
}

func TestRollback_DegradesAnEdgeUntilItHasSynchronized(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.add("n1", home, command.RoleVoter)
		n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1
		w.start(n1)
		e := w.startEdge("shop", n1)
		stop(n1)
		backup := w.TempDir()
		w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
		w.start(n1)
		n1.put("key", "lost")
		w.awaitValue(settleTime, "key", "lost", e)
		stop(e, n1)
		time.Sleep(time.Minute)
		n1.cfg.DataDir = backup
		w.start(n1)
		for i := range 100 {
			n1.put(fmt.Sprint("new/", i), w.noise(6000))
		}
		w.throttle("shop", 20_000)
		launch(e)
		w.within(time.Minute, "the edge reports the rollback", func() bool {
			const lost = "changes that the cluster lost"
			return strings.Contains(n1.reports()[e.name].Problem, lost) && strings.Contains(e.status().Degraded, lost)
		})
		w.within(10*time.Minute, "the edge has synchronized", func() bool { return e.status().Degraded == "" })
		w.awaitEqual(settleTime, "", n1, e)
	})
}

func TestRollback_MarksAnEdgesFileIfALostDeleteWasCompacted(t *testing.T) {
	for deleted, want := range map[string]bool{"held/old": true, "other": false} {
		simulate(t, func(w *world) {
			w.keepHistory(10)
			n1 := w.add("n1", home, command.RoleVoter)
			n1.cfg.LogStore, n1.cfg.BootstrapExpect = raftlog.Bolt, 1 // its files are small
			w.start(n1)
			n1.limit("shop", "held/")
			e := w.startEdge("shop", n1)
			n1.put(deleted, "kept")
			stop(n1)
			backup := w.TempDir()
			w.must(os.CopyFS(backup, os.DirFS(n1.cfg.DataDir)))
			w.start(n1)
			_, _, err := n1.kv().Delete(w.ctx, deleted)
			w.must(err)
			after := n1.put("held/new", "lost")
			w.within(time.Minute, "the edge has compacted the delete", func() bool {
				n1.put("held/new", time.Now().String())
				_, _, err := e.kv().Get(w.ctx, "held/new", client.AtRevision(after, time.Second))
				return errors.Is(err, command.ErrCompacted)
			})

			stop(n1)
			n1.cfg.DataDir = backup
			w.start(n1)
			w.awaitEqual(settleTime, "held/", n1, e)
			files, _ := filepath.Glob(filepath.Join(e.cfg.DataDir, "set-aside-*.jsonl"))
			if len(files) != 1 {
				w.Fatalf("the edge has the files %q", files)
			}
			text, err := os.ReadFile(files[0])
			if w.must(err); bytes.Contains(text, []byte(`"incomplete":true,"compacted":`)) != want {
				w.Errorf("after a delete of %s, the file is %s", deleted, text)
			}
		})
	}
}
