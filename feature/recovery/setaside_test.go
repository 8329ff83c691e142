package recovery_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// setAsideAt describes the changes in the host's set-aside files.
func setAsideAt(h *agenttest.Host) (changes []string) {
	files, _ := filepath.Glob(filepath.Join(h.Config.DataDir, "set-aside-*.jsonl"))
	for _, file := range files {
		b, err := os.ReadFile(file)
		h.World.Must(err)
		for line := range strings.Lines(string(b)) {
			var c struct {
				Op, Key string
				Value   []byte
				After   uint64
				Locked  bool `json:"maybe_ephemeral"`
			}
			h.World.Must(json.Unmarshal([]byte(line), &c))
			if c.Locked {
				c.Op = "lock"
			}
			changes = append(changes, fmt.Sprintf("%s %s=%s after %d", c.Op, c.Key, c.Value, c.After))
		}
	}
	return changes
}

func TestDiskRevert_MakesAnEdgeSetItsNewerChangesAside(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		writes              int
		reverted, compacted bool
		// overwritten is set if the cluster changes every key, so that none contradicts the edge's.
		overwritten bool
		// corrupt is set if the edge has a corrupt key, and withdrawn if the cluster no longer offers it the keys.
		corrupt, withdrawn bool
		// relayed is set if the edge gets the new history from a sibling that has restarted without a link.
		relayed bool
	}{
		"ahead":         {writes: 1, reverted: true},
		"overtaken":     {writes: 20, reverted: true},
		"compacted":     {writes: 40, reverted: true, compacted: true},
		"overwritten":   {writes: 40, reverted: true, compacted: true, overwritten: true},
		"relayed":       {writes: 40, reverted: true, compacted: true, overwritten: true, relayed: true},
		"corrupt":       {writes: 20, reverted: true, corrupt: true},
		"withdrawn":     {writes: 20, reverted: true, withdrawn: true},
		"merely behind": {writes: 40, compacted: true, overwritten: true},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if c.compacted {
					w.KeepHistory(10)
				}
				n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
				n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1 // its files are small
				w.Start(n1)
				e := w.StartEdge("shop", n1)
				var relay *agenttest.Host
				if c.relayed {
					relay = w.StartEdge("shop", n1)
				}
				n1.Put("new", "superseded")
				n1.Put("deleted", "kept")
				n1.Put("bystander", "to be corrupted")
				common := n1.Put("key", "kept")
				agenttest.Stop(n1)
				backup := w.TempDir()
				w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
				w.Start(n1)
				n1.Put("key", "lost")
				_, _, err := n1.KV().Delete(w.Ctx, "deleted")
				w.Must(err)
				session, _, err := n1.KV().CreateSession(w.Ctx, client.Session{})
				w.Must(err)
				n1.Request("PUT", "/v1/kv/member?acquire="+session, "", "", "")
				last := n1.Put("added", "lost")
				w.AwaitValue(agenttest.SettleTime, "added", "lost", e)

				w.CutOff("shop")
				agenttest.Stop(n1)
				time.Sleep(time.Minute)
				var want []string
				if c.reverted {
					n1.Config.DataDir = backup
					for _, change := range []string{"put added=lost", "delete deleted=", "put key=lost", "lock member="} {
						want = append(want, fmt.Sprint(change, " after ", common))
					}
				}
				w.Start(n1)
				for i := range c.writes {
					n1.Put("new", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				if c.overwritten {
					n1.Put("key", "new")
					n1.Put("deleted", "new")
				}
				w.Within(time.Minute, "history is compacted", func() bool {
					_, _, err := n1.KV().Get(w.Ctx, "key", client.AtRevision(last, time.Second))
					return !c.compacted || errors.Is(err, command.ErrCompacted)
				})
				if c.corrupt {
					agenttest.Stop(e)
					e.Corrupt("to be corrupted")
					agenttest.Launch(e)
				}
				held := ""
				if c.withdrawn {
					held = "new"
					n1.Limit("shop", held)
				}
				if c.relayed {
					agenttest.Stop(e)
					w.Heal()
					w.AwaitEqual(agenttest.SettleTime, held, n1, relay)
					agenttest.Stop(relay)
					w.CutOff("shop")
					agenttest.Launch(relay, e)
					w.AwaitEqual(agenttest.SettleTime, held, n1, e)
				}
				w.Heal()
				w.AwaitEqual(agenttest.SettleTime, held, n1, e)
				if got := setAsideAt(e); !slices.Equal(got, want) {
					w.Errorf("the edge has set aside %q, want %q", got, want)
				}
				w.Within(time.Minute, "the home site knows whether there is a file", func() bool {
					return strings.Contains(n1.Reports()[e.Name].Problem, "set-aside-") == c.reverted
				})
				n1.Request("DELETE", "/v1/edges/"+e.Name, "", "", "")
				w.Within(time.Minute, "the removed edge exits", e.HasExited)
				if len(setAsideAt(e)) > 0 {
					w.Error("a removed edge has kept its set-aside file")
				}
			})
		})
	}
}

func TestDiskRevert_KeepsWhatOnlyACorruptReplicaHas(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	intact := func(*agenttest.Host, string) {}
	record := func(h *agenttest.Host, file string) { h.CorruptIn(file, "to be corrupted") }
	headers := func(h *agenttest.Host, file string) {
		path := filepath.Join(h.Config.DataDir, file)
		b, err := os.ReadFile(path)
		h.World.Must(err)
		clear(b[:2*os.Getpagesize()])
		h.World.Must(os.WriteFile(path, b, 0o600))
	}
	for name, c := range map[string]struct {
		edge, noRevert, compacted bool
		writes                    int
		corrupt                   func(h *agenttest.Host, file string)
		removed                   string // the name of a file that is lost
		// saved is set if a file of changes is expected, and kept if the old replica is.
		saved, kept bool
	}{
		"intact learner, ahead":       {corrupt: intact, saved: true},
		"intact learner, overtaken":   {corrupt: intact, writes: 20, saved: true},
		"intact learner, compacted":   {corrupt: intact, writes: 40, compacted: true, saved: true},
		"learner's record, ahead":     {corrupt: record, saved: true, kept: true},
		"learner's record, overtaken": {corrupt: record, writes: 20, saved: true, kept: true},
		"learner's record, no revert": {corrupt: record, noRevert: true},
		"learner's log":               {corrupt: intact, removed: raftlog.BoltFile, writes: 20, saved: true},
		"learner's log, no revert":    {corrupt: intact, removed: raftlog.BoltFile, noRevert: true},
		"learner's log and record":    {corrupt: record, removed: raftlog.BoltFile, saved: true, kept: true},
		"learner's log and headers":   {corrupt: headers, removed: raftlog.BoltFile, saved: true},
		"learner's sums and headers":  {corrupt: headers, removed: "state.db.sums", kept: true},
		"edge's record":               {edge: true, corrupt: record, saved: true, kept: true},
		"edge's record, no revert":    {edge: true, corrupt: record, noRevert: true, writes: 3},
		"edge's record, compacted":    {edge: true, corrupt: record, compacted: true, writes: 60, saved: true, kept: true},
		"edge's record, long outage":  {edge: true, corrupt: record, compacted: true, writes: 60, noRevert: true},
		"edge's headers":              {edge: true, corrupt: headers, removed: "replica.spare", kept: true},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if c.compacted {
					w.KeepHistory(10)
				}
				n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
				n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1
				w.Start(n1)
				var h *agenttest.Host
				file := "state.db"
				if c.edge {
					h, file = w.StartEdge("shop", n1), "replica.db"
				} else {
					h = w.Add("shop1", "shop", command.RoleLearner, n1)
					h.Config.LogStore = raftlog.Bolt
					w.Start(h)
				}
				common := n1.Put("shared", "kept")
				agenttest.Stop(n1)
				backup := w.TempDir()
				w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
				w.Start(n1)
				n1.Put("bystander", "to be corrupted")
				n1.Fill("bystander/", 20, 1000) // a corrupt last page would make a learner rebuild its state from the log
				n1.Put("key", "the only copy")
				w.AwaitValue(agenttest.SettleTime, "key", "the only copy", h)
				agenttest.Stop(h, n1)
				time.Sleep(time.Minute)
				if !c.noRevert {
					n1.Config.DataDir = backup
				}
				w.Start(n1)
				for i := range c.writes {
					n1.Put("new", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				c.corrupt(h, file)
				if c.removed != "" {
					w.Must(os.Remove(filepath.Join(h.Config.DataDir, c.removed)))
				}
				agenttest.Launch(h)
				w.AwaitEqual(2*time.Minute, "", n1, h)
				time.Sleep(time.Minute)

				got := slices.DeleteFunc(setAsideAt(h), func(c string) bool { return strings.Contains(c, "bystander") })
				if c.saved && !slices.Equal(got, []string{fmt.Sprint("put key=the only copy after ", common)}) {
					w.Errorf("the node has set aside %q after revision %d", got, common)
				}
				files, _ := filepath.Glob(filepath.Join(h.Config.DataDir, "set-aside-*.jsonl"))
				for _, path := range files {
					if b, err := os.ReadFile(path); bytes.Contains(b, []byte(`"incomplete":true`)) != c.kept {
						w.Errorf("%s does not say whether it is incomplete: %v", path, err)
					}
				}
				kept, _ := filepath.Glob(filepath.Join(h.Config.DataDir, "set-aside-*.db"))
				if len(kept) > 1 || len(kept) == 1 != c.kept {
					w.Errorf("the node has kept %q", kept)
				}
				for _, path := range kept {
					if b, err := os.ReadFile(path); !bytes.Contains(b, []byte("the only copy")) {
						w.Errorf("%s lacks the lost value: %v", path, err)
					}
				}
				_, members := n1.Request("GET", "/v1/sites", "", "", "")
				if strings.Contains(members+n1.Reports()[h.Name].Problem, "set-aside-") == c.noRevert {
					w.Error("the home site does not know whether there is a file")
				}
				if c.edge {
					collectFrom(n1, h)
				}
			})
		})
	}
}

// collectFrom checks that a member can fetch and delete an edge's set-aside files, and no others.
func collectFrom(h *agenttest.Host, e *agenttest.Host) {
	w := h.World
	ask := func(req command.SetAsideRequest) command.SetAsideFiles {
		result, _, err := h.KV().EdgeSetAside(w.Ctx, e.Name, req)
		w.Must(err)
		return result
	}
	for _, remove := range []bool{false, true} {
		if _, _, err := h.KV().EdgeSetAside(w.Ctx, e.Name, command.SetAsideRequest{File: "replica.db", Delete: remove}); !errors.Is(err, command.ErrKeyNotFound) {
			w.Errorf("a request for the replica returns %v", err)
		}
	}
	for _, file := range ask(command.SetAsideRequest{}).Files {
		var got []byte
		for uint64(len(got)) < file.Size {
			got = append(got, ask(command.SetAsideRequest{File: file.Name, Offset: uint64(len(got))}).Data...)
		}
		if want, err := os.ReadFile(filepath.Join(e.Config.DataDir, file.Name)); !bytes.Equal(got, want) {
			w.Errorf("the copy of %s differs: %v", file.Name, err)
		}
		ask(command.SetAsideRequest{File: file.Name, Delete: true})
	}
	w.Within(time.Minute, "the edge has no files left", func() bool { return h.Reports()[e.Name].Problem == "" })
}

func TestDiskRevert_DegradesAnEdgeUntilItHasSynchronized(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
		n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1
		w.Start(n1)
		e := w.StartEdge("shop", n1)
		agenttest.Stop(n1)
		backup := w.TempDir()
		w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
		w.Start(n1)
		n1.Put("key", "lost")
		w.AwaitValue(agenttest.SettleTime, "key", "lost", e)
		agenttest.Stop(e, n1)
		time.Sleep(time.Minute)
		n1.Config.DataDir = backup
		w.Start(n1)
		for i := range 100 {
			n1.Put(fmt.Sprint("new/", i), w.Noise(6000))
		}
		w.Throttle("shop", 20_000)
		agenttest.Launch(e)
		w.Within(time.Minute, "the edge reports the rollback", func() bool {
			const lost = "changes that the cluster lost"
			return strings.Contains(n1.Reports()[e.Name].Problem, lost) && strings.Contains(e.Status().Degraded, lost)
		})
		w.Within(10*time.Minute, "the edge has synchronized", func() bool { return e.Status().Degraded == "" })
		w.AwaitEqual(agenttest.SettleTime, "", n1, e)
	})
}

func TestDiskRevert_MarksAnEdgesFileIfALostDeleteWasCompacted(t *testing.T) {
	long.Skip(t)
	for deleted, want := range map[string]bool{"held/old": true, "other": false} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			w.KeepHistory(10)
			n1 := w.Add("n1", agenttest.Home, command.RoleVoter)
			n1.Config.LogStore, n1.Config.BootstrapExpect = raftlog.Bolt, 1 // its files are small
			w.Start(n1)
			n1.Limit("shop", "held/")
			e := w.StartEdge("shop", n1)
			n1.Put(deleted, "kept")
			agenttest.Stop(n1)
			backup := w.TempDir()
			w.Must(os.CopyFS(backup, os.DirFS(n1.Config.DataDir)))
			w.Start(n1)
			_, _, err := n1.KV().Delete(w.Ctx, deleted)
			w.Must(err)
			after := n1.Put("held/new", "lost")
			w.Within(time.Minute, "the edge has compacted the delete", func() bool {
				n1.Put("held/new", time.Now().String())
				_, _, err := e.KV().Get(w.Ctx, "held/new", client.AtRevision(after, time.Second))
				return errors.Is(err, command.ErrCompacted)
			})

			agenttest.Stop(n1)
			n1.Config.DataDir = backup
			w.Start(n1)
			w.AwaitEqual(agenttest.SettleTime, "held/", n1, e)
			files, _ := filepath.Glob(filepath.Join(e.Config.DataDir, "set-aside-*.jsonl"))
			if len(files) != 1 {
				w.Fatalf("the edge has the files %q", files)
			}
			text, err := os.ReadFile(files[0])
			w.Must(err)
			if bytes.Contains(text, []byte(`"incomplete":true,"compacted":`)) != want {
				w.Errorf("after a delete of %s, the file is %s", deleted, text)
			}
		})
	}
}
