// Replay runs simulated clusters so that a seed determines everything, including the order of goroutines. It
// builds the tests of package sim with an overlay that edits Go's runtime, and runs each seed in its own process.
// Use it through make replay and make replay-test; docs/contributing/replay.md explains them.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

var (
	seeds   = flag.Uint64("seeds", 1, "number of seeds, starting at HOLDFAST_SEED")
	limit   = flag.Duration("for", 0, "keep starting seeds for this long, whatever -seeds says")
	test    = flag.String("run", "", "test of package sim to run; by default, the seed chooses one")
	order   = flag.Uint64("order", 0, "first variant of each seed's schedule")
	orders  = flag.Uint64("orders", 1, "number of schedules to try for each seed")
	times   = flag.Int("times", 1, "number of runs of each seed, which must be identical")
	planted = flag.String("planted", "", "planted bug to activate")
	mustErr = flag.Bool("must-fail", false, "expect a checker to fail at least one seed")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	program, err := build(ctx)
	if err == nil {
		err = search(ctx, program)
	}
	_ = os.Remove(program)
	if err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

// goCommand runs the go command, and returns its output.
func goCommand(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}

// build compiles the tests of package sim with the overlay, and returns the path of the binary.
func build(ctx context.Context) (string, error) {
	if runtime.GOOS != "linux" {
		return "", errors.New("the simulation needs Linux")
	}
	goroot, err := goCommand(ctx, "env", "GOROOT")
	dir, absErr := filepath.Abs("bin/replay")
	if err := errors.Join(err, absErr, os.MkdirAll(dir, 0o755)); err != nil {
		return "", err
	}
	// Each search has its own binary, so that a replay of changed code does not affect it.
	program, bugs := filepath.Join(dir, fmt.Sprintf("sim-%d.test", os.Getpid())), overlay{}
	if *planted != "" {
		path, err := goCommand(ctx, "run", "./cluster-tests/plant")
		b, readErr := os.ReadFile(path)
		if err := errors.Join(err, readErr, json.Unmarshal(b, &bugs)); err != nil {
			return "", err
		}
		if !bugs.contains(fmt.Sprintf("Bug(%q)", *planted)) {
			return "", fmt.Errorf("no planted bug is called %q; docs/contributing/testing.md lists them", *planted)
		}
	}
	path, err := writeOverlay(goroot, dir, bugs)
	if err != nil {
		return "", err
	}
	if _, err := goCommand(ctx, "build", "-overlay", path, "crypto/rand"); err != nil && ctx.Err() == nil {
		return "", fmt.Errorf("cannot build the edited runtime in %s: %w", goroot, errMisfit)
	}
	_, err = goCommand(ctx, "test", "-c", "-vet=off", "-overlay", path, "-o", program, "./cluster-tests/sim")
	return program, err
}

// maxFailures ends a search, because the files of each failure stay in memory.
const maxFailures = 50

// search runs all seeds, one process for each CPU, and prints the failures and the totals.
func search(ctx context.Context, program string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var (
		queue, began = make(chan trial), time.Now()
		workers      sync.WaitGroup
		mu           sync.Mutex
		sum          totals
	)
	for range runtime.NumCPU() {
		workers.Go(func() {
			for t := range queue {
				results := t.repeat(ctx, program)
				mu.Lock()
				if ctx.Err() == nil {
					sum.add(t, results)
				}
				if sum.failed+sum.varied >= maxFailures {
					stop()
				}
				mu.Unlock()
			}
		})
	}
	for i := uint64(0); ctx.Err() == nil && ((*limit == 0 && i < *seeds) || time.Since(began) < *limit); i++ {
		for j := range *orders {
			queue <- newTrial(seed.Value()+i, *order+j)
		}
	}
	close(queue)
	workers.Wait()
	fmt.Printf("%d runs from seed %d simulated %v in %v: %d failed", sum.trials, seed.Value(), sum.virtual.Round(time.Second), time.Since(began).Round(time.Second), sum.failed)
	if *times > 1 {
		fmt.Printf(", and %d were identical %d times", sum.trials-sum.varied, *times)
	}
	fmt.Println()
	switch {
	case sum.varied > 0:
		return errors.New("some runs cannot be replayed exactly")
	case *mustErr && sum.found == 0:
		return errors.New("no checker has found the bug")
	case !*mustErr && sum.failed > 0:
		return errors.New("some runs have failed")
	}
	return ctx.Err()
}

type totals struct {
	trials, failed, varied int
	found                  int // the failures that a checker has reported
	virtual                time.Duration
}

// add counts and reports the runs of one trial.
func (s *totals) add(t trial, results []result) {
	first, last := results[0], results[len(results)-1]
	s.trials++
	s.virtual += first.virtual
	differences := first.differences(last)
	if last.err != nil {
		s.failed++
		if reports, _ := filepath.Glob(t.dir() + "/*/failures.txt"); len(reports) > 0 {
			s.found++
			if *mustErr && len(differences) == 0 {
				fmt.Printf("%v: a checker has found the bug, as it should\n", t)
				_ = os.RemoveAll(t.dir())
				return
			}
		}
		fmt.Printf("%s\n%v: %v\n", last.output, t, last.err)
	}
	if len(differences) > 0 {
		s.varied++
		fmt.Printf("%v: run %d differs from the first one (in %s.first) in %s\n", t, len(results), t.dir(), strings.Join(differences[max(len(differences)-3, 0):], ", "))
	}
	if last.err == nil && len(differences) == 0 && !isSingle() {
		_ = os.RemoveAll(t.dir())
		return
	}
	fmt.Printf("history, debug logs and data: %s\nreplay: %s\n\n", t.dir(), t.command())
}

// isSingle reports whether the user has asked for just one trial, and so wants its files.
func isSingle() bool { return *seeds == 1 && *orders == 1 && *limit == 0 }
