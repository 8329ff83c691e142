package clustertests

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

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
	specs := append(slices.Clone(voters), spec{"e1", "east", false, command.RoleLearner}, spec{"w1", "west", false, command.RoleLearner})
	for i := range 3 {
		specs = append(specs, spec{fmt.Sprint("till", i), "west", false, command.RoleEdge})
	}
	l := newLab(t, specs)
	for _, site := range sites {
		l.join("home", site, idleRoundTrip, 0)
	}
	c := newClusterWithEdges(t, specs, inLab(l))
	for _, n := range c.nodes {
		for i, arg := range n.args {
			if arg == "--join" && n.role == command.RoleEdge {
				n.args[i+1] = c.node("w1").raft
			}
		}
		c.start(n)
		if n.learner() {
			c.waitReady(n) // or an edge would fall back to a voter
		}
	}
	fmt.Println()
	var idle []wanTraffic
	for _, step := range []struct {
		name  string
		start func()
	}{{"no monitoring", func() {}}, {"Prometheus", c.monitor}, {"Prometheus and the web UI", c.keepUIOpen}} {
		step.start()
		time.Sleep(idleSettle)
		idle = l.measureSites(sites, func() { time.Sleep(idleWindow) })
		fmt.Printf("%s: a learner %v; one that feeds three edges %v\n", step.name, idle[0], idle[1])
		if max(idle[0].megabytesPerDay(), idle[1].megabytesPerDay()) > limit {
			t.Errorf("with %s, an idle learner costs more than %d MB a day", step.name, limit)
		}
	}
	doctor := l.measureWAN("east", c.doctorAtHome)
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
func (l *lab) measureSites(sites []string, run func()) []wanTraffic {
	traffic, once := make([]wanTraffic, len(sites)), sync.OnceFunc(run)
	var counting sync.WaitGroup
	for i, site := range sites {
		counting.Go(func() { traffic[i] = l.measureWAN(site, once) })
	}
	counting.Wait()
	return traffic
}

// measureWAN returns the traffic on a site's link while the given function runs.
func (l *lab) measureWAN(site string, run func()) wanTraffic {
	l.t.Helper()
	bytesBefore, packetsBefore := l.linkCounters(site)
	began := time.Now()
	run()
	bytes, packets := l.linkCounters(site)
	return wanTraffic{bytes - bytesBefore, packets - packetsBefore, time.Since(began)}
}

// linkCounters reads the kernel's counters of the device at a site's end of its link, and subtracts
// the Ethernet headers.
func (l *lab) linkCounters(site string) (bytes, packets uint64) {
	l.t.Helper()
	const ethernetHeader = 14
	i := slices.IndexFunc(l.links, func(w *link) bool { return w.site == site })
	if i < 0 {
		l.t.Fatalf("no link leads to site %s", site)
	}
	out, err := exec.Command("ip", "-n", l.hub, "-json", "-stats", "link", "show", fmt.Sprint("tap", 2*i+1)).Output()
	var devices []struct {
		Stats64 struct {
			RX, TX struct{ Bytes, Packets uint64 }
		}
	}
	if err == nil {
		err = json.Unmarshal(out, &devices)
	}
	if err != nil || len(devices) != 1 {
		l.t.Fatalf("read the counters of the link to %s: %v: %s", site, err, out)
	}
	s := devices[0].Stats64
	packets = s.RX.Packets + s.TX.Packets
	return s.RX.Bytes + s.TX.Bytes - ethernetHeader*packets, packets
}
