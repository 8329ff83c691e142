package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestReplica_ReportsAndAwaitsRoomForANewCopy(t *testing.T) {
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
