package node_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// writeMuch writes enough data that a member that misses it fetches a delta at startup.
func (c *cluster) writeMuch(version int) {
	value := fmt.Sprint(version) + strings.Repeat("0123456789abcdef", 16<<10)
	for i := range 12 {
		many := &command.PutMany{}
		for k := range 4 {
			many.KVs = append(many.KVs, command.KV{Key: fmt.Sprint("k", i, "/", k), Value: []byte(value)})
		}
		c.propose(many)
	}
}

// fetchHook is a transport that lets a test intercept FetchTransferAddr.
type fetchHook struct {
	node.Transport
	open openAddr
}

type openAddr func(ctx context.Context, addr string, req []byte) (io.ReadCloser, error)

func (c fetchHook) FetchTransferAddr(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
	return c.open(ctx, addr, req)
}

// ownLog returns the first and last index of the member's log.
func (m *member) ownLog() (first, last uint64) {
	m.t.Helper()
	first, last, err := m.logs.Bounds()
	if err != nil {
		m.t.Fatal(err)
	}
	return first, last
}

func TestStartupDelta_CatchesUpVoter(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.write("before", "1")
		c.awaitInSync()
		m, other := c.followers()[0], c.followers()[1]
		m.wrapTransport = func(tr node.Transport) node.Transport {
			return fetchHook{tr, func(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
				r, err := tr.FetchTransferAddr(ctx, addr, req)
				if err == nil {
					c.write("during", "1") // not in the delta, so it must come from the log
				}
				return r, err
			}}
		}
		_, last := m.ownLog()
		m.stop()
		c.writeMuch(1)
		time.Sleep(3 * time.Second) // Until its next probe fails, the leader would check whether the new process is a copy.
		m.start()
		if got := m.n.Load().CatchUp(); got.Kind != "delta" || got.Records < 48 {
			t.Fatalf("it caught up by %+v", got)
		}
		c.awaitInSync()
		if first, _ := m.ownLog(); first != 0 && first <= last+1 {
			t.Errorf("its log begins at %d, and it ended at %d: what the delta brought came again", first, last)
		}
		// Now the member is needed for a majority, both for writes and for an election.
		leader := c.leader()
		other.stop()
		leader.mustPut("after", "1")
		if v, err := m.read("after", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "1" {
			t.Errorf("%q, %v", v, err)
		}
		other.start()
		leader.stop()
		if v, err := m.read("during", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "1" {
			t.Errorf("without the leader of before: %q, %v", v, err)
		}
		leader.start()
		c.awaitInSync()
		// After another restart, the state and the log must still be consistent.
		m.stop()
		m.start()
		c.awaitInSync()
	})
}

// However the delta fails, the member catches up from the log.
func TestStartupDelta_FallsBackToLog(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.awaitInSync()
		m := c.followers()[0]
		version := 0
		for name, open := range map[string]func(tr node.Transport) openAddr{
			"nobody answers": func(node.Transport) openAddr {
				return func(ctx context.Context, _ string, _ []byte) (io.ReadCloser, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
			},
			"the sender dies": func(tr node.Transport) openAddr {
				return func(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
					r, err := tr.FetchTransferAddr(ctx, addr, req)
					if err != nil {
						return nil, err
					}
					return endsIn(r, iotest.ErrReader(io.ErrUnexpectedEOF)), nil
				}
			},
			"the sender hangs": func(tr node.Transport) openAddr {
				return func(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
					r, err := tr.FetchTransferAddr(ctx, addr, req)
					if err != nil {
						return nil, err
					}
					return endsIn(r, untilDone{ctx}), nil
				}
			},
		} {
			version++
			m.stop()
			c.writeMuch(version)
			m.wrapTransport = func(tr node.Transport) node.Transport { return fetchHook{tr, open(tr)} }
			began := time.Now()
			m.start()
			if took := time.Since(began); took > testTimeout/4 {
				t.Errorf("%s: it started after %v", name, took)
			}
			if got := m.n.Load().CatchUp(); got.Kind == "delta" {
				t.Errorf("%s: it caught up by %+v", name, got)
			}
			c.awaitInSync()
		}
	})
}

// endsIn returns a stream that reads the first MiB from r, and the rest from the second reader.
func endsIn(r io.ReadCloser, end io.Reader) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, 1<<20), end), r}
}

// untilDone is a reader that blocks until ctx is done.
type untilDone struct{ ctx context.Context }

func (u untilDone) Read([]byte) (int, error) {
	<-u.ctx.Done()
	return 0, u.ctx.Err()
}
