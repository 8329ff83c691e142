package benchmarks

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

const (
	// idleSettle is how long a site is left alone before its idle traffic is counted, and idleWindow
	// is how long it is counted.
	idleSettle, idleWindow = 20 * time.Second, time.Minute
	// idleRoundTrip is the round-trip time of the emulated WAN.
	idleRoundTrip = 40 * time.Millisecond
)

// TestMeasureIdle measures the WAN traffic of idle learners with default settings and TLS, as more and more
// monitoring is added. The learner at west feeds three edges of its site, so the leader asks it about them.
// Run it with make bench-idle.
func TestMeasureIdle(t *testing.T) {
	requireMeasureFlag(t, "make bench-idle")
	const limit = 100 // MB a day
	sites := []string{"east", "west"}
	specs := append(slices.Clone(harness.Voters), harness.Spec{Name: "e1", Site: "east", Home: false, Role: command.RoleLearner}, harness.Spec{Name: "w1", Site: "west", Home: false, Role: command.RoleLearner})
	for i := range 3 {
		specs = append(specs, harness.Spec{Name: fmt.Sprint("till", i), Site: "west", Home: false, Role: command.RoleEdge})
	}
	l := harness.NewLab(t, specs)
	for _, site := range sites {
		l.Join("home", site, idleRoundTrip, 0)
	}
	c := harness.NewClusterWithEdges(t, specs, harness.InLab(l))
	for _, n := range c.Nodes {
		for i, arg := range n.Args {
			if arg == "--join" && n.Role == command.RoleEdge {
				n.Args[i+1] = c.Node("w1").Raft
			}
		}
		c.Start(n)
		if n.Learner() {
			c.WaitReady(n) // or an edge would fall back to a voter
		}
	}
	fmt.Println()
	var idle []wanTraffic
	for _, step := range []struct {
		name  string
		start func()
	}{{"no monitoring", func() {}}, {"Prometheus", func() { monitor(c) }}, {"Prometheus and the web UI", func() { keepUIOpen(c) }}} {
		step.start()
		time.Sleep(idleSettle)
		idle = measureSites(l, sites, func() { time.Sleep(idleWindow) })
		fmt.Printf("%s: a learner %v; one that feeds three edges %v\n", step.name, idle[0], idle[1])
		if max(idle[0].megabytesPerDay(), idle[1].megabytesPerDay()) > limit {
			t.Errorf("with %s, an idle learner costs more than %d MB a day", step.name, limit)
		}
	}
	doctor := measureWAN(l, "east", func() { doctorAtHome(c) })
	fmt.Printf("one run of doctor: %.0f kB\n", (float64(doctor.bytes)-float64(idle[0].bytes)*doctor.during.Seconds()/idle[0].during.Seconds())/1e3)
}

// wanTraffic is the traffic on a site's link during some time, in both directions. The bytes are
// those of whole IP packets, so they include TLS, TCP's headers and its acknowledgements.
type wanTraffic struct {
	bytes, packets uint64
	during         time.Duration
}

func (w wanTraffic) megabytesPerDay() float64 {
	return float64(w.bytes) / 1e6 * float64(24*time.Hour) / float64(w.during)
}

func (w wanTraffic) String() string {
	return fmt.Sprintf("%.1f MB a day, %.1f packets per second", w.megabytesPerDay(), float64(w.packets)/w.during.Seconds())
}

// measureSites is like measureWAN for several sites at once.
func measureSites(l *harness.Lab, sites []string, run func()) []wanTraffic {
	traffic, once := make([]wanTraffic, len(sites)), sync.OnceFunc(run)
	var counting sync.WaitGroup
	for i, site := range sites {
		counting.Go(func() { traffic[i] = measureWAN(l, site, once) })
	}
	counting.Wait()
	return traffic
}

// measureWAN returns the traffic on a site's link while the given function runs.
func measureWAN(l *harness.Lab, site string, run func()) wanTraffic {
	l.T.Helper()
	bytesBefore, packetsBefore := linkCounters(l, site)
	began := time.Now()
	run()
	bytes, packets := linkCounters(l, site)
	return wanTraffic{bytes - bytesBefore, packets - packetsBefore, time.Since(began)}
}

// linkCounters reads the kernel's counters of the device at a site's end of its link, and subtracts
// the Ethernet headers.
func linkCounters(l *harness.Lab, site string) (bytes, packets uint64) {
	l.T.Helper()
	const ethernetHeader = 14
	i := slices.IndexFunc(l.Links, func(w *harness.Link) bool { return w.Site == site })
	if i < 0 {
		l.T.Fatalf("no link leads to site %s", site)
	}
	out, err := exec.Command("ip", "-n", l.Hub, "-json", "-stats", "link", "show", fmt.Sprint("tap", 2*i+1)).Output()
	var devices []struct {
		Stats64 struct {
			RX, TX struct{ Bytes, Packets uint64 }
		}
	}
	if err == nil {
		err = json.Unmarshal(out, &devices)
	}
	if err != nil || len(devices) != 1 {
		l.T.Fatalf("read the counters of the link to %s: %v: %s", site, err, out)
	}
	s := devices[0].Stats64
	packets = s.RX.Packets + s.TX.Packets
	return s.RX.Bytes + s.TX.Bytes - ethernetHeader*packets, packets
}
