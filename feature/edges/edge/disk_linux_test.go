package edge_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// onDisk moves a host's data directory to a file system of its own, and returns the mount point.
func onDisk(h *host, size string) string {
	dir := h.w.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		h.w.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	h.w.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	h.cfg.DataDir = filepath.Join(dir, "data")
	return dir
}

// onSmallDisk is like onDisk, with a small file system. It returns functions that
// fill that file system and free the space again.
func onSmallDisk(h *host) (fill, free func()) {
	dir := onDisk(h, "4m")
	filler := filepath.Join(dir, "filler")
	return func() { _ = os.WriteFile(filler, make([]byte, 4<<20), 0o600) }, func() { h.w.must(os.Remove(filler)) }
}

func TestEdge_WithFullDiskHandsOverAndDownloadsOnce(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("small", "1")
		edges := w.addEdges("shop-1", 2)
		full, other := edges[0], edges[1]
		fill, free := onSmallDisk(full)
		w.start(full)
		w.start(other)
		w.within(settleTime, "the first edge is the relay", func() bool { return other.upstream() == full.name })

		fill()
		const size = 400 << 10
		value, before := w.noise(size), wanBytes(edges...)
		n1.put("large", value)
		w.awaitValue(5*time.Second, "large", value, other)
		w.within(10*time.Second, "home knows the problem", func() bool {
			r := n1.reports()[full.name]
			return r.State != command.EdgeUnreachable && strings.Contains(r.Problem, "cannot write")
		})
		throughout(time.Minute, time.Second, func() { full.expect("small", "1") })
		if used := wanBytes(edges...) - before; used > 3*size {
			w.Errorf("the site has used %d bytes of the WAN for a value of %d", used, size)
		}

		stop(full)
		launch(full)
		w.awaitValue(settleTime, "small", "1", full)
		free()
		w.awaitValue(settleTime, "large", value, full)
		w.within(settleTime, "the problem is gone", func() bool { return n1.reports()[full.name].Problem == "" })
	})
}

func TestEdge_SynchronizesOnceItsFullDiskHasRoom(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("lost/key", "to be corrupted")
		e := w.addEdges("shop-1", 1)[0]
		fill, free := onSmallDisk(e)
		w.start(e)
		stop(e)
		e.corrupt("lost/key") // a value could be repaired in place
		fill()
		launch(e)
		w.within(time.Minute, "the repair lacks room", func() bool {
			_, _, _ = e.kv().Get(w.ctx, "lost/key") // this finds the corruption
			return strings.Contains(n1.reports()[e.name].Problem, "for a synchronization")
		})
		free()
		w.awaitValue(settleTime, "lost/key", "to be corrupted", e)
	})
}

// remount changes the flags of the file system that onSmallDisk has mounted.
func (h *host) remount(flags uintptr) {
	h.w.must(syscall.Mount("", filepath.Dir(h.cfg.DataDir), "", syscall.MS_REMOUNT|flags, ""))
}

func TestEdge_RestartsCutOffOnADiskThatItCannotWrite(t *testing.T) {
	for state, metric := range map[command.DiskState]string{command.DiskFull: "holdfast_disk_full", command.DiskFailed: "holdfast_disk_failed"} {
		t.Run(string(state), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHomeWithACLs()
				n1.put("k", "old")
				e := w.addEdges("shop-1", 1)[0]
				fail, mend := onSmallDisk(e)
				if state == command.DiskFailed {
					fail, mend = func() { e.remount(syscall.MS_RDONLY) }, func() { e.remount(0) }
				}
				w.start(e)
				w.cutOff("shop-1")
				stop(e)
				fail()
				launch(e)
				w.awaitValue(settleTime, "k", "old", e)
				e.expectMetric(metric, "1")
				if s := e.status(); s.Disk != state || !strings.Contains(s.Degraded, "cannot write") || !e.isReady("") {
					w.Errorf("ready: %v, status: %+v", e.isReady(""), s)
				}

				w.heal()
				w.within(settleTime, "home knows", func() bool { return strings.Contains(n1.reports()[e.name].Problem, "cannot write") })
				mend()
				w.within(settleTime, "the problem is gone", func() bool { return n1.reports()[e.name].Problem == "" })
				e.expectMetric(metric, "0")
				n1.put("k", "new")
				w.awaitValue(settleTime, "k", "new", e)
			})
		})
	}
}

func TestEdge_WithFullDiskStillLearnsOfItsRemoval(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.addEdges("shop-1", 1)[0]
		fill, _ := onSmallDisk(e)
		w.start(e)
		fill()
		n1.put("large", w.noise(400<<10))
		w.within(10*time.Second, "the write fails", func() bool { return strings.Contains(n1.reports()[e.name].Problem, command.EdgeCannotWrite) })
		if status := e.status().Status; status == "level" {
			w.Errorf("the status is %s", status)
		}
		w.must(n1.kv().RemoveEdge(w.ctx, e.name))
		w.within(10*time.Second, "the edge exits", e.hasExited)
	})
}

func TestEdge_AppliesRevocationsThatItCannotStore(t *testing.T) {
	for _, fault := range []string{"full", "read-only"} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				n1.limit("shop", "kept/", "withdrawn/")
				n1.put("kept/key", "value")
				n1.put("withdrawn/key", "value")
				token := n1.createToken("leaked", "shop")
				e := w.addEdges("shop", 1)[0]
				fail, mend := onSmallDisk(e)
				w.start(e)
				if fault == "read-only" {
					stop(e)
					e.remount(syscall.MS_RDONLY)
					mend = func() { e.remount(0) }
					launch(e)
				} else {
					fail()
				}
				value := w.noise(400 << 10)
				n1.put("kept/large", value)
				w.within(10*time.Second, "the write fails", func() bool { return strings.Contains(n1.reports()[e.name].Problem, command.EdgeCannotWrite) })
				time.Sleep(10 * time.Second)

				works := func() bool { _, _, err := e.as(token.SecretID).Get(w.ctx, "kept/key"); return err == nil }
				if !works() {
					w.Fatal("the token does not work before it is deleted")
				}
				_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
				w.must(err)
				n1.limit("shop", "kept/")
				expectRevoked := func() {
					w.Helper()
					w.within(5*time.Second, "the prefix is withdrawn", func() bool { return slices.Equal(e.status().Edge.Subset, []string{"kept/"}) })
					if e.expect("kept/key", "value"); works() {
						w.Fatal("the deleted token works")
					}
				}
				expectRevoked()
				if problem := n1.reports()[e.name].Problem; strings.Contains(problem, "withdrawn prefix") != (fault == "read-only") {
					w.Errorf("the edge reports %q", problem)
				}
				w.cutOff("shop")
				if fault == "full" {
					stop(e)
					launch(e)
					w.awaitValue(settleTime, "kept/key", "value", e)
					expectRevoked()
				}
				if s := e.status(); strings.Contains(s.Degraded, "cannot record revocations") != (fault == "read-only") {
					w.Errorf("the edge is degraded because %q", s.Degraded)
				}
				mend()
				w.within(time.Minute, "the edge notices the repair", func() bool { return !strings.Contains(e.status().Degraded, "cannot write") })
				stop(e)
				launch(e)
				expectRevoked()
				w.heal()
				w.awaitValue(settleTime, "kept/large", value, e)
			})
		})
	}
}

func TestEdge_RestartsCutOffWithALostIdentity(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "old")
		e := w.startEdge("shop")
		id := n1.reports()[e.name].ID
		w.cutOff("shop")
		for _, lose := range []func(string) error{tear, os.Remove} {
			stop(e)
			w.must(lose(filepath.Join(e.cfg.DataDir, "identity.json")))
			launch(e)
			w.awaitValue(settleTime, "key", "old", e)
		}
		w.heal()
		n1.put("key", "new")
		w.awaitValue(settleTime, "key", "new", e)
		if now := n1.reports()[e.name]; now.ID != id || now.Problem != "" {
			w.Errorf("the edge %s has become %+v", id, now)
		}
	})
}

func TestSite_RestartsOnAReadOnlyDiskWithoutItsLockFile(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		for _, h := range []*host{w.addEdges("shop", 1)[0], w.add("east-1", "east", command.RoleLearner, n1)} {
			onDisk(h, "400m")
			w.start(h)
			w.awaitConnected(h)
			stop(h)
			w.must(os.Remove(filepath.Join(h.cfg.DataDir, datadir.LockFile)))
			h.remount(syscall.MS_RDONLY)
			launch(h)
			w.awaitStaleRead(h)
			h.remount(0)
			_, shared := datadir.LockShared(h.cfg.DataDir)
			if _, err := datadir.OpenReadOnly(h.cfg.DataDir, hclog.NewNullLogger()); err == nil || shared == nil {
				w.Fatalf("the directory of %s is not locked: %v, %v", h, err, shared)
			}
			n1.put("key", h.name)
			w.awaitValue(time.Minute, "key", h.name, h)
		}
	})
}

func TestEdge_WithFullDiskAppliesRevocationsAtOnce(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		e := w.addEdges("shop", 1)[0]
		fill, _ := onSmallDisk(e)
		w.start(e)
		fill()
		n1.put("large", w.noise(400<<10))
		for _, name := range []string{"a", "b", "c"} {
			token := n1.createToken(name, "shop")
			works := func() bool { _, _, err := e.as(token.SecretID).Get(w.ctx, "key"); return err == nil }
			time.Sleep(10 * time.Second)
			w.within(settleTime, "the token works", works)
			_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
			w.must(err)
			if time.Sleep(time.Second); works() {
				w.Fatal("the deleted token works")
			}
		}
	})
}
