package monitoring

import (
	"encoding/json"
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

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// alertScenario breaks a healthy cluster and lists the alerts that must then fire.
type alertScenario struct {
	name  string
	fires []string
	// leads is the code and the subject of the first condition. It is empty if only the alerts can see the problem.
	leads string
	// remedy ends the problem. If it is set, the condition must be the only one, and must clear afterwards.
	remedy func(*monitoredCluster)
	shop   bool // the cluster also has the edge s1
	flags  []string
	// The function once breaks the cluster, and the function again runs before each scrape. Either
	// may be nil.
	once, again func(*monitoredCluster)
}

// monitoredCluster has three voters and the learner e1, whose disk can be made to fail. All nodes
// load their certificates from files.
type monitoredCluster struct {
	*harness.Cluster
	n1, e1 *harness.Node
	disk   *faultfs.FS
	issue  func(life time.Duration, uri string, hosts ...string) map[string]string
}

func (w *monitoredCluster) write() { harness.Put(w.n1, "k", time.Now().String(), "") }

var alertScenarios = []alertScenario{
	{name: "a voter dies", fires: []string{"VoterMissing"}, leads: "voter_unreachable n3",
		remedy: func(w *monitoredCluster) { w.Start(w.Node("n3")) },
		once:   func(w *monitoredCluster) { w.Kill(w.Node("n3")) }},
	{name: "a majority dies", fires: []string{"NoLeader", "RequestsFail"}, leads: "no_quorum cluster",
		remedy: func(w *monitoredCluster) { w.Start(w.Node("n2")); w.Start(w.Node("n3")) },
		once:   func(w *monitoredCluster) { w.Kill(w.Node("n2"), w.Node("n3")) }, again: (*monitoredCluster).write},
	{name: "all nodes die", fires: []string{"MetricsAbsent", "NodeDown"},
		once: func(w *monitoredCluster) { w.Kill(w.Nodes...) }},
	{name: "leaders keep dying", fires: []string{"FrequentElections"},
		again: func(w *monitoredCluster) {
			for range 3 {
				leader := w.WaitLeader()
				w.Kill(leader)
				w.WaitLeader(w.Others(leader, w.e1)...)
				w.Start(leader)
				w.WaitInSync(time.Minute)
			}
		}},
	{name: "a site is cut off", fires: []string{"LearnerUnreachable", "LearnerLosingLog"}, leads: "learner_unreachable e1",
		remedy: func(w *monitoredCluster) { w.Heal() },
		flags:  []string{"--log-retention-outage", "1m"},
		once: func(w *monitoredCluster) {
			w.CutOff("east")
			for range 400 {
				w.write()
			}
		}},
	{name: "a record rots where nobody can mend it", fires: []string{"CopyWrong"},
		once: func(w *monitoredCluster) {
			const rots = "to be found on disk"
			w.Wait(time.Minute, "a write succeeds", func() bool { return harness.Put(w.n1, "rots", rots, "").OK })
			w.WaitInSync(time.Minute)
			w.Stop(w.e1)
			w.Start(w.e1)
			w.WaitReady(w.e1)
			w.CutOff("east")
			w.e1.CorruptValue(w.T.(*testing.T), rots)
		},
		again: func(w *monitoredCluster) { harness.Read(w.e1, "rots", "stale") }},
	{name: "a disk fails", fires: []string{"DiskDown"}, leads: "disk_failed e1",
		remedy: func(w *monitoredCluster) { w.disk.Heal() },
		once:   func(w *monitoredCluster) { harness.FailDisk(w.disk, faultfs.Fault{}) }, again: (*monitoredCluster).write},
	{name: "a disk is slow", fires: []string{"DiskSlow"}, leads: "disk_slow e1",
		once: func(w *monitoredCluster) { harness.FailDisk(w.disk, faultfs.Fault{Delay: 600 * time.Millisecond}) }, again: (*monitoredCluster).write},
	{name: "a disk fills", fires: []string{"DiskFull"}, leads: "disk_full e1",
		remedy: func(w *monitoredCluster) { w.disk.SetFree(100 << 30) },
		once:   func(w *monitoredCluster) { w.disk.SetFree(64 << 20) }},
	{name: "a client leaves streams open", fires: []string{"FileDescriptorsLow"}, leads: "open_files_low e1",
		once: func(w *monitoredCluster) {
			w.Must(unix.Prlimit(w.e1.Proc.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1000, Max: 1000}, nil))
			for range 620 {
				conn, err := net.Dial("tcp", w.e1.HTTP)
				w.Must(err)
				w.T.Cleanup(func() { conn.Close() })
				fmt.Fprintf(conn, "GET /v1/changes/?stream HTTP/1.1\r\nHost: %s\r\n\r\n", w.e1.HTTP)
			}
		}},
	{name: "a certificate is left to expire", fires: []string{"CertificateExpiring"}, leads: "certificate_expiring e1",
		remedy: func(w *monitoredCluster) { w.issueCertificates(90*24*time.Hour, w.e1) },
		once:   func(w *monitoredCluster) { w.issueCertificates(48*time.Hour, w.e1) }},
	{name: "a key file is emptied", fires: []string{"CertificateNotRenewed"}, leads: "certificate_not_renewed e1",
		remedy: func(w *monitoredCluster) { w.issueCertificates(90*24*time.Hour, w.e1) },
		once:   func(w *monitoredCluster) { w.WriteFile("tls/e1/tls.key", "") }},
	{name: "a shop is offline", shop: true, fires: []string{"EdgeSiteUnreachable"}, leads: "site_unreachable shop",
		remedy: func(w *monitoredCluster) { w.Start(w.Node("s1")) },
		once:   func(w *monitoredCluster) { w.Kill(w.Node("s1")) }},
	{name: "a quota is full", fires: []string{"QuotaNearlyFull"}, leads: "quota_full team/",
		remedy: atNode("n1", "quota set team/ --keys 100"), once: atNode("n1", "kv put team/a 1", "quota set team/ --keys 1")},
	{name: "the store is full", flags: []string{"--max-data-size", "4096"}, fires: []string{"Critical"}, leads: "data_full cluster",
		remedy: atNode("n1", "kv delete large"), once: atNode("n1", "kv put large "+strings.Repeat("x", 4096))},
	{name: "locks are left paused", leads: "locks_paused cluster",
		remedy: atNode("n1", "operator lock-pause end --yes"), once: atNode("n1", "operator lock-pause indefinite --yes")},
	{name: "a learner is left paused", leads: "replication_paused e1",
		remedy: atNode("e1", "replica resume"), once: atNode("e1", "replica pause")},
	{name: "a clock jumps", fires: []string{"ClockSkew"}, leads: "clock_wrong e1",
		once: func(w *monitoredCluster) { w.e1.Clock.Jump(time.Hour) }},
	{name: "the backup's volume is not mounted", fires: []string{"JournalBehind"}, leads: "journal_failing backup",
		remedy: func(w *monitoredCluster) { w.Must(os.MkdirAll(filepath.Join(w.Dir, "volume", "backup"), 0o700)) },
		once:   func(w *monitoredCluster) { w.setBackup("volume/backup") }},
	{name: "the backup's key is lost", fires: []string{"BackupCheckFailed"}, leads: "backup_check_failed backup",
		once: func(w *monitoredCluster) {
			said, _, err := w.Run(time.Minute, w.n1, "backup", "journal", "keygen", filepath.Join(w.Dir, "key"))
			w.Must(err)
			_, _, err = w.Run(time.Minute, w.n1, "backup", "journal", "keygen", filepath.Join(w.Dir, "other"))
			w.Must(err)
			w.setBackup("backup", "--recipient", regexp.MustCompile(`age1\w+`).FindString(said), "--identity-file", filepath.Join(w.Dir, "other"),
				"--allow", "weaken-backup")
		}},
	{name: "the backup's files are deleted", fires: []string{"CoverageLost"}, leads: "coverage_lost backup",
		once: func(w *monitoredCluster) {
			w.Expect(w.n1, true, "", "backup", "set", "--to", filepath.Join(w.Dir, "emptied"), "--wait", "1m")
			w.Expect(w.n1, true, "", "kv", "put", "a", "1", "--journaled", "backup")
			w.Must(os.RemoveAll(filepath.Join(w.Dir, "emptied")))
		},
		again: (*monitoredCluster).write},
	{name: "a mirror's target dies", fires: []string{"JobTroubled"},
		once: func(w *monitoredCluster) {
			other := harness.StartCluster(w.T, harness.Voters[:1])
			_, _, err := w.Run(time.Minute, w.n1, "copy", "mirror", "", "--all", "--to", "http://"+other.Nodes[0].HTTP)
			w.Must(err)
			other.Kill(other.Nodes...)
		},
		again: (*monitoredCluster).write},
	{name: "a bad release on one node", fires: []string{"VersionsDiffer", "ReplicationStalled"},
		once: func(w *monitoredCluster) {
			w.e1.Bin = w.badRelease()
			w.Stop(w.e1)
			w.Start(w.e1)
			w.WaitInSync(time.Minute)
		},
		again: func(w *monitoredCluster) {
			harness.Put(w.n1, "large", strings.Repeat("x", 20_000), "")
			harness.Eventually(10*time.Second, func() bool { // the node repairs each stall within seconds, which slow scrapes would miss
				_, metrics, _ := harness.Get(w.T.Context(), w.WaitLeader(), "/metrics")
				return strings.Contains(string(metrics), `code="replication_stalled"`)
			})
		}},
}

// atNode returns a step that runs command lines at the named node.
func atNode(name string, lines ...string) func(*monitoredCluster) {
	return func(w *monitoredCluster) {
		for _, line := range lines {
			w.Expect(w.Node(name), true, "", strings.Fields(line)...)
		}
	}
}

func (w *monitoredCluster) setBackup(to string, flags ...string) {
	if _, said, err := w.Run(time.Minute, w.n1, append([]string{"backup", "set", "--wait", "0", "--to", filepath.Join(w.Dir, to)}, flags...)...); err != nil {
		w.T.Log(said)
	}
}

// badRelease builds a binary that fails to store large log entries, and returns its path.
func (w *monitoredCluster) badRelease() string {
	const head = "func (l *Log) StoreLogs(logs []*raft.Log) error {"
	file, err := filepath.Abs("../../node/internal/asynclog/asynclog.go")
	w.Must(err)
	source, err := os.ReadFile(file)
	w.Must(err)
	bad := w.WriteFile("bad.go", strings.Replace(string(source), head, head+"\nif len(logs[0].Data) > 10_000 { return raft.ErrLogNotFound }", 1))
	bin, err := harness.Build("bad-release", "-ldflags=-w -X main.version=bad", "-overlay", w.WriteFile("overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, file, bad)))
	w.Must(err)
	return bin
}

func (w *monitoredCluster) issueCertificates(life time.Duration, nodes ...*harness.Node) {
	for _, n := range nodes {
		for name, content := range w.issue(life, fmt.Sprintf("holdfast://%s/%s/%s", n.Site, n.Role, n.Name)) {
			w.WriteFile(filepath.Join("tls", n.Name, name), content)
		}
	}
}

// startMonitored starts a monitoredCluster and waits until it has no condition and no alert.
func startMonitored(t *testing.T, s alertScenario) (*monitoredCluster, *recording) {
	disks, onDisks := harness.WithDisks(t, "e1")
	specs := harness.AndLearner(harness.Voters)
	if s.shop {
		specs = append(specs, harness.Spec{Name: "s1", Site: "shop", Role: command.RoleEdge})
	}
	c := harness.NewCluster(t, specs, onDisks, harness.WithClocks, harness.WithFlags(s.flags...))
	c.SkipFinalCheck = true
	w := &monitoredCluster{c, c.Node("n1"), c.Node("e1"), disks["e1"], c.NewCA(365 * 24 * time.Hour)}
	t.Cleanup(w.disk.Heal)
	w.disk.SetFree(100 << 30)
	w.issueCertificates(90*24*time.Hour, c.Nodes...)
	for _, n := range c.Nodes {
		dir := filepath.Join(c.Dir, "tls", n.Name)
		n.Args = append(n.Args, "--tls", "files", "--tls-cert", dir+"/tls.crt", "--tls-key", dir+"/tls.key", "--tls-ca", dir+"/ca.crt")
		c.Start(n)
	}
	c.WaitInSync(time.Minute)
	w.awaitViews(w.write, "", true, textViews...)
	r := &recording{c: c}
	r.until(func() { w.write(); r.scrapes = nil }, "max_over_time(ALERTS[1d])")
	return w, r
}

func TestProblems_ShowInEveryViewUntilTheirRemedy(t *testing.T) {
	long.LeaveToSoak(t)
	needPromtool(t)
	for _, s := range alertScenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			w, r := startMonitored(t, s)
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
			if code, subject, ok := strings.Cut(s.leads, " "); ok {
				w.awaitViews(func() { do(s.again) }, s.leads, s.remedy != nil, allViews...)
				silent = append(silent, fmt.Sprintf(`absent(ALERTS{code=%q, subject=%q, alertstate="firing"})`, code, subject))
			}
			if s.remedy != nil {
				silent = append(silent, `count(ALERTS{code!="", severity!="info"}) > 1`)
			}
			r.until(func() { do(s.again) }, silent...)
			if s.remedy != nil {
				s.remedy(w)
				w.awaitViews(w.write, "", true, allViews...)
				r.until(w.write, `ALERTS{code!=""}`)
			}
		})
	}
	t.Run("each panel shows something", func(t *testing.T) {
		t.Parallel()
		w, r := startMonitored(t, alertScenario{})
		w.setBackup("backup")
		w.Expect(w.n1, true, "", "quota", "set", "team/", "--bytes", "1MiB")
		variables := strings.NewReplacer("$job", "holdfast", "$instance", ".*", "$__rate_interval", "5m")
		var empty []string
		for _, name := range []string{"holdfast-cluster.json", "holdfast-nodes.json"} {
			var dashboard struct {
				Panels []struct{ Targets [1]struct{ Expr string } }
			}
			file, err := os.ReadFile(monitoringDir + name)
			w.Must(err)
			w.Must(json.Unmarshal(file, &dashboard))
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
	cases, err := os.ReadFile("../../deploy/monitoring/rules_test.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, alert := range alerts {
		if strings.Contains(string(cases), `labels: '{alertname="Holdfast`+alert[1]+`"`) {
			continue // promtool fires it from recorded series
		}
		if slices.ContainsFunc(condition.Kinds(), func(k *condition.Kind) bool { return k.Alert == "Holdfast"+alert[1] }) {
			continue // all rules for conditions have the same form
		}
		if !slices.ContainsFunc(alertScenarios, func(s alertScenario) bool { return slices.Contains(s.fires, alert[1]) }) {
			t.Errorf("no scenario fires %s", alert[1])
		}
	}
}
