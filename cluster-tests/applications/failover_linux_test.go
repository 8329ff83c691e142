package applications

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var (
	outFlag  = flag.String("failover", "", "run the tests, and write the table and the logs to this absolute `directory`")
	docsFlag = flag.String("docs", "", "`directory` of the manual, which gets the table")
)

// The applications are observed for more than twice the TTL of their locks, and longer while a required one is stuck.
const minWindow, maxWindow = 35 * time.Second, time.Minute

// patroniLoop is how long Patroni itself sleeps between two writes.
const patroniLoop = 2 * time.Second

// route is a way in which applications reach the cluster.
type route struct {
	name, url   string
	recommended bool // every client must survive on it
	clients     []kind
}

const listRoute, edgeRoute = "List", "Local edge" // their addresses depend on the world

// proxyRoute leads through holdfast proxy on the applications' host. Its pauses may exceed those of the Go client by proxyMargin.
const proxyRoute, proxyAddress, proxyMargin = "proxy", "127.0.0.1:8400", time.Second

var routes = []route{
	{proxyRoute, "http://" + proxyAddress, true, []kind{consulClient, python, patroni}},
	{"HAProxy recipe", "https://proxy.test:8501", true, []kind{goClient, cli, consulRetrying, python, patroni}},
	{edgeRoute, "", true, []kind{goClient, cli, consulClient, python, patroni}},
	{"DNS", "https://nodes.test:8501", false, []kind{goClient, cli, consulClient, python}},
	{"Service", "https://service.test:8501", false, []kind{goClient, cli, consulClient, python}},
	{"HAProxy defaults", "https://proxy.test:8502", false, []kind{goClient, cli, consulClient, python}},
	{"nginx", "https://proxy.test:443", false, []kind{goClient, cli, consulClient, python}},
	{"nginx and recipe", "https://proxy.test:444", false, []kind{goClient, consulRetrying}},
	{listRoute, "", false, []kind{goClient, cli, etcdTuned}}, // last, because gRPC backs off from hidden members
}

// fault is a failure of the node that all applications use.
type fault struct {
	name       string
	atLearner  bool // the victim is one of two learners, and not the leader
	needsDisks bool
	inject     func(w *world, c *harness.Cluster, victim *harness.Node)
}

var faults = []fault{
	{name: "killed", inject: func(_ *world, c *harness.Cluster, n *harness.Node) { c.Kill(n) }},
	{name: "frozen", inject: freeze},
	{name: "powered-off", inject: powerOff},
	{name: "cut-off", inject: cutFromVoters},
	{name: "restarted", inject: restart},
	{name: "hung-disk", inject: hangDisk, needsDisks: true},
	{name: "lost-uplink", inject: cutFromVoters, atLearner: true},
}

// freeze kills the node at the end, because the harness resumes a node through a fault switch, which etcd lacks.
func freeze(_ *world, c *harness.Cluster, n *harness.Node) {
	c.Pause(n)
	c.T.Cleanup(func() { c.Kill(n) })
}

func powerOff(_ *world, c *harness.Cluster, n *harness.Node) {
	c.Lab.Unplug(n, true)
	c.Kill(n)
}

func cutFromVoters(_ *world, c *harness.Cluster, n *harness.Node) {
	for _, voter := range harness.Without(c.Voters(), n) {
		c.Lab.Drop(n, voter)
		c.Lab.Drop(voter, n)
	}
}

// restart returns once the node has been told to stop.
func restart(_ *world, c *harness.Cluster, n *harness.Node) {
	c.Must(n.Signal(syscall.SIGTERM, nil))
	var restarting sync.WaitGroup
	c.T.Cleanup(restarting.Wait)
	restarting.Go(func() {
		if err := errors.Join(n.AwaitExit(minWindow), c.Launch(n)); err != nil {
			c.T.Error(err)
		}
	})
}

func hangDisk(w *world, _ *harness.Cluster, n *harness.Node) {
	disk := w.disks[n.Name]
	w.T.Cleanup(func() {
		// etcd would exit by itself at the error that ends the hang.
		err := n.Signal(syscall.SIGKILL, nil)
		disk.Release()
		w.Must(err)
	})
	harness.OnInterrupt(w.T, disk.Release)
	harness.FailDisk(disk, faultfs.Fault{Hang: true})
}

func requireSetup(t *testing.T) {
	if *outFlag == "" {
		long.LeaveTo(t, "make soak")
	}
	if os.Geteuid() != 0 {
		t.Fatal("this test needs root")
	}
	for _, program := range []string{"curl", "haproxy", "ip", "nft", "nginx", "openssl", "patroni", "unshare"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%v; make soak STAGES=failover installs the packages", err)
		}
	}
}

func TestFailover_ApplicationsSurvive(t *testing.T) {
	requireSetup(t)
	results := &table{name: "faults", cells: map[[2]string]string{}}
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) { measure(t, f, results) })
	}
	if len(results.columns) == 0 {
		t.Skip("no fault was chosen")
	}
	t.Logf("longest pause of writes / watches in seconds; the logs are in %s\n%s", *outFlag, results)
	if err := results.save(len(faults)); err != nil {
		t.Error(err)
	}
}

func measure(t *testing.T, f fault, results *table) {
	w := newWorld(t, f)
	w.startRoutes()
	var etcd *etcdCluster
	if !f.atLearner {
		w.add(w.Node(appHost), "--site", appHost, "--write-prefix", "app/")
		etcd = w.startEtcd()
		w.hide(etcd.pool[1:])
	}
	apps := w.startApplications(etcd)

	struck := map[store]time.Time{}
	if !f.atLearner {
		w.reveal(etcd.pool[1:])
		w.awaitEtcdClients(etcd)
		if w.leader() != w.pool[0] {
			t.Log("the leader has changed during the setup, so the victim is a follower")
		}
		f.inject(w, etcd.Cluster, etcd.pool[0])
		struck[etcd] = w.startChanges(etcd)
	}
	w.widenRoutes()
	f.inject(w, w.Cluster, w.pool[0])
	struck[w] = w.startChanges(w)
	for _, a := range apps {
		a.note(fmt.Sprintf("--- fault: %s (%s at %s)", f.name, w.pool[0], w.ip(w.pool[0].Name)))
	}

	isStuck := func(a *application) bool {
		_, survived := a.history().verdict(a.activities, struck[a.store], time.Now(), false)
		return a.required && !survived
	}
	harness.Eventually(maxWindow, func() bool { return time.Since(struck[w]) > minWindow && !slices.ContainsFunc(apps, isStuck) })
	for _, a := range apps {
		freed := a.session != "" && a.store.holder(a.lockKey) != a.session
		cell, survived := a.history().verdict(a.activities, struck[a.store], time.Now(), freed)
		results.set(a.row, f.name, cell)
		if a.required && !survived {
			t.Errorf("%s has not survived: %s", a.row, cell)
		}
	}
	compareWithGo(t, apps, struck[w])
}

// compareWithGo fails the test if an application behind the proxy has paused much longer than the Go client. A pause depends
// on where the fault finds a request, so the slowest of the routes on which that client fails over by itself counts.
func compareWithGo(t *testing.T, apps []*application, fault time.Time) {
	for _, activity := range []string{"put", "watch"} {
		pauses := map[string]time.Duration{}
		for _, a := range apps {
			if slices.Contains(a.activities, activity) {
				pauses[a.row], _ = a.history().lag(activity, fault, time.Now())
			}
		}
		own := max(pauses["List | Go"], pauses["DNS | Go"], pauses["Service | Go"])
		for k, sleep := range map[kind]time.Duration{consulClient: 0, python: 0, patroni: patroniLoop} {
			if pause := pauses[proxyRoute+" | "+string(k)]; pause > own+sleep+proxyMargin {
				t.Errorf("%s: the longest pause of %s is %v through the proxy, and %v with the Go client", k, activity, pause, own)
			}
		}
	}
}

// startApplications starts each client on each route that the world has, and waits until all work.
func (w *world) startApplications(etcd *etcdCluster) (apps []*application) {
	edge := w.Node(appHost)
	for _, r := range routes {
		switch {
		case r.name == listRoute:
			r.url = w.urls("https", w.pool...)
		case r.name == edgeRoute && !edge.Running():
			continue
		case r.name == edgeRoute:
			r.url = w.urls("https", edge)
		}
		first := len(apps)
		for _, k := range r.clients {
			if k != etcdTuned {
				apps = append(apps, w.startApplication(r, k, r.url, w, len(apps)))
			} else if etcd != nil {
				apps = append(apps, w.startApplication(r, k, w.urls("http", etcd.pool...), etcd, len(apps)))
			}
		}
		// Starting all routes at once would starve the nodes of CPU time.
		for _, a := range apps[first:] {
			w.awaitWorking(a)
		}
	}
	return apps
}

// startChanges keeps setting the watched key to the number of the current changeInterval, and returns when the first began.
func (w *world) startChanges(s store) time.Time {
	began := time.Now()
	written := 0
	w.every(changeInterval/20, func() {
		due := 1 + int(time.Since(began)/changeInterval)
		ctx, cancel := context.WithTimeout(w.T.Context(), changeInterval)
		defer cancel()
		if due > written && s.change(ctx, fmt.Sprint(due)) == nil {
			written = due
		}
	})
	return began
}
