package bench

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

// meter returns the CPU time that a process has used since it started.
type meter func() (time.Duration, error)

// reading is the result of one call to a meter, with the time of the call.
type reading struct {
	used time.Duration
	at   time.Time
	err  error
}

// meters holds one meter per process.
type meters []meter

// metersOf returns a meter for each server whose CPU time can be read, and an explanation for each
// of the other servers.
func metersOf(servers []address, p product, token string) (all meters, problems []string) {
	for _, a := range servers {
		m, err := meterOf(a, p, token)
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		all = append(all, m)
	}
	return all, problems
}

// read reads all meters concurrently.
func (all meters) read() []reading {
	readings := make([]reading, len(all))
	var done sync.WaitGroup
	for i, m := range all {
		done.Go(func() {
			used, err := m()
			readings[i] = reading{used: used, at: time.Now(), err: err}
		})
	}
	done.Wait()
	return readings
}

// cpuOf computes the CPU time per operation between two sets of readings, given the number of
// operations per second. problems describes the processes that have no meter.
func cpuOf(before, after []reading, perSecond float64, problems []string) CPU {
	c := CPU{Problems: problems}
	// A busy server is slow to report its CPU time, so the interval between the two readings
	// differs from server to server. Therefore compute each server's utilization over its own
	// interval, and add up the utilizations instead of the CPU times.
	var busy float64
	for i, b := range before {
		if err := errors.Join(b.err, after[i].err); err != nil {
			c.Problems = append(c.Problems, err.Error())
			continue
		}
		busy += float64(after[i].used-b.used) / float64(after[i].at.Sub(b.at))
	}
	if len(c.Problems) == 0 && len(before) > 0 && perSecond > 0 {
		each := busy / perSecond * 1e6
		c.MicrosecondsPerOperation = &each
	}
	return c
}

// meterOf returns a meter for a server. It prefers the server's metrics endpoint, which also works
// for remote servers, and falls back to looking for a local process.
func meterOf(a address, p product, token string) (meter, error) {
	fromMetrics := func() (time.Duration, error) { return readMetrics(a, p, token) }
	_, err := fromMetrics()
	if err == nil {
		return fromMetrics, nil
	}
	pid, notHere := processAt(a.host)
	if notHere != nil {
		return nil, fmt.Errorf("%s: %w, and %w", a.given, err, notHere)
	}
	return processMeter(pid), nil
}

func processMeter(pid int) meter {
	return func() (time.Duration, error) { return processTime(pid) }
}

const metricsTimeout = 5 * time.Second

func readMetrics(a address, p product, token string) (time.Duration, error) {
	if p.metrics == "" {
		return 0, errors.New("it has no metrics")
	}
	deadline := time.Now().Add(metricsTimeout)
	c, err := dial(a, deadline)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	var m message
	if _, err := c.Do(m.request("GET", p.metrics, fields(a.host, p.tokenField, token)), deadline); err != nil {
		return 0, err
	}
	for line := range bytes.Lines(c.body) {
		if text, ok := bytes.CutPrefix(line, []byte("process_cpu_seconds_total ")); ok {
			seconds, err := strconv.ParseFloat(string(bytes.TrimSpace(text)), 64)
			return time.Duration(seconds * float64(time.Second)), err
		}
	}
	return 0, fmt.Errorf("%s has no process_cpu_seconds_total", p.metrics)
}

// processTime returns the CPU time of a local process, read from /proc.
func processTime(pid int) (time.Duration, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := p.Stat()
	return time.Duration(stat.CPUTime() * float64(time.Second)), err
}

var errNotLocal = errors.New("its process was not found on this machine")

// processAt returns the ID of the local process that listens on host:port.
func processAt(host string) (int, error) {
	a, err := net.ResolveTCPAddr("tcp", host)
	if err != nil {
		return 0, err
	}
	ip, ok := netip.AddrFromSlice(a.IP)
	if !ok || !isLocal(ip.Unmap()) {
		return 0, errNotLocal
	}
	sockets := listeners(netip.AddrPortFrom(ip.Unmap(), uint16(a.Port)))
	all, _ := procfs.AllProcs()
	for _, p := range all {
		open, _ := p.FileDescriptorTargets()
		if !slices.ContainsFunc(open, func(target string) bool { return slices.Contains(sockets, target) }) {
			continue
		}
		if name, _ := p.Comm(); strings.HasPrefix(name, "docker-proxy") {
			return 0, errNotLocal // the real server runs in a container
		}
		return p.PID, nil
	}
	return 0, errNotLocal
}

func isLocal(ip netip.Addr) bool {
	if ip.IsLoopback() {
		return true
	}
	all, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(all, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == ip
	})
}

// listeners returns the sockets that accept connections to an address, in the form that the links
// in /proc/PID/fd use.
func listeners(to netip.AddrPort) (sockets []string) {
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		f, err := os.Open(table)
		if err != nil {
			continue
		}
		lines := bufio.NewScanner(f)
		for lines.Scan() {
			// The columns are "sl local_address rem_address st ... inode". State 0A is LISTEN.
			col := strings.Fields(lines.Text())
			if len(col) < 10 || col[3] != "0A" {
				continue
			}
			at, ok := parseProcNetAddress(col[1])
			if ok && at.Port() == to.Port() && (at.Addr().IsUnspecified() || at.Addr() == to.Addr()) {
				sockets = append(sockets, "socket:["+col[9]+"]")
			}
		}
		_ = f.Close()
	}
	return sockets
}

// parseProcNetAddress parses an address from /proc/net/tcp. The IP address is a sequence of 4-byte words in
// host byte order, which is assumed to be little-endian.
func parseProcNetAddress(text string) (netip.AddrPort, bool) {
	ip, port, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(ip)
	n, errPort := strconv.ParseUint(port, 16, 16)
	if err != nil || errPort != nil || len(b)%4 != 0 {
		return netip.AddrPort{}, false
	}
	for word := range slices.Chunk(b, 4) {
		slices.Reverse(word)
	}
	a, ok := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(a.Unmap(), uint16(n)), ok
}
