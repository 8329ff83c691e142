package benchmarks

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// The categories to which a CPU sample is attributed. They are the columns of the table.
const (
	inKernel = iota
	inIdle
	inLoad
	inRuntime
	inChecksums
	inLibraries
	inOwnCode
	numCategories
)

const profileTime = 6 * time.Second

// TestMeasureProfile shows where CPU time goes under the loads of TestMeasurePeers, and measures
// the raw write rate of the disk. Run it with make bench-profile. It needs perf and permission to
// profile the whole machine.
func TestMeasureProfile(t *testing.T) {
	requireMeasureFlag(t, "make bench-profile")
	if out, err := exec.Command("perf", "record", "-a", "-e", "cpu-clock", "-o", filepath.Join(t.TempDir(), "try"), "true").CombinedOutput(); err != nil {
		t.Skipf("perf cannot watch this machine; install linux-perf and run as root: %v %s", err, out)
	}
	var table strings.Builder
	table.WriteString("| Load | Operations per second | Kernel, % | Idle, % | Load generator and other programs, % | Go scheduler and GC, % | Checksums, % | bbolt and hashicorp/raft, % | Other Holdfast code, % |\n|---|" + strings.Repeat("--:|", 1+numCategories) + "\n")
	var largeRate float64
	profile := func(t *testing.T, specs []harness.Spec, loads []peersLoad) {
		s := &harness.OwnSystem{Cluster: harness.StartCluster(t, specs)}
		p := &peersTurn{t: t, name: harness.OwnName, system: s}
		p.warmUp()
		for _, l := range loads {
			rate, shares := profileLoad(p, s, l)
			fmt.Fprintf(&table, "| %s | %s |", l.row(byClient), formatValue(rate, true))
			for _, share := range shares {
				fmt.Fprintf(&table, " %.0f |", 100*share)
			}
			table.WriteString("\n")
			if l.op == bench.Put {
				largeRate = max(largeRate, rate*float64(l.value))
			}
		}
	}
	t.Run("sites", func(t *testing.T) {
		profile(t, harness.AndLearner(harness.Voters), slices.DeleteFunc(slices.Clone(siteLoads), func(l peersLoad) bool { return l.op != bench.Put }))
	})
	for _, l := range heavyLoads {
		t.Run(l.what, func(t *testing.T) { profile(t, harness.Voters, []peersLoad{l}) })
	}
	files := 2 * len(harness.Voters)
	fmt.Fprintf(&table, "\nThree voters store values of 64 KiB at %.0f MB/s. Each value is written to %d files. For comparison, the disk writes that many plain files, synced after each MiB, at %.0f MB/s each.\n",
		largeRate/1e6, files, syncedWriteRate(t, files)/1e6)
	publication{name: "profile", text: table.String()}.publish(t)
}

// profileLoad runs a load under perf, and returns its operations per second and each category's
// share of the CPU time.
func profileLoad(p *peersTurn, s *harness.OwnSystem, l peersLoad) (rate float64, shares [numCategories]float64) {
	cfg := p.prepare(l, p.nodeAt(l.at))
	cfg.WarmUp, cfg.Duration = 0, profileTime
	data := filepath.Join(p.t.TempDir(), "perf.data")
	load := benchCommand(s, cfg, l.op, cfg.Addresses[0], byClient)
	res := p.benchIn(exec.Command("perf", append([]string{"record", "-q", "-a", "-g", "-F", "499", "-e", "cpu-clock", "-o", data, "--"}, load.Args...)...), cfg)
	script, err := exec.Command("perf", "script", "-i", data, "-F", "pid,ip,sym").Output()
	if err != nil {
		p.t.Fatal(err)
	}
	nodes := map[int]bool{}
	for _, n := range s.Nodes {
		nodes[n.Proc.Pid] = true
	}
	samples := strings.Split(strings.TrimSpace(string(script)), "\n\n")
	for _, sample := range samples {
		shares[categoryOf(sample, nodes)] += 1 / float64(len(samples))
	}
	return res.Operations[0].PerSecond, shares
}

var (
	checksumFrame  = regexp.MustCompile(`^(hash/crc32|crypto/.*sha256)`)
	interruptFrame = regexp.MustCompile(`softirq|interrupt|sysvec`)
	runtimeFrame   = regexp.MustCompile(`^(runtime|internal/runtime/|gogo|gcWriteBarrier)`)
	libraryFrame   = regexp.MustCompile(`^(go\.etcd\.io/bbolt|github\.com/hashicorp/raft)`)
)

// categoryOf classifies a sample of `perf script`, which consists of a process ID and one line per
// stack frame, innermost first. Work that Go's runtime and standard library do for a caller, such
// as allocating or copying, is attributed to the caller.
func categoryOf(sample string, nodes map[int]bool) int {
	process, frames, _ := strings.Cut(strings.TrimSpace(sample), "\n")
	pid, _ := strconv.Atoi(strings.TrimSpace(process))
	switch {
	case pid == 0 && !interruptFrame.MatchString(frames):
		return inIdle
	case strings.HasPrefix(strings.TrimSpace(frames), "ffff"):
		return inKernel
	case !nodes[pid]:
		return inLoad
	}
	category := inRuntime
	for frame := range strings.Lines(frames) {
		switch _, symbol, _ := strings.Cut(strings.TrimSpace(frame), " "); {
		case strings.HasSuffix(symbol, "Syscall6"): // the return from a system call
			return inKernel
		case checksumFrame.MatchString(symbol):
			return inChecksums
		case libraryFrame.MatchString(symbol):
			return inLibraries
		case strings.HasPrefix(symbol, "github.com/holdfast-db/"):
			return inOwnCode
		case !runtimeFrame.MatchString(symbol):
			category = inOwnCode // unless an outer frame decides otherwise
		}
	}
	return category
}

// syncedWriteRate writes to several files concurrently, syncing each after every MiB, and returns
// the bytes per second per file.
func syncedWriteRate(t *testing.T, files int) float64 {
	piece, dir := make([]byte, 1<<20), t.TempDir()
	_, _ = rand.Read(piece)
	var written atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for range files {
		all.Go(func() {
			f, err := os.CreateTemp(dir, "")
			for err == nil && time.Since(began) < profileTime/2 {
				if _, err = f.Write(piece); err == nil {
					err = f.Sync()
				}
				written.Add(int64(len(piece)))
			}
			_ = f.Close()
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	return float64(written.Load()) / float64(files) / time.Since(began).Seconds()
}

func TestCategoryOf_UsesInnermostMatchingFrame(t *testing.T) {
	const own, bolt = "\n\t4a github.com/holdfast-db/holdfast/store.f", "\n\t4b go.etcd.io/bbolt.g"
	for sample, want := range map[string]int{
		"  0\n\tffffffff81 default_idle":                inIdle,
		"  7\n\tffffffff81 ksys_write" + own:            inKernel,
		"  0\n\tffffffff81 handle_softirqs":             inKernel,
		"  7\n\t43 net/http.serve\n\t44 runtime.goexit": inOwnCode,
		"  8" + own:                              inLoad,
		"  7\n\t40 runtime.schedule":             inRuntime,
		"  7\n\t41 hash/crc32.update" + own:      inChecksums,
		"  7\n\t42 runtime.memmove" + bolt + own: inLibraries,
		"  7\n\t42 runtime.memmove" + own + bolt: inOwnCode,
	} {
		if got := categoryOf(sample, map[int]bool{7: true}); got != want {
			t.Errorf("%q: %d, want %d", sample, got, want)
		}
	}
}
