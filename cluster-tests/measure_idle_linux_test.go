package clustertests

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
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

// TestMeasureIdle measures the WAN traffic of an idle learner with default settings and TLS. Run it
// with make bench-idle.
func TestMeasureIdle(t *testing.T) {
	requireMeasureFlag(t, "make bench-idle")
	const limit = 100 // MB a day
	specs := append(slices.Clone(voters), spec{"e1", "east", false, command.RoleLearner})
	l := newLab(t, specs)
	l.join("home", "east", idleRoundTrip, 0)
	startCluster(t, specs, inLab(l), withTLSOn)
	idle := l.measureIdle("east", idleWindow)
	fmt.Printf("\nAn idle learner: %v\n", idle)
	if idle.megabytesPerDay() > limit {
		t.Errorf("an idle learner costs more than %d MB a day", limit)
	}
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

// measureIdle lets the nodes settle, and then counts the traffic on a site's link for the given
// time. The site may have any number and kind of nodes.
func (l *lab) measureIdle(site string, window time.Duration) wanTraffic {
	l.t.Helper()
	time.Sleep(idleSettle)
	return l.measureWAN(site, func() { time.Sleep(window) })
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
