package harness

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// Failures describes the failed requests of an operation, with one line for each kind of error.
func Failures(of string, o bench.Operation) (all []string) {
	sum := o.Count
	for _, n := range o.Errors {
		sum += n
	}
	for _, trouble := range slices.Sorted(maps.Keys(o.Errors)) {
		all = append(all, fmt.Sprintf("%s: %d of %d requests failed: %s", of, o.Errors[trouble], sum, trouble))
	}
	return all
}

// Sizes and durations of the measurements.
const (
	MeasureRuns   = 5
	MeasureTime   = 4 * time.Second
	MeasureWarmUp = 500 * time.Millisecond
	MeasureValue  = 256 // bytes
	MeasureKeys   = 10_000
)

// DialTimeout is the connection timeout of benchmark clients.
const DialTimeout = 2 * time.Second

// PutRequest returns the raw HTTP request that writes a key.
func PutRequest(key string, value []byte) []byte {
	return append(fmt.Appendf(nil, "PUT /v1/kv/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", key, len(value)), value...)
}

func GetRequest(key, query string) []byte {
	return fmt.Appendf(nil, "GET /v1/kv/%s?%s HTTP/1.1\r\nHost: localhost\r\n\r\n", key, query)
}

func MeasureKey(i int) string { return fmt.Sprintf("bench/%05d", i%MeasureKeys) }

// LoadStats holds the throughput and latencies of one run.
type LoadStats struct {
	Rate                 float64 // requests per second
	P50, P99, P999, Most time.Duration
}

// Drive sends requests over the given number of connections, spread evenly over the nodes. It warms
// up briefly, and then measures for the duration length.
//
// request returns the i-th request of a connection, or nil to stop that connection. The run ends
// early when all connections have stopped or one has failed. A run that ends during the warm-up
// returns zero statistics.
func Drive(length time.Duration, connections int, nodes []*Node, request func(connection, i int) []byte) (LoadStats, error) {
	var measuring, over atomic.Bool
	took := make([][]time.Duration, connections)
	failed := make([]error, connections)
	conns := make([]*bench.Conn, connections)
	for i := range conns {
		c, err := bench.Dial(nodes[i%len(nodes)].HTTP, DialTimeout)
		if err != nil {
			return LoadStats{}, err
		}
		defer c.Close()
		conns[i] = c
	}
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() {
			mine := make([]time.Duration, 0, 1<<14)
			defer func() { took[i] = mine }()
			for n := 0; !over.Load(); n++ {
				r := request(i, n)
				if r == nil {
					return
				}
				began := time.Now()
				status, err := c.Do(r, time.Time{})
				if err == nil && status != 200 {
					err = fmt.Errorf("status %d", status)
				}
				if err != nil {
					failed[i] = fmt.Errorf("request %.60q: %w", r, err)
					over.Store(true)
					return
				}
				if measuring.Load() {
					mine = append(mine, time.Since(began))
				}
			}
		})
	}
	ended := make(chan struct{})
	go func() { wg.Wait(); close(ended) }()
	select {
	case <-time.After(MeasureWarmUp):
	case <-ended:
	}
	measuring.Store(true)
	began := time.Now()
	select {
	case <-time.After(length):
	case <-ended:
	}
	elapsed := time.Since(began)
	over.Store(true)
	wg.Wait()
	if err := errors.Join(failed...); err != nil {
		return LoadStats{}, err
	}
	all := slices.Concat(took...)
	if len(all) == 0 {
		if elapsed < length {
			return LoadStats{}, nil
		}
		return LoadStats{}, errors.New("nothing was answered")
	}
	slices.Sort(all)
	return LoadStats{
		Rate: float64(len(all)) / elapsed.Seconds(),
		P50:  all[len(all)/2], P99: all[len(all)*99/100], P999: all[len(all)*999/1000], Most: all[len(all)-1],
	}, nil
}
