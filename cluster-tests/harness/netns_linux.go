package harness

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// Lab is a virtual network for one cluster. Each node runs on its own host, which is a network
// namespace. The hosts of a site share a bridge, and the bridges are connected by links that can
// have latency and packet loss. Firewall rules can separate any two hosts. A second network, which
// never has faults, connects the test to every host. Clients use that network, so any failure that
// they see is caused by the nodes.
//
//	n1 ───┐
//	n2 ───┼─ bridge home ─ link ─ bridge east ─── e1
//	n3 ───┘
//	test ─── bridge of the clients ─── n1, n2, n3, e1
//
// A lab needs root and the programs ip and nft.
type Lab struct {
	T      testing.TB
	name   string // prefix of all namespace and device names
	prefix string // of the addresses between nodes, such as "10.100.7."
	client string // prefix of the addresses that clients connect to
	Hub    string // the namespace that holds the bridges
	Hosts  map[string]*Host
	Sites  []string
	Links  []*Link
}

// Host is the network namespace in which one node runs.
type Host struct {
	Namespace string
	Addr      string
	Reached   string // address for clients
	port      string // the bridge's end of the host's veth pair
	cut       string // nftables rules set by block
	grey      string // nftables rules set by GreyHosts.SetGrey
}

// NewLab creates the network for the given nodes. It skips the test if the system does not allow
// that.
func NewLab(t testing.TB, nodes []Spec) *Lab {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: networks of namespaces need root")
	}
	for _, program := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("SKIPPED: networks of namespaces need the program %s", program)
		}
	}
	l := &Lab{T: t, name: fmt.Sprintf("hf%04x", rand.IntN(1<<16)), Hosts: map[string]*Host{}}
	second, third := rand.IntN(50), rand.IntN(256)
	l.prefix, l.client = fmt.Sprintf("10.%d.%d.", 100+second, third), fmt.Sprintf("10.%d.%d.", 150+second, third)
	l.Hub = l.name + "hub"
	if out, err := exec.Command("ip", "netns", "add", l.Hub).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no network namespaces here: %v: %s", err, out)
	}
	t.Cleanup(l.remove)
	OnInterrupt(t, l.remove)
	l.inHub("ip", "link", "add", clientBridge, "type", "bridge")
	l.inHub("ip", "link", "set", clientBridge, "up")
	for i, s := range nodes {
		if !slices.Contains(l.Sites, s.Site) {
			l.Sites = append(l.Sites, s.Site)
			l.inHub("ip", "link", "add", l.bridge(s.Site), "type", "bridge")
			l.inHub("ip", "link", "set", l.bridge(s.Site), "up")
		}
		h := &Host{Namespace: l.name + s.Name, Addr: fmt.Sprint(l.prefix, 10+i), Reached: fmt.Sprint(l.client, 10+i), port: fmt.Sprint(l.name, "p", i)}
		l.Hosts[s.Name] = h
		l.run("ip", "netns", "add", h.Namespace)
		l.plug(l.bridge(s.Site), h.port, h.Namespace, "eth0", h.Addr)
		l.plug(clientBridge, fmt.Sprint(l.name, "c", i), h.Namespace, "eth1", h.Reached)
		l.In(h, "ip", "link", "set", "lo", "up")
		l.In(h, "nft", "add table inet lab; add chain inet lab in { type filter hook input priority 0; }; add chain inet lab cut { type filter hook input priority 1; }")
	}
	l.plug(clientBridge, l.name+"pt", "", l.name+"t", l.client+"1")
	return l
}

// bridge returns the name of a site's bridge, which is short enough for a device name.
func (l *Lab) bridge(site string) string { return fmt.Sprint("br", slices.Index(l.Sites, site)) }

// clientBridge is the bridge of the clients' network.
const clientBridge = "brc"

// plug connects a bridge to a namespace with a veth pair. The namespace "" is the test's own.
func (l *Lab) plug(bridge, port, namespace, device, addr string) {
	l.T.Helper()
	l.run("ip", "link", "add", port, "netns", l.Hub, "type", "veth", "peer", "name", l.name+"x")
	l.inHub("ip", "link", "set", port, "master", bridge, "up")
	target := []string{"ip"}
	if namespace != "" {
		l.run("ip", "link", "set", l.name+"x", "netns", namespace)
		target = append(target, "-n", namespace)
	}
	for _, args := range [][]string{
		{"link", "set", l.name + "x", "name", device}, {"addr", "add", addr + "/24", "dev", device}, {"link", "set", device, "up"},
	} {
		l.run(append(slices.Clone(target), args...)...)
	}
}

func (l *Lab) run(command ...string) {
	l.T.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		l.T.Fatalf("%s: %v: %s", strings.Join(command, " "), err, bytes.TrimSpace(out))
	}
}

func (l *Lab) inHub(command ...string) {
	l.T.Helper()
	l.run(append([]string{"ip", "netns", "exec", l.Hub}, command...)...)
}

func (l *Lab) In(h *Host, command ...string) {
	l.T.Helper()
	l.run(append([]string{"ip", "netns", "exec", h.Namespace}, command...)...)
}

// remove deletes the network. All processes in it must have exited.
func (l *Lab) remove() {
	for _, line := range l.Links {
		line.cut()
	}
	exec.Command("ip", "link", "del", l.name+"t").Run()
	for _, h := range l.Hosts {
		exec.Command("ip", "netns", "del", h.Namespace).Run()
	}
	exec.Command("ip", "netns", "del", l.Hub).Run()
}

// InLab runs a cluster's nodes on the hosts of the lab.
func InLab(l *Lab) Option { return func(c *Cluster) { c.Lab = l } }

// filter adds an nftables rule on the host of the first node. The rule applies to packets that
// arrive from the second node.
func (l *Lab) filter(at, from *Node, rule string) {
	l.T.Helper()
	h := l.Hosts[at.Name]
	l.In(h, "nft", fmt.Sprintf("add rule inet lab in ip saddr %s %s", l.Hosts[from.Name].Addr, rule))
}

// Drop silently drops all packets from one node to another.
func (l *Lab) Drop(from, to *Node) { l.T.Helper(); l.filter(to, from, "drop") }

// Reject separates two nodes like a firewall that responds with TCP resets.
func (l *Lab) Reject(a, b *Node) {
	l.T.Helper()
	for _, pair := range [][2]*Node{{a, b}, {b, a}} {
		l.filter(pair[0], pair[1], "meta l4proto tcp reject with tcp reset")
	}
}

// Lose drops the given percentage of the packets from one node to another.
func (l *Lab) Lose(from, to *Node, percent int) {
	l.T.Helper()
	l.filter(to, from, fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

// ClearFilters removes all rules that filter has added.
func (l *Lab) ClearFilters() {
	l.T.Helper()
	for _, h := range l.Hosts {
		l.In(h, "nft", "flush chain inet lab in")
	}
}

// Block drops all packets along the given pairs. It replaces the pairs of the previous call, and
// leaves other rules alone.
func (l *Lab) Block(pairs []fault.Pair) error {
	rules := map[string]string{}
	for _, p := range pairs {
		rules[p.To] += fmt.Sprintf("add rule inet lab cut ip saddr %s drop\n", l.Hosts[p.From].Addr)
	}
	var wg sync.WaitGroup
	errs := make(chan error, len(l.Hosts))
	for name, h := range l.Hosts {
		if rules[name] == h.cut {
			continue
		}
		h.cut = rules[name]
		wg.Go(func() {
			errs <- h.nft("flush chain inet lab cut\n" + rules[name])
		})
	}
	wg.Wait()
	close(errs)
	var all []error
	for err := range errs {
		all = append(all, err)
	}
	return errors.Join(all...)
}

// Unplug takes a node's network link down if the boolean argument is true, and brings it up
// otherwise.
func (l *Lab) Unplug(n *Node, out bool) {
	l.T.Helper()
	state := "up"
	if out {
		state = "down"
	}
	l.inHub("ip", "link", "set", l.Hosts[n.Name].port, state)
}

// Link connects the bridges of two sites and emulates a WAN. Not every kernel includes netem, so
// the frames pass through this process, which reads them from a tap device at one end and writes
// them to a tap device at the other end after a delay.
type Link struct {
	Site    string // the site at the far end
	ends    [2]*os.File
	base    fault.Link                    // the link's quality without faults
	quality [2]atomic.Pointer[fault.Link] // towards the far end, and back
	carried atomic.Int64
	running sync.WaitGroup
	over    chan struct{}
	rand    *rand.Rand
}

// linkQueueBytes is the buffer size of a rate-limited link, which is about half a second of traffic
// on a slow link. Frames that do not fit are dropped, as on a real link.
const linkQueueBytes = 32 << 10

// Join connects two sites by a link with the given round-trip time. The parameter lossy is the
// number of frames per thousand that the link drops.
func (l *Lab) Join(a, b string, roundTrip time.Duration, lossy int) {
	l.T.Helper()
	w := &Link{Site: b, base: fault.Link{Delay: roundTrip / 2, Loss: lossy}, over: make(chan struct{}), rand: seed.Rand(l.T)}
	w.Set(fault.Link{})
	for i, site := range []string{a, b} {
		device := fmt.Sprintf("tap%d", 2*len(l.Links)+i)
		tap, err := tapIn(l.Hub, device)
		if err != nil {
			l.T.Skipf("SKIPPED: no tap devices here: %v", err)
		}
		w.ends[i] = tap
		l.inHub("ip", "link", "set", device, "master", l.bridge(site), "up")
	}
	l.Links = append(l.Links, w)
	for i := range w.ends {
		w.running.Go(func() { w.carry(w.ends[i], w.ends[1-i], &w.quality[i]) })
	}
}

// Set sets the link's quality to q, with the base delay and loss added.
func (w *Link) Set(q fault.Link) {
	q.Delay, q.Loss = q.Delay+w.base.Delay, q.Loss+w.base.Loss
	w.quality[0].Store(&q)
	w.quality[1].Store(&q)
}

// SetUplink sets the quality of the direction that leads away from the far end.
func (w *Link) SetUplink(q fault.Link) { w.quality[1].Store(&q) }

// Carried returns the size of all frames that the link has delivered, in both directions.
func (w *Link) Carried() int64 { return w.carried.Load() }

func (w *Link) cut() {
	close(w.over)
	for _, end := range w.ends {
		end.Close()
	}
	w.running.Wait()
}

// frame is an Ethernet frame in transit.
type frame struct {
	due  time.Time
	data []byte
}

// carry forwards frames from one end of the link to the other. It keeps their order, except for
// frames that it reorders on purpose.
func (w *Link) carry(from, to *os.File, quality *atomic.Pointer[fault.Link]) {
	inOrder, late := make(chan frame, 10_000), make(chan frame, 1_000) // further frames are dropped
	for _, way := range []chan frame{inOrder, late} {
		w.running.Go(func() {
			for {
				select {
				case f := <-way:
					time.Sleep(time.Until(f.due))
					to.Write(f.data)
					w.carried.Add(int64(len(f.data)))
				case <-w.over:
					return
				}
			}
		})
	}
	var free time.Time // when the link will have sent all queued frames
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		q := quality.Load()
		happens := func(of int) bool { return w.rand.IntN(1000) < of }
		if happens(q.Loss) {
			continue
		}
		data := bytes.Clone(buf[:n])
		if happens(q.Corrupt) {
			data[w.rand.IntN(n)] ^= 1 << w.rand.IntN(8)
		}
		if happens(q.Spoil) {
			w.corruptPayload(data)
		}
		now := time.Now()
		due := now.Add(q.Delay)
		if q.Rate > 0 {
			if free.Before(now) {
				free = now
			}
			if free.Sub(now).Seconds()*float64(q.Rate) > linkQueueBytes {
				continue
			}
			free = free.Add(time.Duration(float64(n) / float64(q.Rate) * float64(time.Second)))
			due = free.Add(q.Delay)
		}
		if q.Jitter > 0 {
			due = due.Add(time.Duration(w.rand.Int64N(int64(q.Jitter))))
		}
		way := inOrder
		if happens(q.Reorder) {
			way, due = late, due.Add(q.Delay+time.Millisecond)
		}
		copies := 1
		if happens(q.Duplicate) {
			copies = 2
		}
		for range copies {
			select {
			case way <- frame{due, data}:
			default:
			}
		}
	}
}

// corruptPayload flips two bits in the payload of a TCP/IPv4 frame. It sets one bit and clears
// another at the same position in two 16-bit words, which the TCP checksum cannot detect.
func (w *Link) corruptPayload(frame []byte) {
	const ethernet, tcp = 14, 6
	if len(frame) < ethernet+20 || frame[12] != 8 || frame[13] != 0 || frame[ethernet+9] != tcp {
		return
	}
	segment := frame[ethernet+4*int(frame[ethernet]&0xf):]
	if len(segment) < 20 || len(segment) <= 4*int(segment[12]>>4)+4 {
		return
	}
	carried := segment[4*int(segment[12]>>4):]
	for range 100 {
		a, b, bit := w.rand.IntN(len(carried)), w.rand.IntN(len(carried)), byte(1)<<w.rand.IntN(8)
		if a%2 == b%2 && (carried[a]^carried[b])&bit != 0 {
			carried[a] ^= bit
			carried[b] ^= bit
			return
		}
	}
}

// InNamespace calls open on a thread in a network namespace. Sockets and devices that it opens
// belong to that namespace.
func InNamespace[T any](namespace string, open func() (T, error)) (opened T, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		var ns *os.File
		if ns, err = os.Open("/run/netns/" + namespace); err != nil {
			return
		}
		defer ns.Close()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			opened, err = open()
		}
	}()
	<-done
	return opened, err
}

// tapIn creates a tap device in a namespace. Closing the file removes the device.
func tapIn(namespace, device string) (*os.File, error) {
	return InNamespace(namespace, func() (*os.File, error) {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return nil, err
		}
		r, err := unix.NewIfreq(device)
		if err == nil {
			r.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
			err = unix.IoctlIfreq(fd, unix.TUNSETIFF, r)
		}
		if err != nil {
			return nil, errors.Join(err, unix.Close(fd))
		}
		return os.NewFile(uintptr(fd), device), nil
	})
}

// Addresses returns the addresses on which a node listens for clients and for other nodes.
func (l *Lab) Addresses(name string) (http, raft string) {
	h := l.Hosts[name]
	return net.JoinHostPort(h.Reached, "8500"), net.JoinHostPort(h.Addr, "8300")
}

// Command returns the command line that runs a program on a node's host.
func (l *Lab) Command(name string, program string, args []string) (string, []string) {
	return "ip", append([]string{"netns", "exec", l.Hosts[name].Namespace, program}, args...)
}
