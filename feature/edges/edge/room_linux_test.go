package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestReplica_ReportsAndAwaitsRoomForANewCopy(t *testing.T) {
	long.Skip(t)
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		t.Run(string(role), func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("key", "to be corrupted")
				for i := range 20 {
					n1.put(fmt.Sprint("large/", i), w.noise(400<<10))
				}
				h := w.add("shop1", "shop", role, n1)
				if role == command.RoleLearner {
					h.cfg.LogStore, h.cfg.Disk.Reserve = raftlog.Bolt, 1<<20
				}
				dir := onDisk(h, "64m")
				w.start(h)
				w.awaitEqual(time.Minute, "", n1, h)
				idle := func() int64 {
					time.Sleep(time.Minute)
					before := wanBytes(h)
					time.Sleep(time.Minute)
					return wanBytes(h) - before
				}
				expectReport := func(want bool) {
					w.Helper()
					_, members := n1.request("GET", "/v1/sites", "", "", "")
					if text := members + n1.reports()[h.name].Problem; strings.Contains(text, "space") != want {
						w.Errorf("want a report about space: %v; got %s", want, text)
					}
				}
				usual := idle()
				expectReport(false)
				free, err := disk.Free(dir)
				w.must(err)
				filler := filepath.Join(dir, "filler")
				w.must(os.WriteFile(filler, make([]byte, free-5<<20), 0o600))
				used := idle()
				if w.Logf("an idle minute takes %d bytes, and %d with the problem", usual, used); used > usual*5/4 {
					w.Error("the report increases the idle traffic")
				}
				expectReport(true)

				if stop(h); role == command.RoleEdge {
					h.corrupt("to be corrupted")
				} else {
					w.must(os.Remove(filepath.Join(h.cfg.DataDir, "stable.db")))
				}
				launch(h)
				if used := idle(); used > 1<<20 {
					w.Errorf("the node downloads %d bytes a minute that it cannot store", used)
				}
				expectReport(true)
				w.must(os.Remove(filler))
				n1.put("key", "new")
				w.awaitValue(time.Minute, "key", "new", h)
				time.Sleep(time.Minute)
				expectReport(false)
			})
		})
	}
}

func TestEdge_GivesUpADownloadThatDoesNotFit(t *testing.T) {
	long.Skip(t)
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
			simulate(t, func(w *world) {
				if c.afterAnOutage {
					w.keepHistory(1)
				}
				n1 := w.startHome(1)
				n1.limit("shop", "config/")
				n1.put("config/price", "old")
				shop := w.addEdges("shop", 2)
				e := shop[0]
				dir := onDisk(e, "64m")
				filler := filepath.Join(dir, "filler")
				w.must(os.WriteFile(filler, make([]byte, 58<<20), 0o600))
				if w.start(e); c.sibling {
					w.start(shop[1])
				}
				prefix := "big/"
				if c.afterAnOutage {
					prefix = "config/"
					stop(e)
				}
				for i := range c.keys {
					n1.put(fmt.Sprint(prefix, i), w.noise(100<<10))
				}
				n1.rewrite("big/menu", c.versions, 100<<10)
				if n1.limit("shop", "config/", "big/"); c.afterAnOutage {
					time.Sleep(2 * time.Minute) // the history is compacted
					launch(e)
				}
				time.Sleep(time.Minute)
				before := wanBytes(e)
				if n1.put("config/price", "new"); !c.afterAnOutage {
					w.awaitValue(5*time.Second, "config/price", "new", e)
				}
				if c.sibling {
					w.awaitEqual(time.Second, prefix, n1, shop[1])
				}
				time.Sleep(3 * time.Minute)
				free, err := disk.Free(dir)
				w.must(err)
				if used, problem := wanBytes(e)-before, n1.reports()[e.name].Problem; used > 1<<20 || free < 2<<20 || !strings.Contains(problem, "too little disk space for") {
					w.Fatalf("the edge has downloaded %d more bytes, leaves %d free, and reports %q", used, free, problem)
				}

				if c.withdraw {
					n1.limit("shop", "config/")
				} else {
					w.must(os.Remove(filler))
				}
				w.within(time.Minute, "the edge recovers", func() bool {
					s := e.status()
					return s.Status == "level" && s.HistoryFrom == 0 && len(s.Edge.Fetching) == 0 && n1.reports()[e.name].Problem == ""
				})
				if !c.withdraw {
					w.awaitEqual(time.Second, prefix, n1, e)
				}
			})
		})
	}
}

// startCramped starts an edge whose disk has room for updates, but not for a second copy of its replica.
func (w *world) startCramped() (n1, e *host, free func()) {
	n1 = w.startHome(1)
	n1.limit("shop", "config/", "secret/")
	n1.put("secret/key", "to be withdrawn")
	n1.put("config/key", "to be corrupted")
	for i := range 30 {
		n1.put(fmt.Sprint("config/large/", i), w.noise(100<<10))
	}
	e = w.addEdges("shop", 1)[0]
	dir := onDisk(e, "16m")
	w.start(e)
	w.within(time.Minute, "the edge has its history", func() bool { return e.status().HistoryFrom == 0 })
	space, err := disk.Free(dir)
	w.must(err)
	filler := filepath.Join(dir, "filler")
	w.must(os.WriteFile(filler, make([]byte, space-2<<20), 0o600))
	return n1, e, func() { w.must(os.Remove(filler)) }
}

func TestEdge_FollowsWithoutRoomToEraseWithdrawnKeys(t *testing.T) {
	for _, undo := range []bool{false, true} {
		simulate(t, func(w *world) {
			n1, e, free := w.startCramped()
			n1.limit("shop", "config/")
			for _, value := range []string{"before a restart", "after it"} {
				n1.put("config/key", value)
				w.awaitValue(settleTime, "config/key", value, e)
				w.within(settleTime, "the edge reports the keys", func() bool { return strings.Contains(n1.reports()[e.name].Problem, "erase") })
				stop(e)
				launch(e)
			}
			if n1.put("secret/key", "changed"); undo {
				n1.limit("shop", "config/", "secret/")
			}
			n1.put("config/key", "last")
			w.awaitValue(settleTime, "config/key", "last", e)
			if _, _, err := e.kv().Get(w.ctx, "secret/key"); err == nil {
				w.Error("the edge serves a key that it has not followed")
			}
			if free(); undo {
				w.awaitValue(time.Minute, "secret/key", "changed", e)
			}
			w.within(time.Minute, "the report ends", func() bool { return n1.reports()[e.name].Problem == "" })
			if b, err := os.ReadFile(filepath.Join(e.cfg.DataDir, "replica.db")); err != nil || !undo && strings.Contains(string(b), "to be withdrawn") {
				w.Errorf("the withdrawn key has not been erased: %v", err)
			}
		})
	}
}

func TestEdge_RepairsARecordWithoutRoomForACopy(t *testing.T) {
	long.Skip(t)
	for _, running := range []bool{false, true} {
		simulate(t, func(w *world) {
			n1, e, _ := w.startCramped()
			if !running {
				stop(e)
			}
			e.corrupt("to be corrupted")
			if n1.put("config/price", "new"); !running {
				launch(e)
			}
			w.awaitValue(settleTime, "config/key", "to be corrupted", e)
			n1.put("config/price", "newer")
			w.awaitEqual(settleTime, "config/", n1, e)
			w.cutOff("shop")
			stop(e)
			launch(e)
			if w.awaitValue(settleTime, "config/price", "newer", e); len(e.status().Damaged) > 0 {
				w.Error("the file is still corrupt")
			}
		})
	}
}

func TestEdge_RepairsItselfOnceANarrowerPolicyFits(t *testing.T) {
	simulate(t, func(w *world) {
		n1, e, _ := w.startCramped()
		stop(e)
		e.corrupt("config/key")
		launch(e)
		w.within(time.Minute, "the repair lacks room", func() bool { return strings.Contains(n1.reports()[e.name].Problem, command.EdgeCannotWrite) })
		n1.limit("shop", "config/key")
		w.awaitValue(settleTime, "config/key", "to be corrupted", e)
	})
}

func TestEdge_RecoversFromHomeAfterItsDataHasFilledTheDisk(t *testing.T) {
	long.Skip(t)
	for _, remedy := range []string{"withdrawal", "late withdrawal", "shorter history", "withdrawal after corruption"} {
		t.Run(remedy, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.nearby = remedy == "shorter history" // the edge must keep up with 30 MB/s
				if remedy != "withdrawal" {
					w.keepHistory(1)
				}
				n1 := w.startHome(1)
				n1.limit("shop", "config/", "big/")
				for i := range 50 { // more than fits into the reserve
					n1.put(fmt.Sprint("config/", i), w.noise(30<<10))
				}
				e := w.addEdges("shop", 1)[0]
				dir := onDisk(e, "12m")
				w.start(e)
				time.Sleep(5 * time.Second) // until the edge has checked its disk
				w.net.SetLink("shop", simnet.Link{})
				for i := range 400 {
					pause := 100 * time.Millisecond // compaction must not overtake the edge yet
					if remedy == "shorter history" {
						i, pause = 0, time.Millisecond // the versions of one key fill the disk between two compactions
					}
					time.Sleep(pause)
					n1.put(fmt.Sprint("big/", i), w.noise(30<<10))
				}
				w.within(time.Minute, "the disk is full", func() bool { return strings.Contains(n1.reports()[e.name].Problem, command.EdgeCannotWrite) })
				for i := range 50 {
					n1.put(fmt.Sprint("config/", i), w.noise(30<<10))
				}
				time.Sleep(2 * time.Minute) // a short history is compacted
				if remedy == "withdrawal after corruption" {
					stop(e)
					e.corrupt("big/100")
					_ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 12<<20), 0o600) // takes the last free bytes
					launch(e)
					n1.limit("shop", "config/") // still too large for a repair
					time.Sleep(time.Minute)
					_, _, err := e.kv().Get(w.ctx, "config/2")
					w.must(err)
					if problem := n1.reports()[e.name].Problem; !strings.Contains(problem, "narrow the site policy") || !strings.Contains(problem, "corrupt") {
						w.Errorf("the report lacks the corruption or the remedy: %q", problem)
					}
					n1.limit("shop", "config/49")
					w.awaitEqual(time.Minute, "config/49", n1, e)
					if kept, _ := filepath.Glob(filepath.Join(e.cfg.DataDir, datadir.AsidePrefix+"*")); len(kept) > 0 {
						w.Errorf("the edge has kept %v, although the cluster has lost nothing", kept)
					}
					// After a rollback, the edge would have kept the corrupt file.
					kept := filepath.Join(e.cfg.DataDir, datadir.AsidePrefix+"of-another-past-1"+datadir.KeptSuffix)
					_ = os.WriteFile(kept, make([]byte, 12<<20), 0o600) // takes all free space
					n1.limit("shop", "config/")
					w.within(time.Minute, "the report names the next step", func() bool { return strings.Contains(n1.reports()[e.name].Problem, "collect --delete") })
					w.must(os.Remove(kept)) // as holdfast nodes collect does
				}
				if remedy != "shorter history" {
					n1.limit("shop", "config/")
				}
				n1.put("config/last", "value")
				w.awaitValue(time.Minute, "config/last", "value", e)
				w.awaitEqual(time.Second, "config/", n1, e)
			})
		})
	}
}

func TestSynchronize_DoesNotFillTheDiskWithOverwrittenValues(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("config/", 300, 3000)
		e := w.addEdges("shop", 1)[0]
		onDisk(e, "10m")
		launch(e)
		w.within(settleTime, "the first copy is under way", func() bool { return wanBytes(e) > 50_000 })
		w.awaitValue(settleTime, "big", n1.rewrite("big", 400, 30<<10), e)
	})
}
