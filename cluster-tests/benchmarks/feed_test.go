package benchmarks

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// TestMeasureFeed measures the cost and the delivery latency of change streams. Run it with make
// bench-feed.
func TestMeasureFeed(t *testing.T) {
	requireMeasureFlag(t, "make bench-feed")
	eachReport(t, map[string]func(*testing.T, *report){"idle": measureIdleFeeds, "busy": measureBusyFeeds})
}

// feedRequest returns the HTTP request that opens a change stream.
func feedRequest(prefix string) []byte {
	return fmt.Appendf(nil, "GET /v1/changes/%s?stream HTTP/1.1\r\nHost: localhost\r\n\r\n", prefix)
}

// measureIdleFeeds measures a node's memory per idle stream.
func measureIdleFeeds(t *testing.T, r *report) {
	r.columns("streams", "KiB each at first", "KiB each at rest", "processor ms per s")
	c, n := startVoters(t, harness.LoneVoter)
	first, rest, used := idle(c, n, func(i int) []byte { return feedRequest(fmt.Sprintf("idle/%05d", i)) })
	r.row(idleWatchers, first, rest, used)
}

// seenChange is a revision and the time at which a client learned of it.
type seenChange struct {
	index uint64
	at    time.Time
}

// measureBusyFeeds measures the time from the acknowledgement of a write until each stream on its
// prefix has delivered it.
func measureBusyFeeds(t *testing.T, r *report) {
	r.columns("streams", "at", "writes per s", "told", "p50", "p99", "most", "processor ms per s and node")
	for _, at := range []string{"all voters", "the leader"} {
		t.Run(at, func(t *testing.T) {
			c := harness.StartCluster(t, harness.Voters)
			nodes := c.Nodes
			if at == "the leader" {
				nodes = []*harness.Node{c.WaitLeader()}
			}
			var (
				mu             sync.Mutex
				failed         []error
				acks           []seenChange
				told           [busyWatchers][]seenChange
				watch, writing sync.WaitGroup
			)
			const writes = busyWrites * int(busyTime/time.Second)
			fail := func(err error) {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, err)
			}
			for i := range told {
				conn, err := net.Dial("tcp", nodes[i%len(nodes)].HTTP)
				if err == nil {
					_, err = conn.Write(feedRequest("busy/"))
				}
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				watch.Go(func() {
					told[i] = make([]seenChange, 0, writes)
					if err := readIDs(conn, writes, &told[i]); err != nil {
						fail(err)
					}
				})
			}
			c.Wait(10*time.Second, "all streams are open", func() bool {
				open := 0
				for _, n := range nodes {
					open += c.RequestsInFlight(n) - 1
				}
				return open == busyWatchers
			})
			used := processorTime(c, c.Nodes[0]) + processorTime(c, c.Nodes[1]) + processorTime(c, c.Nodes[2])
			began := time.Now()
			for i := range busyWriters {
				writing.Go(func() {
					conn, err := bench.Dial(c.Nodes[i%len(c.Nodes)].HTTP, harness.DialTimeout)
					if err != nil {
						fail(err)
						return
					}
					defer conn.Close()
					for n := i; n < writes; n += busyWriters {
						time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / busyWrites)))
						if _, err := conn.Do(harness.PutRequest(fmt.Sprintf("busy/%03d", n%busyKeys), fmt.Append(nil, n)), time.Time{}); err != nil {
							fail(err)
							return
						}
						ack := seenChange{conn.Index, time.Now()}
						mu.Lock()
						acks = append(acks, ack)
						mu.Unlock()
					}
				})
			}
			writing.Wait()
			took := time.Since(began)
			used = processorTime(c, c.Nodes[0]) + processorTime(c, c.Nodes[1]) + processorTime(c, c.Nodes[2]) - used
			watch.Wait()
			if err := errors.Join(failed...); err != nil {
				t.Fatal(err)
			}
			slices.SortFunc(acks, func(a, b seenChange) int { return int(a.index) - int(b.index) })
			var delays []time.Duration
			for i := range told {
				for j, w := range acks {
					if told[i][j].index != w.index {
						t.Fatalf("stream %d told index %d where %d was due", i, told[i][j].index, w.index)
					}
					delays = append(delays, max(told[i][j].at.Sub(w.at), 0))
				}
			}
			slices.Sort(delays)
			r.row(busyWatchers, at, float64(writes)/took.Seconds(), len(delays), delays[len(delays)/2], delays[len(delays)*99/100], delays[len(delays)-1],
				millis(used)/took.Seconds()/float64(len(c.Nodes)))
		})
	}
}

// readIDs reads a stream until it has delivered the given number of changes, and appends them to
// the given slice.
func readIDs(conn net.Conn, changes int, told *[]seenChange) error {
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	var rest []byte
	b := make([]byte, 64<<10)
	for len(*told) < changes {
		n, err := conn.Read(b)
		now := time.Now()
		if err != nil {
			return errors.Join(err, io.ErrUnexpectedEOF)
		}
		rest = append(rest, b[:n]...)
		for {
			// Only the IDs of change events contain a dot.
			_, after, ok := bytes.Cut(rest, []byte("id: "))
			id, _, whole := bytes.Cut(after, []byte("\n"))
			if !ok || !whole {
				break
			}
			rest = after[len(id):]
			revision, _, isChange := bytes.Cut(id, []byte("."))
			if !isChange {
				continue
			}
			index, err := strconv.ParseUint(string(revision), 10, 64)
			if err != nil {
				return fmt.Errorf("id %q: %w", id, err)
			}
			*told = append(*told, seenChange{index, now})
		}
	}
	return nil
}
