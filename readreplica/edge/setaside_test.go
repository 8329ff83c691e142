package edge_test

import (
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
	for name, c := range map[string]struct {
		writes                int
		rolledBack, compacted bool
		// overwritten is set if the cluster changes every key, so that none contradicts the edge's.
		overwritten bool
		// corrupt is set if the edge has a corrupt key, and withdrawn if the cluster no longer offers it the keys.
		corrupt, withdrawn bool
	}{
		"ahead":         {writes: 1, rolledBack: true},
		"overtaken":     {writes: 20, rolledBack: true},
		"compacted":     {writes: 40, rolledBack: true, compacted: true},
		"overwritten":   {writes: 40, rolledBack: true, compacted: true, overwritten: true},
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
