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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestEdge_WithFullDiskHandsOverAndDownloadsOnce(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("small", "1")
		edges := w.AddEdges("shop-1", 2)
		full, other := edges[0], edges[1]
		fill, free := agenttest.OnSmallDisk(full)
		w.Start(full)
		w.Start(other)
		w.Within(agenttest.SettleTime, "the first edge is the relay", func() bool { return other.Upstream() == full.Name })

		fill()
		const size = 400 << 10
		value, before := w.Noise(size), agenttest.WANBytes(edges...)
		n1.Put("large", value)
		w.AwaitValue(5*time.Second, "large", value, other)
		w.Within(10*time.Second, "home knows the problem", func() bool {
			r := n1.Reports()[full.Name]
			return r.State != command.EdgeUnreachable && strings.Contains(r.Problem, "cannot write")
		})
		agenttest.Throughout(time.Minute, time.Second, func() { full.Expect("small", "1") })
		if used := agenttest.WANBytes(edges...) - before; used > 3*size {
			w.Errorf("the site has used %d bytes of the WAN for a value of %d", used, size)
		}

		agenttest.Stop(full)
		agenttest.Launch(full)
		w.AwaitValue(agenttest.SettleTime, "small", "1", full)
		free()
		w.AwaitValue(agenttest.SettleTime, "large", value, full)
		w.Within(agenttest.SettleTime, "the problem is gone", func() bool { return n1.Reports()[full.Name].Problem == "" })
	})
}

func TestEdge_SynchronizesOnceItsFullDiskHasRoom(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("lost/key", "to be corrupted")
		e := w.AddEdges("shop-1", 1)[0]
		fill, free := agenttest.OnSmallDisk(e)
		w.Start(e)
		agenttest.Stop(e)
		e.Corrupt("lost/key") // a value could be repaired in place
		fill()
		agenttest.Launch(e)
		w.Within(time.Minute, "the repair lacks room", func() bool {
			_, _, _ = e.KV().Get(w.Ctx, "lost/key") // this finds the corruption
			return strings.Contains(n1.Reports()[e.Name].Problem, "for a synchronization")
		})
		free()
		w.AwaitValue(agenttest.SettleTime, "lost/key", "to be corrupted", e)
	})
}

func TestEdge_RestartsCutOffOnADiskThatItCannotWrite(t *testing.T) {
	for state, metric := range map[command.DiskState]string{command.DiskFull: "holdfast_disk_full", command.DiskFailed: "holdfast_disk_failed"} {
		t.Run(string(state), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHomeWithACLs()
				n1.Put("k", "old")
				e := w.AddEdges("shop-1", 1)[0]
				fail, mend := agenttest.OnSmallDisk(e)
				if state == command.DiskFailed {
					fail, mend = func() { e.Remount(syscall.MS_RDONLY) }, func() { e.Remount(0) }
				}
				w.Start(e)
				w.CutOff("shop-1")
				agenttest.Stop(e)
				fail()
				agenttest.Launch(e)
				w.AwaitValue(agenttest.SettleTime, "k", "old", e)
				expectMetric(e, metric, "1")
				if s := e.Status(); s.Disk != state || !strings.Contains(s.Degraded, "cannot write") || !isReady(e, "") {
					w.Errorf("ready: %v, status: %+v", isReady(e, ""), s)
				}

				w.Heal()
				w.Within(agenttest.SettleTime, "home knows", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, "cannot write") })
				mend()
				w.Within(agenttest.SettleTime, "the problem is gone", func() bool { return n1.Reports()[e.Name].Problem == "" })
				expectMetric(e, metric, "0")
				n1.Put("k", "new")
				w.AwaitValue(agenttest.SettleTime, "k", "new", e)
			})
		})
	}
}

func TestEdge_WithFullDiskStillLearnsOfItsRemoval(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.AddEdges("shop-1", 1)[0]
		fill, _ := agenttest.OnSmallDisk(e)
		w.Start(e)
		fill()
		n1.Put("large", w.Noise(400<<10))
		w.Within(10*time.Second, "the write fails", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, command.EdgeCannotWrite) })
		if status := e.Status().Status; status == "level" {
			w.Errorf("the status is %s", status)
		}
		w.Must(n1.KV().RemoveEdge(w.Ctx, e.Name))
		w.Within(10*time.Second, "the edge exits", e.HasExited)
	})
}

func TestEdge_AppliesRevocationsThatItCannotStore(t *testing.T) {
	for _, fault := range []string{"full", "read-only"} {
		t.Run(fault, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				n1.Limit("shop", "kept/", "withdrawn/")
				n1.Put("kept/key", "value")
				n1.Put("withdrawn/key", "value")
				token := n1.CreateToken("leaked", "shop")
				e := w.AddEdges("shop", 1)[0]
				fail, mend := agenttest.OnSmallDisk(e)
				w.Start(e)
				if fault == "read-only" {
					agenttest.Stop(e)
					e.Remount(syscall.MS_RDONLY)
					mend = func() { e.Remount(0) }
					agenttest.Launch(e)
				} else {
					fail()
				}
				value := w.Noise(400 << 10)
				n1.Put("kept/large", value)
				w.Within(10*time.Second, "the write fails", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, command.EdgeCannotWrite) })
				time.Sleep(10 * time.Second)

				works := func() bool { _, _, err := e.As(token.SecretID).Get(w.Ctx, "kept/key"); return err == nil }
				if !works() {
					w.Fatal("the token does not work before it is deleted")
				}
				_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
				w.Must(err)
				n1.Limit("shop", "kept/")
				expectRevoked := func() {
					w.Helper()
					w.Within(5*time.Second, "the prefix is withdrawn", func() bool { return slices.Equal(e.Status().Edge.Subset, []string{"kept/"}) })
					e.Expect("kept/key", "value")
					if works() {
						w.Fatal("the deleted token works")
					}
				}
				expectRevoked()
				if problem := n1.Reports()[e.Name].Problem; strings.Contains(problem, "withdrawn prefix") != (fault == "read-only") {
					w.Errorf("the edge reports %q", problem)
				}
				w.CutOff("shop")
				if fault == "full" {
					agenttest.Stop(e)
					agenttest.Launch(e)
					w.AwaitValue(agenttest.SettleTime, "kept/key", "value", e)
					expectRevoked()
				}
				if s := e.Status(); strings.Contains(s.Degraded, "cannot record revocations") != (fault == "read-only") {
					w.Errorf("the edge is degraded because %q", s.Degraded)
				}
				mend()
				w.Within(time.Minute, "the edge notices the repair", func() bool { return !strings.Contains(e.Status().Degraded, "cannot write") })
				agenttest.Stop(e)
				agenttest.Launch(e)
				expectRevoked()
				w.Heal()
				w.AwaitValue(agenttest.SettleTime, "kept/large", value, e)
			})
		})
	}
}

func TestEdge_RestartsCutOffWithALostIdentity(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "old")
		e := w.StartEdge("shop")
		id := n1.Reports()[e.Name].ID
		w.CutOff("shop")
		for _, lose := range []func(string) error{agenttest.Tear, os.Remove} {
			agenttest.Stop(e)
			w.Must(lose(filepath.Join(e.Config.DataDir, "identity.json")))
			agenttest.Launch(e)
			w.AwaitValue(agenttest.SettleTime, "key", "old", e)
		}
		w.Heal()
		n1.Put("key", "new")
		w.AwaitValue(agenttest.SettleTime, "key", "new", e)
		if now := n1.Reports()[e.Name]; now.ID != id || now.Problem != "" {
			w.Errorf("the edge %s has become %+v", id, now)
		}
	})
}

func TestSite_RestartsOnAReadOnlyDiskWithoutItsLockFile(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		for _, h := range []*agenttest.Host{w.AddEdges("shop", 1)[0], w.Add("east-1", "east", command.RoleLearner, n1)} {
			agenttest.OnDisk(h, "400m")
			w.Start(h)
			w.AwaitConnected(h)
			agenttest.Stop(h)
			w.Must(os.Remove(filepath.Join(h.Config.DataDir, datadir.LockFile)))
			h.Remount(syscall.MS_RDONLY)
			agenttest.Launch(h)
			w.AwaitStaleRead(h)
			h.Remount(0)
			_, shared := datadir.LockShared(h.Config.DataDir)
			if _, err := datadir.OpenReadOnly(h.Config.DataDir, hclog.NewNullLogger()); err == nil || shared == nil {
				w.Fatalf("the directory of %s is not locked: %v, %v", h, err, shared)
			}
			n1.Put("key", h.Name)
			w.AwaitValue(time.Minute, "key", h.Name, h)
		}
	})
}

func TestEdge_WithFullDiskAppliesRevocationsAtOnce(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		e := w.AddEdges("shop", 1)[0]
		fill, _ := agenttest.OnSmallDisk(e)
		w.Start(e)
		fill()
		n1.Put("large", w.Noise(400<<10))
		for _, name := range []string{"a", "b", "c"} {
			token := n1.CreateToken(name, "shop")
			works := func() bool { _, _, err := e.As(token.SecretID).Get(w.Ctx, "key"); return err == nil }
			time.Sleep(10 * time.Second)
			w.Within(agenttest.SettleTime, "the token works", works)
			_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
			w.Must(err)
			time.Sleep(time.Second)
			if works() {
				w.Fatal("the deleted token works")
			}
		}
	})
}
