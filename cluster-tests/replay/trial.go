package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/store/datadir"
)

// mix lists the tests from which a seed chooses, each with its share of a hundred seeds.
var mix = []struct {
	test  string
	share int
}{
	{"TestSim", 66}, {"TestSimGreyFaults", 16}, {"TestSimOnDisks", 3}, {"TestSimSuccession", 3}, {"TestSimRollouts", 3},
	{"TestSimRecoveries", 2}, {"TestSimBetweenClusters", 2}, {"TestSimBlackouts", 2}, {"TestSimPromotionWithEdges", 2}, {"TestSimRaftFaults", 1},
}

// trial is one test with one seed and one schedule.
type trial struct {
	test        string
	seed, order uint64
}

func newTrial(seed, order uint64) trial {
	i := 0
	for n := rand.New(rand.NewPCG(seed, 0)).IntN(100); n >= mix[i].share; i++ {
		n -= mix[i].share
	}
	return trial{cmp.Or(*test, mix[i].test), seed, order}
}

func (t trial) String() string { return fmt.Sprintf("%s, seed %d, order %d", t.test, t.seed, t.order) }

// command returns the command that runs just this trial.
func (t trial) command() string {
	command := fmt.Sprintf("make replay HOLDFAST_SEED=%d RUN=%s ORDER=%d", t.seed, t.test, t.order)
	if *planted != "" {
		command += " PLANTED=" + *planted
	}
	if flag.NArg() > 0 {
		command += " SIM_FLAGS='" + strings.Join(flag.Args(), " ") + "'"
	}
	return command
}

// dir returns the trial's directory. It is the same in every run, because paths appear in messages between nodes.
func (t trial) dir() string {
	return fmt.Sprintf("/dev/shm/holdfast-replay-%d-%d-%08x", t.seed, t.order, crc32.ChecksumIEEE([]byte(t.command())))
}

// result holds the outcome, the output and the digests of one run of a trial.
type result struct {
	err     error
	output  string
	virtual time.Duration
	digests map[string]string // of the verdict, the schedule and each file
}

// differences names the parts in which two results differ.
func (r result) differences(other result) []string {
	all := maps.Clone(r.digests)
	maps.Copy(all, other.digests)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return r.digests[name] == other.digests[name] })
}

// repeat runs the trial as often as -times says, or until a run differs from the first.
func (t trial) repeat(ctx context.Context, program string) []result {
	results, kept := []result{t.run(ctx, program)}, t.dir()+".first"
	_ = os.RemoveAll(kept)
	if *times > 1 {
		_ = os.Rename(t.dir(), kept)
	}
	for len(results) < *times {
		results = append(results, t.run(ctx, program))
		if len(results[0].differences(results[len(results)-1])) > 0 && ctx.Err() == nil {
			return results
		}
	}
	_ = os.RemoveAll(kept)
	if ctx.Err() != nil {
		_ = os.RemoveAll(t.dir())
	}
	return results
}

// scheduleLine matches the summary that the edited runtime prints when a synctest bubble ends.
var scheduleLine = regexp.MustCompile(`schedule: (\d+)ns, .*`)

func (t trial) run(ctx context.Context, program string) (r result) {
	r.err = errors.Join(os.RemoveAll(t.dir()), os.Mkdir(t.dir(), 0o700))
	if r.err != nil {
		return r
	}
	args := []string{"-test.run", "^" + t.test + "$", "-test.parallel", "1", "-test.timeout", "30m", "-seeds", "1"}
	if t.seed%10 == 0 {
		args = append(args, "-length", "60s")
	}
	cmd := exec.CommandContext(ctx, program, append(args, flag.Args()...)...)
	cmd.Dir = "cluster-tests/sim"
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "TMPDIR="+t.dir(), "HOLDFAST_PLANTED="+*planted,
		fmt.Sprint("HOLDFAST_SEED=", t.seed), fmt.Sprintf("HOLDFAST_REPLAY=%d.%d", t.seed, t.order))
	out, err := cmd.CombinedOutput()
	r = result{err: err, output: string(out), digests: map[string]string{"the verdict": fmt.Sprint(err)}}
	for _, line := range scheduleLine.FindAllStringSubmatch(r.output, -1) {
		d, _ := time.ParseDuration(line[1] + "ns")
		r.virtual += d
		r.digests["the schedule"] += line[0]
	}
	if r.virtual == 0 && err == nil {
		r.err = errors.New("no cluster was simulated; the test does not exist, or needs /dev/fuse")
	}
	if *times > 1 {
		r.err = errors.Join(r.err, digestFiles(t.dir(), r.digests))
	}
	return r
}

// digestFiles adds the digest of each file under dir, except lock files and stack traces, which hold
// process IDs and addresses.
func digestFiles(dir string, digests map[string]string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == datadir.LockFile || d.Name() == "stacks" {
			return err
		}
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer f.Close()
		h := sha256.New()
		_, err = io.Copy(h, f)
		digests[name] = string(h.Sum(nil))
		return err
	})
}
