package applications

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	linkfault "github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

const (
	// patientRelease has a client that waits for its timeouts, and so is hardly affected by a bad link.
	patientRelease = "86617af0"
	largeValue     = 500_000
	// maxCost limits the bytes on the link for each byte of a large value, to detect a repeated transfer.
	// Two writes and two reads cost 1.09 with their headers, and a fifth transfer would raise that to 1.36. Pings and
	// session renewals on new connections add 0.02 to 0.12, depending on which packets the link drops.
	maxCost = 1.3
	// typeCost is for the CLI, whose second put reads the large value in order to keep its type.
	typeCost = 0.27
)

// badLink is a link on which no request should fail.
type badLink struct {
	name string
	// transfers makes the applications write and read a large value twice. Otherwise they are observed for a minute.
	transfers bool
	// interrupts is set if the link is down for longer than a new process waits for its connection. Whether a command
	// begins at such a time is chance, so those that could send nothing are not compared.
	interrupts bool
	// set gives the link the quality that it has at that time after the start.
	set func(link *harness.Link, elapsed time.Duration)
}

var badLinks = []badLink{
	{name: "lossy", set: func(link *harness.Link, _ time.Duration) {
		link.Set(linkfault.Link{Delay: 300 * time.Millisecond, Loss: 20})
	}},
	{name: "narrow", transfers: true, set: func(link *harness.Link, _ time.Duration) {
		link.Set(linkfault.Link{Delay: 150 * time.Millisecond, Rate: 32_000})
	}},
	{name: "queued", set: func(link *harness.Link, _ time.Duration) {
		link.SetUplink(linkfault.Link{Delay: 2800 * time.Millisecond})
	}},
	{name: "outages", interrupts: true, set: func(link *harness.Link, elapsed time.Duration) {
		var quality linkfault.Link
		for outage := 2 * time.Second; outage <= 5*time.Second && elapsed >= 0; outage += time.Second {
			if elapsed < outage {
				quality.Loss = 1000
			}
			elapsed -= outage + 10*time.Second
		}
		link.Set(quality)
	}},
}

// remoteApp is an application on a host of its own, behind a link of its own.
type remoteApp struct {
	*application
	route, host string
	kind        kind
	old         bool // it has the client of patientRelease
	link        *harness.Link
	cost        float64 // set once its transfers have ended
}

func TestFailover_BadLinkIsNoFault(t *testing.T) {
	requireSetup(t)
	results := &table{name: "links", cells: map[[2]string]string{}}
	for _, l := range badLinks {
		t.Run(l.name, func(t *testing.T) { measureLink(t, l, results) })
	}
	if len(results.columns) == 0 {
		t.Skip("no link was chosen")
	}
	t.Logf("failed requests; the logs are in %s\n%s", *outFlag, results)
	if err := results.save(len(badLinks)); err != nil {
		t.Error(err)
	}
}

func measureLink(t *testing.T, l badLink, results *table) {
	w, apps := startRemoteApps(t, l.name)
	carried := map[*remoteApp]int64{}
	for _, a := range apps {
		carried[a] = a.link.Carried()
		l.set(a.link, 0)
		a.note("--- link: " + l.name)
	}
	began := time.Now()
	if l.transfers {
		value := make([]byte, largeValue)
		rand.Read(value)
		w.Must(os.Rename(w.FileWith("value.new", string(value)), w.path("value")))
	}

	harness.Eventually(4*time.Minute, func() bool {
		for _, a := range apps {
			l.set(a.link, time.Since(began))
			if _, reads := a.count("get", began); a.cost == 0 && reads >= 2 {
				a.cost = float64(a.link.Carried()-carried[a]) / (4 * largeValue)
			}
		}
		transferring := l.transfers && slices.ContainsFunc(apps, func(a *remoteApp) bool { return a.cost == 0 })
		return time.Since(began) > time.Minute && !transferring
	})

	for pair := range slices.Chunk(apps, 2) {
		now, old := w.outcomeOf(pair[0], began), w.outcomeOf(pair[1], began)
		results.set(pair[0].row, l.name, now.String())
		results.set(pair[1].row, l.name, old.String())
		worse := now.failedWrites > old.failedWrites || now.failed > old.failed || (now.lost && !old.lost)
		worse = worse || (now.unsent > old.unsent && !l.interrupts)
		limit := maxCost
		if pair[0].kind == cli {
			limit += typeCost
		}
		costly := l.transfers && (now.cost == 0 || now.cost > limit)
		if worse || costly || now.failed+now.unsent == now.requests {
			t.Errorf("%s: %s, and with %s: %s", pair[0].row, now, patientRelease, old)
		}
	}
}

// startRemoteApps starts each client on each route, followed by its counterpart of patientRelease, and waits until all work.
func startRemoteApps(t *testing.T, name string) (*world, []*remoteApp) {
	var apps []*remoteApp
	var hosts []harness.Spec
	for _, route := range []string{listRoute, "HAProxy recipe", "nginx"} {
		for _, k := range []kind{goClient, cli} {
			for _, old := range []bool{false, true} {
				host := fmt.Sprint("shop", len(apps))
				apps = append(apps, &remoteApp{route: route, host: host, kind: k, old: old})
				hosts = append(hosts, harness.Spec{Name: host, Site: host})
			}
		}
	}
	binaries := map[bool]string{true: harness.Release(t, patientRelease)}
	programs := map[bool]string{false: buildLinkApp(t, ""), true: buildLinkApp(t, patientRelease)}
	w := newWorld(t, fault{name: name}, hosts...)
	binaries[false] = w.Bin
	for _, h := range w.Lab.Hosts { // A real WAN carries no ARP, which would time out here.
		w.Lab.In(h, "sh", "-c", "echo 3600000 > /proc/sys/net/ipv4/neigh/eth0/base_reachable_time_ms")
	}
	w.startRoutes()
	w.widenRoutes()
	addresses := map[string]string{
		listRoute:        w.urls("https", w.pool...),
		"HAProxy recipe": "https://proxy.test:8501",
		"nginx":          "https://proxy.test:443,https://proxy.test:444",
	}

	for i, a := range apps {
		w.Lab.Join("home", a.host, 0, 0)
		a.link = w.Lab.Links[i]
		a.application = &application{
			row: a.route + " | " + string(a.kind), activities: []string{"put", "lock"},
			store: w, lockKey: appload.LockPrefix + a.host, log: w.logFile(a.host),
		}
		if a.old {
			a.row += " of `" + patientRelease + "`"
		}
		a.note("--- " + a.row)
		if a.kind == cli {
			w.spawn(a.host, a, "bash", w.abs("testdata/link.sh"), binaries[a.old], a.host, addresses[a.route])
		} else {
			w.spawn(a.host, a, programs[a.old], a.host, addresses[a.route])
		}
	}
	for _, a := range apps {
		w.awaitWorking(a.application)
	}
	return w, apps
}

// buildLinkApp builds testdata/linkapp with the client of a commit, or with that of the working tree if commit is "".
func buildLinkApp(t *testing.T, commit string) string {
	dir := t.TempDir()
	program := filepath.Join(dir, "linkapp.bin")
	cmd := exec.Command("go", "build", "-o", program, "./testdata/linkapp")
	if commit != "" {
		const script = `git -C ../.. archive "$1" | tar x -C "$2" && cp -r testdata/linkapp "$2" && go build -C "$2" -o "$3" ./linkapp`
		cmd = exec.Command("sh", "-c", script, "sh", commit, dir, program)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", cmd, err, out)
	}
	return program
}

// count returns the number of failures of an activity after the given time, and the number of all its results.
func (a *remoteApp) count(activity string, since time.Time) (failed, all int) {
	h := a.history().after(since)
	failed = len(h.of(activity, "error"))
	return failed, failed + len(h.of(activity, "ok")) + len(h.of(activity, "unsent"))
}

// linkOutcome is a cell of the table.
type linkOutcome struct {
	requests, failed, failedWrites int
	unsent                         int  // writes that found no node
	lost                           bool // the lock
	cost                           float64
}

func (w *world) outcomeOf(a *remoteApp, since time.Time) linkOutcome {
	failedWrites, writes := a.count("put", since)
	failedReads, reads := a.count("get", since)
	lockErrors, _ := a.count("lock", since)
	return linkOutcome{
		requests: writes + reads, failed: failedWrites + failedReads, failedWrites: failedWrites,
		unsent: len(a.history().after(since).of("put", "unsent")),
		lost:   lockErrors > 0 || w.holder(a.lockKey) != a.session, cost: a.cost,
	}
}

func (o linkOutcome) String() string {
	text := fmt.Sprintf("%d of %d", o.failed, o.requests)
	if o.unsent > 0 {
		text += fmt.Sprintf(", %d unsent", o.unsent)
	}
	if o.cost > 0 {
		text += fmt.Sprintf(", %.2f", o.cost)
	}
	if o.lost {
		text += ", **lost**"
	}
	return text
}
