package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestReplica_ReportsAndAwaitsRoomForANewCopy(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		t.Run(string(role), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("key", "to be corrupted")
				for i := range 20 {
					n1.Put(fmt.Sprint("large/", i), w.Noise(400<<10))
				}
				h := w.Add("shop1", "shop", role, n1)
				if role == command.RoleLearner {
					h.Config.LogStore, h.Config.Disk.Reserve = raftlog.Bolt, 1<<20
				}
				dir := agenttest.OnDisk(h, "64m")
				w.Start(h)
				w.AwaitEqual(time.Minute, "", n1, h)
				idle := func() int64 {
					time.Sleep(time.Minute)
					before := agenttest.WANBytes(h)
					time.Sleep(time.Minute)
					return agenttest.WANBytes(h) - before
				}
				expectReport := func(want bool) {
					w.Helper()
					_, members := n1.Request("GET", "/v1/sites", "", "", "")
					if text := members + n1.Reports()[h.Name].Problem; strings.Contains(text, "space") != want {
						w.Errorf("want a report about space: %v; got %s", want, text)
					}
				}
				usual := idle()
				expectReport(false)
				free, err := disk.Free(dir)
				w.Must(err)
				filler := filepath.Join(dir, "filler")
				w.Must(os.WriteFile(filler, make([]byte, free-5<<20), 0o600))
				used := idle()
				w.Logf("an idle minute takes %d bytes, and %d with the problem", usual, used)
				if used > usual*5/4 {
					w.Error("the report increases the idle traffic")
				}
				expectReport(true)

				agenttest.Stop(h)
				if role == command.RoleEdge {
					h.Corrupt("to be corrupted")
				} else {
					w.Must(os.Remove(filepath.Join(h.Config.DataDir, "stable.db")))
				}
				agenttest.Launch(h)
				if used := idle(); used > 1<<20 {
					w.Errorf("the node downloads %d bytes a minute that it cannot store", used)
				}
				expectReport(true)
				w.Must(os.Remove(filler))
				n1.Put("key", "new")
				w.AwaitValue(time.Minute, "key", "new", h)
				time.Sleep(time.Minute)
				expectReport(false)
			})
		})
	}
}

func TestEdge_GivesUpADownloadThatDoesNotFit(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, c := range []struct {
		name                             string
		keys, versions                   int
		withdraw, sibling, afterAnOutage bool
	}{
		{name: "working copy", keys: 80},
		{name: "new file", keys: 40},
		{name: "withdrawn", keys: 80, withdraw: true},
		{name: "relay", keys: 80, sibling: true},
		{name: "history", versions: 80},
		{name: "outage", keys: 80, afterAnOutage: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if c.afterAnOutage {
					w.KeepHistory(1)
				}
				n1 := w.StartHome(1)
				n1.Limit("shop", "config/")
				n1.Put("config/price", "old")
				shop := w.AddEdges("shop", 2)
				e := shop[0]
				dir := agenttest.OnDisk(e, "64m")
				filler := filepath.Join(dir, "filler")
				w.Must(os.WriteFile(filler, make([]byte, 58<<20), 0o600))
				w.Start(e)
				if c.sibling {
					w.Start(shop[1])
				}
				prefix := "big/"
				if c.afterAnOutage {
					prefix = "config/"
					agenttest.Stop(e)
				}
				for i := range c.keys {
					n1.Put(fmt.Sprint(prefix, i), w.Noise(100<<10))
				}
				n1.Rewrite("big/menu", c.versions, 100<<10)
				n1.Limit("shop", "config/", "big/")
				if c.afterAnOutage {
					time.Sleep(2 * time.Minute) // the history is compacted
					agenttest.Launch(e)
				}
				time.Sleep(time.Minute)
				before := agenttest.WANBytes(e)
				n1.Put("config/price", "new")
				if !c.afterAnOutage {
					w.AwaitValue(5*time.Second, "config/price", "new", e)
				}
				if c.sibling {
					w.AwaitEqual(time.Second, prefix, n1, shop[1])
				}
				time.Sleep(3 * time.Minute)
				free, err := disk.Free(dir)
				w.Must(err)
				if used, problem := agenttest.WANBytes(e)-before, n1.Reports()[e.Name].Problem; used > 1<<20 || free < 2<<20 || !strings.Contains(problem, "too little disk space for") {
					w.Fatalf("the edge has downloaded %d more bytes, leaves %d free, and reports %q", used, free, problem)
				}

				if c.withdraw {
					n1.Limit("shop", "config/")
				} else {
					w.Must(os.Remove(filler))
				}
				w.Within(time.Minute, "the edge recovers", func() bool {
					s := e.Status()
					return s.Status == "level" && s.HistoryFrom == 0 && len(s.Edge.Fetching) == 0 && n1.Reports()[e.Name].Problem == ""
				})
				if !c.withdraw {
					w.AwaitEqual(time.Second, prefix, n1, e)
				}
			})
		})
	}
}

// startCramped starts an edge whose disk has room for updates, but not for a second copy of its replica.
func startCramped(w *agenttest.World) (n1, e *agenttest.Host, free func()) {
	n1 = w.StartHome(1)
	n1.Limit("shop", "config/", "secret/")
	n1.Put("secret/key", "to be withdrawn")
	n1.Put("config/key", "to be corrupted")
	for i := range 30 {
		n1.Put(fmt.Sprint("config/large/", i), w.Noise(100<<10))
	}
	e = w.AddEdges("shop", 1)[0]
	dir := agenttest.OnDisk(e, "16m")
	w.Start(e)
	w.Within(time.Minute, "the edge has its history", func() bool { return e.Status().HistoryFrom == 0 })
	space, err := disk.Free(dir)
	w.Must(err)
	filler := filepath.Join(dir, "filler")
	w.Must(os.WriteFile(filler, make([]byte, space-2<<20), 0o600))
	return n1, e, func() { w.Must(os.Remove(filler)) }
}

func TestEdge_FollowsWithoutRoomToEraseWithdrawnKeys(t *testing.T) {
	long.Skip(t)
	for _, undo := range []bool{false, true} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			n1, e, free := startCramped(w)
			n1.Limit("shop", "config/")
			for _, value := range []string{"before a restart", "after it"} {
				n1.Put("config/key", value)
				w.AwaitValue(agenttest.SettleTime, "config/key", value, e)
				w.Within(agenttest.SettleTime, "the edge reports the keys", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, "erase") })
				agenttest.Stop(e)
				agenttest.Launch(e)
			}
			n1.Put("secret/key", "changed")
			if undo {
				n1.Limit("shop", "config/", "secret/")
			}
			n1.Put("config/key", "last")
			w.AwaitValue(agenttest.SettleTime, "config/key", "last", e)
			if _, _, err := e.KV().Get(w.Ctx, "secret/key"); err == nil {
				w.Error("the edge serves a key that it has not followed")
			}
			free()
			if undo {
				w.AwaitValue(time.Minute, "secret/key", "changed", e)
			}
			w.Within(time.Minute, "the report ends", func() bool { return n1.Reports()[e.Name].Problem == "" })
			if b, err := os.ReadFile(filepath.Join(e.Config.DataDir, "replica.db")); err != nil || (!undo && strings.Contains(string(b), "to be withdrawn")) {
				w.Errorf("the withdrawn key has not been erased: %v", err)
			}
		})
	}
}

func TestEdge_RepairsARecordWithoutRoomForACopy(t *testing.T) {
	long.Skip(t)
	for _, running := range []bool{false, true} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			n1, e, _ := startCramped(w)
			if !running {
				agenttest.Stop(e)
			}
			e.Corrupt("to be corrupted")
			n1.Put("config/price", "new")
			if !running {
				agenttest.Launch(e)
			}
			w.AwaitValue(agenttest.SettleTime, "config/key", "to be corrupted", e)
			n1.Put("config/price", "newer")
			w.AwaitEqual(agenttest.SettleTime, "config/", n1, e)
			w.CutOff("shop")
			agenttest.Stop(e)
			agenttest.Launch(e)
			w.AwaitValue(agenttest.SettleTime, "config/price", "newer", e)
			if len(e.Status().Damaged) > 0 {
				w.Error("the file is still corrupt")
			}
		})
	}
}

func TestEdge_RepairsItselfOnceANarrowerPolicyFits(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, e, _ := startCramped(w)
		agenttest.Stop(e)
		e.Corrupt("config/key")
		agenttest.Launch(e)
		w.Within(time.Minute, "the repair lacks room", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, command.EdgeCannotWrite) })
		n1.Limit("shop", "config/key")
		w.AwaitValue(agenttest.SettleTime, "config/key", "to be corrupted", e)
	})
}

func TestEdge_RecoversFromHomeAfterItsDataHasFilledTheDisk(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, remedy := range []string{"withdrawal", "late withdrawal", "shorter history", "withdrawal after corruption"} {
		t.Run(remedy, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.Nearby = remedy == "shorter history" // the edge must keep up with 30 MB/s
				if remedy != "withdrawal" {
					w.KeepHistory(1)
				}
				n1 := w.StartHome(1)
				n1.Limit("shop", "config/", "big/")
				for i := range 50 { // more than fits into the reserve
					n1.Put(fmt.Sprint("config/", i), w.Noise(30<<10))
				}
				e := w.AddEdges("shop", 1)[0]
				dir := agenttest.OnDisk(e, "12m")
				w.Start(e)
				time.Sleep(5 * time.Second) // until the edge has checked its disk
				w.Net.SetLink("shop", simnet.Link{})
				for i := range 400 {
					pause := 100 * time.Millisecond // compaction must not overtake the edge yet
					if remedy == "shorter history" {
						i, pause = 0, time.Millisecond // the versions of one key fill the disk between two compactions
					}
					time.Sleep(pause)
					n1.Put(fmt.Sprint("big/", i), w.Noise(30<<10))
				}
				w.Within(time.Minute, "the disk is full", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, command.EdgeCannotWrite) })
				for i := range 50 {
					n1.Put(fmt.Sprint("config/", i), w.Noise(30<<10))
				}
				time.Sleep(2 * time.Minute) // a short history is compacted
				if remedy == "withdrawal after corruption" {
					agenttest.Stop(e)
					e.Corrupt("big/100")
					_ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 12<<20), 0o600) // takes the last free bytes
					agenttest.Launch(e)
					n1.Limit("shop", "config/") // still too large for a repair
					time.Sleep(time.Minute)
					_, _, err := e.KV().Get(w.Ctx, "config/2")
					w.Must(err)
					if problem := n1.Reports()[e.Name].Problem; !strings.Contains(problem, "narrow the site policy") || !strings.Contains(problem, "corrupt") {
						w.Errorf("the report lacks the corruption or the remedy: %q", problem)
					}
					n1.Limit("shop", "config/49")
					w.AwaitEqual(time.Minute, "config/49", n1, e)
					if kept, _ := filepath.Glob(filepath.Join(e.Config.DataDir, datadir.AsidePrefix+"*")); len(kept) > 0 {
						w.Errorf("the edge has kept %v, although the cluster has lost nothing", kept)
					}
					// After a rollback, the edge would have kept the corrupt file.
					kept := filepath.Join(e.Config.DataDir, datadir.AsidePrefix+"of-another-past-1"+datadir.KeptSuffix)
					_ = os.WriteFile(kept, make([]byte, 12<<20), 0o600) // takes all free space
					n1.Limit("shop", "config/")
					w.Within(time.Minute, "the report names the next step", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, "collect --delete") })
					w.Must(os.Remove(kept)) // as holdfast nodes collect does
				}
				if remedy != "shorter history" {
					n1.Limit("shop", "config/")
				}
				n1.Put("config/last", "value")
				w.AwaitValue(time.Minute, "config/last", "value", e)
				w.AwaitEqual(time.Second, "config/", n1, e)
			})
		})
	}
}

func TestSynchronize_DoesNotFillTheDiskWithOverwrittenValues(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("config/", 300, 3000)
		e := w.AddEdges("shop", 1)[0]
		agenttest.OnDisk(e, "10m")
		agenttest.Launch(e)
		w.Within(agenttest.SettleTime, "the first copy is under way", func() bool { return agenttest.WANBytes(e) > 50_000 })
		w.AwaitValue(agenttest.SettleTime, "big", n1.Rewrite("big", 400, 30<<10), e)
	})
}
