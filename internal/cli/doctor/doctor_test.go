package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func healthy() Cluster {
	c := Cluster{Sites: []command.Site{{Leader: true}}, Backups: Backups{Set: true, Checked: time.Now(), Restored: true}}
	for _, name := range []string{"n1", "n2", "n3"} {
		c.Sites[0].Servers = append(c.Sites[0].Servers, command.Server{Name: name, Voter: true, Version: "1"})
		c.Nodes = append(c.Nodes, Node{
			Name: name, ClusterID: "c", gauges: map[string]float64{"holdfast_disk_free_bytes": 1 << 40, "process_max_fds": 1e5},
			Replica: command.ReplicaStatus{Status: "level", TLS: &command.TLSState{Expires: time.Now().AddDate(0, 0, 20)}},
		})
	}
	return c
}

func TestDiagnose(t *testing.T) {
	var (
		h  Host
		c  Cluster
		n2 *Node
	)
	for i, scene := range []struct {
		harm func()
		want string
	}{
		{func() {}, ""},
		{func() { h = Host{Node: "n1", InUse: []string{":8500"}} }, ""},
		{func() { h = Host{Node: "n4", InUse: []string{":8500"}} }, "critical ports host, warning disks host, warning limits host"},
		{func() { h = Host{Unsynchronized: true, FileSystem: "NFS"} }, "warning disks host, note clocks host"},
		{func() { c = Cluster{Nodes: []Node{{Name: "n1", Unexamined: "Permission denied", denied: true}}} }, "warning access n1"},
		{func() { c = Cluster{} }, "critical members cluster"},
		{func() { c.Sites[0].Servers[1].State = "unreachable" }, "critical members n2"},
		{func() { c.Sites[0].Servers[1].Version = "2" }, "warning versions cluster"},
		{func() { c.Sites[0].Servers[1].Voter = false }, "note quorum cluster"},
		{func() { c.Backups = Backups{} }, "note backups cluster"},
		{func() { c.Backups.Failed = true }, "critical backups cluster"},
		{func() { c.Backups.Checked = time.Now().AddDate(0, 0, -2) }, "warning backups cluster"},
		{func() { c.Backups.Journals = map[string]string{"a": "level", "b": "silent"} }, "warning backups cluster"},
		{func() { n2.Replica.Refused = "by a newcomer" }, ""},
		{func() { n2.Replica.Refused, n2.Replica.Status = "by all", "cut-off" }, "critical members n2, warning lag n2"},
		{func() { c.Jobs.All = []Job{{State: command.JobFollowing}, {State: command.JobWaiting}} }, "warning jobs cluster"},
		{func() { c.Jobs.All = []Job{{State: command.JobDone}, {State: command.JobFailed}} }, "warning jobs cluster"},
		{func() { n2.Replica.TLS = nil }, "warning certificates n2"},
		{func() { c.Sites[0].Servers[1].TLS = command.TLSUnused }, "warning certificates n2"},
		{func() { n2.ClusterID = "d" }, "critical members n2"},
		{func() { n2.ClockOffset = -time.Minute }, "warning clocks n2"},
		{func() { n2.Replica.ClockProblem = "the host's clock is behind" }, "warning clocks n2"},
		{func() { n2.Replica.TLS = &command.TLSState{Invalid: true, Problem: "not yet valid"} }, "critical certificates n2"},
		{func() { n2.Replica.TLS.Expires = time.Now().AddDate(0, 0, 2) }, "warning certificates n2"},
		{func() { n2.Replica.TLS.Expires = time.Now().AddDate(0, 0, -2) }, "critical certificates n2"},
		{func() { c.Nodes[0].Replica.TLS.Lifetime, n2.Replica.TLS.Lifetime = "8760h0m0s", "720h0m0s" }, "warning certificates cluster"},
		{func() { c.Nodes[0].Replica.TLS.Lifetime, n2.Replica.TLS.Lifetime = "720h0m0s", "720h0m0s" }, ""},
		{func() { n2.Replica.Staleness = 60_000 }, "warning lag n2"},
		{func() { n2.Replica.Diverged = 7 }, "critical copies n2"},
		{func() { n2.Replica.TLS.Name = "holdfast://east/voter/n2" }, ""},
		{func() {
			c.Sites[0].Policy = &command.SitePolicy{ReadOnly: true}
			c.Nodes[0].Replica.TLS.Name, n2.Replica.TLS.Name = "holdfast://voter/learner/n1", "holdfast://east/voter/n2"
		}, "warning access n2"},
		{func() {
			c.Nodes[0].Replica.Safeguards = map[string]bool{"client-ca": true, "allow-nodes": false}
			n2.Replica.Safeguards = map[string]bool{"client-ca": false, "allow-nodes": false}
		}, "warning access n2"},
		{func() { n2.Replica.UnreachedRevision = 1e15 }, "critical locks n2"},
		{func() { n2.Replica.LocksWithheld = true }, "warning locks n2"},
		{func() { n2.Replica.LocksPaused = 9000 }, "warning locks n2"},
		{func() { c.Sites[0].Servers[1].Problem = command.NoRoomForCopy }, "warning disks n2"},
		{func() { n2.Replica.Problem = command.BackupOnDataDisk }, "warning backups n2"},
		{func() { n2.Replica.Problem = "it cannot listen; " + command.BackupNotResumed }, "warning ports n2, warning backups n2"},
		{func() {
			n2.Replica.Disk, n2.Replica.Degraded = command.DiskFailed, "torn (this learner keeps its data until it has fetched a new copy from the cluster)"
		}, "critical copies n2, warning links n2"},
		{func() { n2.Replica.Unguarded = true }, "critical access n2"},
		{func() { n2.gauges["process_open_fds"] = 7e4 }, "warning limits n2"},
		{func() { n2.gauges["holdfast_store_file_bytes"] = 2 << 40 }, "warning disks n2"},
		{func() {
			c.Sites[0].Leader, c.Nodes[0].NotReady, n2.Replica.Disk = false, "no leader", command.DiskFailed
		},
			"critical disks n2, critical quorum cluster, critical copies n1"},
	} {
		h, c = Host{}, healthy()
		n2 = &c.Nodes[1]
		scene.harm()
		var found []string
		for _, f := range Diagnose(h, c) {
			found = append(found, fmt.Sprintf("%s %s %s", f.Severity, f.Check, f.Where))
		}
		if got := strings.Join(found, ", "); got != scene.want {
			t.Errorf("scene %d: got %q, want %q", i, got, scene.want)
		}
	}
}
