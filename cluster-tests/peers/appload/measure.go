package appload

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

// Result holds the measurements of a load.
type Result struct {
	PerSecond float64
	P50, P99  time.Duration
	CPU       time.Duration // of Config.PIDs, per operation; 0 if unknown
}

// measure repeats op in each goroutine, first for the warm-up and then for the measurement.
func measure(cfg Config, op func(goroutine int) error) (Result, error) {
	if _, err := repeat(cfg.Goroutines, cfg.WarmUp, op); err != nil {
		return Result{}, err
	}
	before, began := cpuTime(cfg.PIDs), time.Now()
	took, err := repeat(cfg.Goroutines, cfg.Duration, op)
	if err != nil {
		return Result{}, err
	}
	elapsed, used, n := time.Since(began), cpuTime(cfg.PIDs)-before, len(took)
	slices.Sort(took)
	return Result{PerSecond: float64(n) / elapsed.Seconds(), P50: took[n/2], P99: took[n*99/100], CPU: max(used, 0) / time.Duration(n)}, nil
}

// repeat calls op in each goroutine for the given time, but at least once, and returns the latencies.
func repeat(goroutines int, length time.Duration, op func(goroutine int) error) ([]time.Duration, error) {
	took, end := make([][]time.Duration, goroutines), time.Now().Add(length)
	err := concurrently(goroutines, func(i int) error {
		for began := time.Now(); took[i] == nil || began.Before(end); began = time.Now() {
			if err := op(i); err != nil {
				return err
			}
			took[i] = append(took[i], time.Since(began))
		}
		return nil
	})
	return slices.Concat(took...), err
}

// concurrently calls fn in n goroutines, waits for them, and returns one of their errors.
func concurrently(n int, fn func(i int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = fn(i) })
	}
	all.Wait()
	return cmp.Or(errs...)
}

// cpuTime returns the total CPU time of the processes, or 0 if /proc does not have it.
func cpuTime(pids []int) (total time.Duration) {
	const tick = time.Second / 100
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0
		}
		afterName := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		var user, system time.Duration
		if _, err := fmt.Sscan(string(afterName[11])+" "+string(afterName[12]), &user, &system); err != nil {
			return 0
		}
		total += (user + system) * tick
	}
	return total
}
