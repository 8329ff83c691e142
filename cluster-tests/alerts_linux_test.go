package clustertests

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

var alertsFlag = flag.Bool("alerts", false, "run TestAlerts (make alerts-test)")

// alertScenario breaks a healthy cluster and lists the alerts that must then fire.
type alertScenario struct {
	name  string
	fires []string
	// doctor is text that `holdfast doctor` must print. It is empty if doctor does not check for
	// this problem.
	doctor string
	flags  []string
	// The function once breaks the cluster, and the function again runs before each scrape. Either
	// may be nil.
	once, again func(*monitoredCluster)
}

// monitoredCluster has three voters and the learner e1, whose disk can be made to fail. All nodes
// load their certificates from files.
type monitoredCluster struct {
	*cluster
	n1, e1 *node
	disk   *faultfs.FS
}

func (w *monitoredCluster) write() { put(w.n1, "k", time.Now().String(), "") }

var alertScenarios = []alertScenario{
	{name: "a voter dies", fires: []string{"NodeDown", "VoterMissing", "LinkFaulty"}, doctor: "n3: the leader cannot reach",
		once: func(w *monitoredCluster) { w.kill(w.node("n3")) }},
	{name: "a majority dies", fires: []string{"NoLeader", "NodeNotReady", "RequestsFail"}, doctor: "no leader is known",
		once: func(w *monitoredCluster) { w.kill(w.node("n2"), w.node("n3")) }, again: (*monitoredCluster).write},
	{name: "all nodes die", fires: []string{"MetricsAbsent"},
		once: func(w *monitoredCluster) { w.kill(w.nodes...) }},
	{name: "leaders keep dying", fires: []string{"FrequentElections"},
		again: func(w *monitoredCluster) {
			for range 3 {
				leader := w.waitLeader()
				w.kill(leader)
				w.waitLeader(w.others(leader, w.e1)...)
				w.start(leader)
				w.waitInSync(time.Minute)
			}
		}},
	{name: "a site is cut off", fires: []string{"CopyStale", "LearnerUnreachable", "LearnerLosingLog"}, doctor: "e1: the node is cut off",
		flags: []string{"--log-retention-outage", "1m"},
		once: func(w *monitoredCluster) {
			w.cutOff("east")
			for range 400 {
				w.write()
			}
		}},
	{name: "a record rots where nobody can mend it", fires: []string{"CopyWrong"}, doctor: "corrupt range",
		once: func(w *monitoredCluster) {
			const rots = "to be found on disk"
			w.wait(time.Minute, "a write succeeds", func() bool { return put(w.n1, "rots", rots, "").ok })
			w.waitInSync(time.Minute)
			w.stop(w.e1)
			w.start(w.e1)
			w.waitReady(w.e1)
			w.cutOff("east")
			w.e1.corruptValue(w.t.(*testing.T), rots)
		},
		again: func(w *monitoredCluster) { read(w.e1, "rots", "stale") }},
	{name: "a disk fails", fires: []string{"DiskDown"}, doctor: "e1: the disk has failed",
		once: func(w *monitoredCluster) { failDisk(w.disk, faultfs.Fault{}) }, again: (*monitoredCluster).write},
	{name: "a disk is slow", fires: []string{"DiskSlow"}, doctor: "e1: the disk is slow: an append to the Raft log takes",
		once: func(w *monitoredCluster) { failDisk(w.disk, faultfs.Fault{Delay: 600 * time.Millisecond}) }, again: (*monitoredCluster).write},
	{name: "a disk fills", fires: []string{"DiskFull", "DiskFilling"}, doctor: "e1: the disk is full",
		once: func(w *monitoredCluster) { w.disk.SetFree(64 << 20) }},
	{name: "a client leaves streams open", fires: []string{"FileDescriptorsLow"}, doctor: "e1: the limit on open files and connections is",
		once: func(w *monitoredCluster) {
			w.must(unix.Prlimit(w.e1.proc.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1000, Max: 1000}, nil))
			for range 620 {
				conn, err := net.Dial("tcp", w.e1.http)
				w.must(err)
				w.t.Cleanup(func() { conn.Close() })
				fmt.Fprintf(conn, "GET /v1/changes/?stream HTTP/1.1\r\nHost: %s\r\n\r\n", w.e1.http)
			}
		}},
	{name: "certificates are left to end", fires: []string{"CertificateExpiring", "CertificateNotRenewed"}, doctor: "the certificate expires in",
		once: func(w *monitoredCluster) { w.issueCertificates(48 * time.Hour); w.writeFile("tls/e1/tls.key", "") }},
	{name: "a clock jumps", fires: []string{"ClockSkew"}, doctor: "e1: the node's clock differs",
		once: func(w *monitoredCluster) { w.e1.clock.Jump(time.Hour) }},
	{name: "the backup's volume is not mounted", fires: []string{"JournalBehind", "BackupNotChecked"}, doctor: "journal backup is",
		once: func(w *monitoredCluster) { w.setBackup("volume/backup") }},
	{name: "the backup's key is lost", fires: []string{"BackupCheckFailed"}, doctor: "trial restore has failed",
		once: func(w *monitoredCluster) {
			said, _, err := w.run(time.Minute, w.n1, "journal", "keygen", filepath.Join(w.dir, "key"))
			w.must(err)
			_, _, err = w.run(time.Minute, w.n1, "journal", "keygen", filepath.Join(w.dir, "other"))
			w.must(err)
			w.setBackup("backup", "--recipient", regexp.MustCompile(`age1\w+`).FindString(said), "--identity-file", filepath.Join(w.dir, "other"))
		}},
	{name: "the backup's files are deleted", fires: []string{"CoverageLost"}, doctor: "lost backup coverage: ",
		once: func(w *monitoredCluster) {
			w.expect(w.n1, true, "", "backup", "set", "--to", filepath.Join(w.dir, "emptied"), "--wait", "1m")
			w.expect(w.n1, true, "", "kv", "put", "a", "1", "--journaled", "backup")
			w.must(os.RemoveAll(filepath.Join(w.dir, "emptied")))
		},
		again: (*monitoredCluster).write},
	{name: "a mirror's target dies", fires: []string{"JobTroubled"},
		once: func(w *monitoredCluster) {
			other := startCluster(w.t, voters[:1])
			_, _, err := w.run(time.Minute, w.n1, "mirror", "", "--to", "http://"+other.nodes[0].http)
			w.must(err)
			other.kill(other.nodes...)
		},
		again: (*monitoredCluster).write},
	{name: "a bad release on one node", fires: []string{"VersionsDiffer", "ReplicationStalled"}, doctor: "versions differ",
		once: func(w *monitoredCluster) {
			w.e1.bin = w.badRelease()
			w.stop(w.e1)
			w.start(w.e1)
			w.waitInSync(time.Minute)
		},
		again: func(w *monitoredCluster) { put(w.n1, "large", strings.Repeat("x", 20_000), "") }},
}

func (w *monitoredCluster) setBackup(to string, flags ...string) {
	if _, said, err := w.run(time.Minute, w.n1, append([]string{"backup", "set", "--wait", "0", "--to", filepath.Join(w.dir, to)}, flags...)...); err != nil {
		w.t.Log(said)
	}
}

// badRelease builds a binary that fails to store large log entries, and returns its path.
func (w *monitoredCluster) badRelease() string {
	const head = "func (l *Log) StoreLogs(logs []*raft.Log) error {"
	file, err := filepath.Abs("../node/internal/asynclog/asynclog.go")
	w.must(err)
	source, err := os.ReadFile(file)
	w.must(err)
	bad := w.writeFile("bad.go", strings.Replace(string(source), head, head+"\nif len(logs[0].Data) > 10_000 { return raft.ErrLogNotFound }", 1))
	bin, err := build("bad-release", "-ldflags=-w -X main.version=bad", "-overlay", w.writeFile("overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, file, bad)))
	w.must(err)
	return bin
}

func (w *monitoredCluster) issueCertificates(life time.Duration) {
	issue := w.newIssuer(life)
	for _, n := range w.nodes {
		for name, content := range issue(fmt.Sprintf("holdfast://%s/%s/%s", n.site, n.role, n.name)) {
			w.writeFile(filepath.Join("tls", n.name, name), content)
		}
	}
}

// startMonitored starts a monitoredCluster and waits until no alert fires.
func startMonitored(t *testing.T, flags ...string) (*monitoredCluster, *recording) {
	disks, onDisks := withDisks(t, "e1")
	c := newCluster(t, threeSites[:4], onDisks, withClocks, withFlags(flags...))
	c.skipFinalCheck = true
	w := &monitoredCluster{c, c.node("n1"), c.node("e1"), disks["e1"]}
	t.Cleanup(w.disk.Heal)
	w.disk.SetFree(100 << 30)
	w.issueCertificates(90 * 24 * time.Hour)
	for _, n := range c.nodes {
		dir := filepath.Join(c.dir, "tls", n.name)
		n.args = append(n.args, "--tls", "files", "--tls-cert", dir+"/tls.crt", "--tls-key", dir+"/tls.key", "--tls-ca", dir+"/ca.crt")
		c.start(n)
	}
	c.waitInSync(time.Minute)
	r := &recording{c: c}
	r.until(func() { w.write(); r.scrapes = nil }, "max_over_time(ALERTS[1d])")
	return w, r
}

func TestAlerts(t *testing.T) {
	if !*alertsFlag {
		t.Skip("needs -alerts, and promtool")
	}
	for _, s := range alertScenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			w, r := startMonitored(t, s.flags...)
			do := func(step func(*monitoredCluster)) {
				if step != nil {
					step(w)
				}
			}
			var silent []string
			for _, name := range s.fires {
				silent = append(silent, fmt.Sprintf(`absent_over_time(ALERTS{alertname="Holdfast%s", alertstate="firing"}[1d])`, name))
			}
			do(s.once)
			r.until(func() { do(s.again) }, silent...)
			var said string
			defer func() { t.Log("doctor:\n" + said) }()
			w.wait(time.Minute, "doctor says "+s.doctor, func() bool {
				said, _, _ = w.run(time.Minute, w.n1, "doctor")
				return strings.Contains(said, s.doctor)
			})
		})
	}
	t.Run("each panel shows something", func(t *testing.T) {
		t.Parallel()
		w, r := startMonitored(t)
		w.setBackup("backup")
		variables := strings.NewReplacer("$job", "holdfast", "$instance", ".*", "$__rate_interval", "5m")
		var empty []string
		for _, name := range []string{"holdfast-cluster.json", "holdfast-nodes.json"} {
			var dashboard struct {
				Panels []struct{ Targets [1]struct{ Expr string } }
			}
			file, err := os.ReadFile(monitoringDir + name)
			w.must(err)
			w.must(json.Unmarshal(file, &dashboard))
			for _, p := range dashboard.Panels {
				empty = append(empty, "absent("+variables.Replace(p.Targets[0].Expr)+")")
			}
		}
		r.until(w.write, empty...)
	})
}

func TestAlertRules_EachHasAScenario(t *testing.T) {
	rules, err := os.ReadFile(monitoringDir + "rules.yaml")
	alerts := regexp.MustCompile(`alert: Holdfast(\w+)`).FindAllStringSubmatch(string(rules), -1)
	if len(alerts) == 0 {
		t.Fatal("no alerts: ", err)
	}
	cases, err := os.ReadFile("../deploy/monitoring/rules_test.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, alert := range alerts {
		if strings.Contains(string(cases), `labels: '{alertname="Holdfast`+alert[1]+`"`) {
			continue // promtool fires it from recorded series
		}
		if !slices.ContainsFunc(alertScenarios, func(s alertScenario) bool { return slices.Contains(s.fires, alert[1]) }) {
			t.Errorf("no scenario fires %s", alert[1])
		}
	}
}
