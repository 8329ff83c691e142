package transport

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// at returns the identity of a member of cluster "c" at the given site.
func at(site, name string) command.Hello {
	h := hello(name)
	h.Site = site
	return h
}

// sites starts n1 and n2 at the home site and e1 at site east. edit, if not nil, modifies the
// configuration of n1.
func sites(t *testing.T, edit func(*Config), h Handler) (n1, n2, e1 *Transport, b *addrBook) {
	b = newAddrBook()
	cfg := testConfig(t, b, at("home", "n1"))
	if edit != nil {
		edit(&cfg)
	}
	n1 = start(t, b, cfg, h)
	n2 = start(t, b, testConfig(t, b, at("home", "n2")), h)
	e1 = start(t, b, testConfig(t, b, at("east", "e1")), h)
	consume(n2, acknowledge)
	consume(e1, acknowledge)
	return n1, n2, e1, b
}

// slowLinkTo starts a relay that forwards perSecond bytes per second to the given address, and
// returns the relay's address. The relay has a small receive buffer.
func slowLinkTo(t *testing.T, to string, perSecond int) string {
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4<<10) })
	}}
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return relayOn(t, l, to, func(toServer bool, b []byte) int {
		if toServer {
			time.Sleep(time.Duration(float64(len(b)) / float64(perSecond) * float64(time.Second)))
		}
		return len(b)
	}).addr()
}

// A request succeeds over a slow link although it takes many times the timeout, with or without a
// pipeline. The test runs in real time, because only the kernel reports the progress of a socket.
func TestAppendEntries_DoesNotTimeOutWhileMakingProgress(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const perSecond = 32 << 10
	for _, site := range []string{"home", "east"} {
		t.Run(site, func(t *testing.T) {
			t.Parallel()
			b := newAddrBook()
			cfg := testConfig(t, b, at("home", "n1"))
			cfg.Timeout = time.Second
			n1 := start(t, b, cfg, nil)
			n2 := start(t, b, testConfig(t, b, at(site, "n2")), nil)
			consume(n2, acknowledge)
			b.set("n2", slowLinkTo(t, n2.Addr(), perSecond))
			value := randomBytes(8 * perSecond) // takes 8 s; the stall limit is 2 s
			began := time.Now()
			if err := n1.AppendEntries("n2", "n2", replication("n1", 1, 1, value), new(raft.AppendEntriesResponse)); err != nil {
				t.Errorf("request: %v", err)
			}
			if took := time.Since(began); took < 4*time.Second {
				t.Errorf("it took %v: the link was not slow", took)
			}
			p, err := n1.AppendEntriesPipeline("n2", "n2")
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if _, err := p.AppendEntries(replication("n1", 1, 2, value), new(raft.AppendEntriesResponse)); err != nil {
				t.Fatalf("pipeline: %v", err)
			}
			if f := soon(t, "answer", p.Consumer()); f.Error() != nil || f.Response().LastLog != 2 {
				t.Errorf("pipeline: %v, %+v", f.Error(), f.Response())
			}
			if limit := n1.peer("n2").appendLimit(); limit > 2*perSecond*int(requestTime/time.Second) {
				t.Errorf("the next request may carry %d bytes", limit)
			}
		})
	}
}

// A request without a response times out, even if the local kernel accepted all of it.
func TestAppendEntries_TimesOutWhenStalled(t *testing.T) {
	b := newAddrBook()
	cfg := testConfig(t, b, at("home", "n1"))
	cfg.Timeout = 100 * time.Millisecond
	n1 := start(t, b, cfg, nil)
	e1 := start(t, b, testConfig(t, b, at("east", "e1")), nil)
	stuck := make(chan struct{})
	defer close(stuck)
	consume(e1, func(raft.RPC) { <-stuck })
	for _, size := range []int{10, 256 << 10} {
		sent := later(func() error {
			return n1.AppendEntries("e1", "e1", replication("n1", 1, 1, randomBytes(size)), new(raft.AppendEntriesResponse))
		})
		if err := soon(t, "end of the request", sent); err == nil {
			t.Errorf("%d bytes: answered", size)
		}
	}
}

// On a local network, compression would cost more time than it saves.
func TestCompression_IsSkippedOnLocalNetwork(t *testing.T) {
	n1, _, _, _ := sites(t, nil, nil)
	e1 := n1.peer("e1")
	for i, far := range []bool{true, false, false} {
		e1.recordPing([]time.Duration{2 * lanRoundTrip, lanRoundTrip / 2, 2 * lanRoundTrip}[i]) // the last sample includes queuing delay
		before := e1.compressed.count().Requests
		if err := n1.AppendEntries("e1", "e1", replication("n1", 1, uint64(i+1), recordBytes(16<<10)), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if compressed := e1.compressed.count().Requests > before; compressed != far {
			t.Errorf("request %d: compressed %v", i, compressed)
		}
	}
}

// Large requests to another site are compressed and arrive intact. No other requests are
// compressed.
func TestCompression_AppliesToReplicationBetweenSites(t *testing.T) {
	n1, _, _, b := sites(t, nil, nil)
	got := make(chan []byte, 1)
	value := recordBytes(32 << 10)
	e2 := start(t, b, testConfig(t, b, at("east", "e2")), nil)
	consume(e2, func(rpc raft.RPC) {
		if a := rpc.Command.(*raft.AppendEntriesRequest); len(a.Entries) > 0 {
			got <- a.Entries[0].Data
		}
		acknowledge(rpc)
	})
	for _, to := range []string{"n2", "e1", "e2"} {
		id := raft.ServerID(to)
		for _, req := range []*raft.AppendEntriesRequest{heartbeat("n1", 1), replication("n1", 1, 1, value[:100]), replication("n1", 1, 1, value)} {
			if err := n1.AppendEntries(id, raft.ServerAddress(to), req, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatalf("%s: %v", to, err)
			}
			if to == "e2" && len(req.Entries) > 0 {
				if data := soon(t, "entry", got); !bytes.Equal(data, req.Entries[0].Data) {
					t.Error("it arrived as something else")
				}
			}
		}
		compressed := n1.Peers()[to].Packed
		if want := to == "e1" || to == "e2"; compressed.Requests != map[bool]uint64{true: 1}[want] {
			t.Errorf("%s: %+v", to, compressed)
		} else if want && (compressed.Plain < uint64(len(value)) || compressed.Wire > compressed.Plain*2/3) {
			t.Errorf("%s: %+v", to, compressed)
		}
	}
	// Incompressible data is not compressed again and again.
	for i := range 8 {
		pace := &n1.peer("e1").rate // reset the rate; loopback is too fast for compression
		pace.mu.Lock()
		pace.perSecond = 0
		pace.mu.Unlock()
		if err := n1.AppendEntries("e1", "e1", replication("n1", 1, uint64(i+2), randomBytes(16<<10)), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
	}
	if p := &n1.peer("e1").backoff; n1.Peers()["e1"].Packed.Requests != 1 || p.misses == 0 || p.misses > 2 {
		t.Errorf("%d tries, %+v", p.misses, n1.Peers()["e1"].Packed)
	}
}

func TestDecompress_RejectsCorruptBody(t *testing.T) {
	for name, body := range map[string][]byte{
		"nothing": {}, "no frame": {5, 1, 2, 3}, "too large": {0xff, 0xff, 0xff, 0xff, 0xff, 1},
	} {
		if _, err := new(decompressor).decompress(body); err == nil {
			t.Errorf("%s was taken", name)
		}
	}
}

// Replication and state transfers to a site together stay within the rate. Heartbeats, votes, calls
// and traffic within the home site are not delayed.
func TestWANRate_LimitsOnlyBulkDataToOtherSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const perSecond = 256 << 10
		noise := randomBytes(128 << 10)
		n1, _, e1, _ := sites(t, func(c *Config) { c.WANRate = perSecond }, handlerFuncs{copy: func(_ context.Context, _ command.Hello, _ []byte, w io.Writer) error {
			_, err := w.Write(noise)
			return err
		}})
		append1 := func(to string) error {
			return n1.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), replication("n1", 1, 1, noise), new(raft.AppendEntriesResponse))
		}
		began := time.Now()
		sent := later(func() error { return append1("e1") })
		copied := later(func() error { _, err := fetchFrom(t, e1, "n1"); return err })
		for range 10 {
			if err := n1.AppendEntries("e1", "e1", heartbeat("n1", 1), new(raft.AppendEntriesResponse)); err != nil {
				t.Error(err)
			}
			if err := n1.RequestVote("e1", "e1", &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 1}, new(raft.RequestVoteResponse)); err != nil {
				t.Error(err)
			}
			if _, err := n1.Call(within(t, testTimeout), "e1", 1, noise); err != nil {
				t.Error(err)
			}
			if err := append1("n2"); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(began); took > 700*time.Millisecond {
			t.Errorf("what is not to be held up took %v", took)
		}
		if err := soon(t, "replication", sent); err != nil {
			t.Error(err)
		}
		if err := soon(t, "copy", copied); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took < 900*time.Millisecond {
			t.Errorf("256 KiB at 256 KiB/s took %v", took)
		}
	})
}

func fetchFrom(t *testing.T, n *Transport, from string) ([]byte, error) {
	r, err := n.FetchTransfer(within(t, testTimeout), from, nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// On a link with an unlimited buffer, the window keeps the queue short and the link busy.
func TestWindow_AdaptsToLink(t *testing.T) {
	for name, link := range map[string]struct {
		perSecond float64 // bytes per second
		rtt       time.Duration
	}{
		"256 kbit/s, 200 ms": {32 << 10, 200 * time.Millisecond},
		"2 Mbit/s, 600 ms":   {256 << 10, 600 * time.Millisecond},
		"100 Mbit/s, 40 ms":  {12 << 20, 40 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			var w window
			now := time.Unix(0, 0)
			var longest time.Duration
			var carried float64
			const rounds = 200
			var took time.Duration
			for i := range rounds {
				// The whole window is in flight, and data beyond the link's capacity waits in the
				// queue.
				rtt := max(link.rtt, time.Duration(float64(w.bytes())/link.perSecond*float64(time.Second)))
				if i > rounds/2 {
					longest = max(longest, rtt-link.rtt)
					carried += float64(w.bytes())
					took += rtt
				}
				now = now.Add(rtt)
				w.adjust(now, rtt, link.rtt, true)
			}
			if longest > max(2*maxQueueDelay, link.rtt*3/4) {
				t.Errorf("others wait %v", longest)
			}
			if rate := carried / took.Seconds(); rate < link.perSecond*0.6 {
				t.Errorf("%.0f of %.0f bytes per second", rate, link.perSecond)
			}
		})
	}
}

func TestWindow_GrowsAgainOnALongerRoute(t *testing.T) {
	const before, after = 30 * time.Millisecond, time.Second
	var w window
	now := time.Unix(0, 0)
	w.adjust(now, before, before, false)
	for range 10 {
		now = now.Add(after)
		w.bytes()
		w.adjust(now, after, before, true) // the kernel still reports the old route's minimum
	}
	if size := w.bytes(); size < 1<<20 {
		t.Errorf("after ten round trips on a wide link the window has %d bytes", size)
	}
}

// On a link this slow, even the minimum window causes a long queue. That must not make the window
// creep up.
func TestWindow_StaysSmallOnAVerySlowLink(t *testing.T) {
	const perSecond, distance = 8 << 10, 50 * time.Millisecond
	var w window
	now := time.Unix(0, 0)
	for i := range 300 {
		rtt := distance + time.Duration(w.bytes())*time.Second/perSecond
		now = now.Add(rtt)
		w.adjust(now, rtt, distance, true)
		if i > 20 && w.bytes() > 2*minWindow {
			t.Fatalf("after %d round trips the window has %d bytes", i, w.bytes())
		}
	}
}

// The leader holds replication and heartbeats for a paused peer, and none of them reaches the
// peer's Raft. They resume as soon as the peer calls Announce.
func TestAppendEntries_IsHeldForPausedPeer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newAddrBook()
		var paused atomic.Bool
		paused.Store(true)
		cfg := testConfig(t, b, at("east", "e1"))
		cfg.Node.(*testNode).paused = paused.Load
		e1 := start(t, b, cfg, nil)
		offered := make(chan struct{}, 100)
		lcfg := testConfig(t, b, at("home", "n1"))
		lcfg.Node.(*testNode).beforeInstall = func(context.Context, string) error {
			if paused.Load() {
				return command.ErrPaused
			}
			offered <- struct{}{}
			return nil
		}
		n1 := start(t, b, lcfg, nil)
		reached := make(chan raft.RPC, 100)
		consume(e1, func(rpc raft.RPC) {
			reached <- rpc
			if _, install := rpc.Command.(*raft.InstallSnapshotRequest); install {
				rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
				return
			}
			acknowledge(rpc)
		})
		n1.SetLeading(true)
		var waiting []<-chan error
		for _, req := range []*raft.AppendEntriesRequest{heartbeat("n1", 1), replication("n1", 1, 1, []byte("x"))} {
			waiting = append(waiting, later(func() error { return n1.AppendEntries("e1", "e1", req, new(raft.AppendEntriesResponse)) }))
		}
		waiting = append(waiting, later(func() error {
			return n1.InstallSnapshot("e1", "e1", &raft.InstallSnapshotRequest{RPCHeader: header("n1"), Term: 1}, new(raft.InstallSnapshotResponse), bytes.NewReader(nil))
		}))
		eventually(t, "n1 knows that e1 is paused", func() bool { return n1.Link("e1").Paused })
		had := n1.Link("e1").BytesSent
		if err := e1.Announce(t.Context(), "n1"); err != nil { // n1 retries and is rejected again
			t.Fatal(err)
		}
		eventually(t, "n1 asked again", func() bool { return n1.Link("e1").BytesSent > had })
		for _, w := range waiting {
			select {
			case err := <-w:
				t.Fatalf("a request ended: %v", err)
			default:
			}
		}
		if len(reached) > 0 {
			t.Fatal("something reached the Raft of the paused node")
		}
		paused.Store(false)
		resumed := time.Now()
		if err := e1.Announce(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		for _, w := range waiting {
			if err := soon(t, "answer", w); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(resumed); took > pausedPollInterval/2 {
			t.Errorf("it went on after %v", took)
		}
		if n1.Link("e1").Paused {
			t.Error("n1 believes that e1 is paused")
		}
		// A node that has lost leadership stops holding requests.
		paused.Store(true)
		ended := later(func() error {
			return n1.AppendEntries("e1", "e1", replication("n1", 1, 2, []byte("y")), new(raft.AppendEntriesResponse))
		})
		eventually(t, "n1 knows that e1 is paused again", func() bool { return n1.Link("e1").Paused })
		n1.SetLeading(false)
		if err := soon(t, "end", ended); err == nil {
			t.Error("it was answered")
		}
	})
}

func TestReplicationRate_EstimatesProgress(t *testing.T) {
	const perSecond = 2 << 20
	var p replicationRate
	now := time.Now()
	if _, pace, _ := p.estimate(now); pace != 0 {
		t.Errorf("pace %.0f before anything was sent", pace)
	}
	p.record(256<<10, time.Millisecond) // quick, because the buffers were empty
	for i := range 3 {
		now = now.Add(2 * time.Second)
		p.record(2*perSecond, 2*time.Second)
		p.advance(uint64(i+1)*40, now, 2*time.Second)
		taken, pace, there := p.estimate(now.Add(time.Second))
		if taken != uint64(i+1)*40 || pace < perSecond || pace > perSecond*1.1 || there != pace {
			t.Errorf("request %d: up to %d at %.0f bytes per second, %.0f on their way", i, taken, pace, there)
		}
	}
	if _, pace, _ := p.estimate(now.Add(time.Minute)); pace != 0 {
		t.Errorf("pace %.0f though nothing was taken for a minute", pace)
	}
}

func TestCall_LargeRequestToAnotherSiteLeavesRoomForSmallOnes(t *testing.T) {
	n1, _, e1, b := sites(t, nil, handlerFuncs{})
	addr, _ := b.resolve("n1")
	uploading, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	var passed atomic.Int64
	var stalled atomic.Bool
	b.set(n1.hello().ID, newRelay(t, addr, func(toServer bool, b []byte) int {
		if toServer && passed.Add(int64(len(b))) > bulkRequest && stalled.CompareAndSwap(false, true) {
			close(uploading)
			<-release
		}
		return len(b)
	}).addr())
	large := later(func() error { _, err := e1.Call(t.Context(), "n1", 1, randomBytes(500_000)); return err })
	soon(t, "the upload", uploading)
	if _, err := e1.Call(within(t, testTimeout), "n1", 1, []byte("renew")); err != nil {
		t.Errorf("the small call: %v", err)
	}
	release <- struct{}{}
	if err := soon(t, "the large call", large); err != nil {
		t.Errorf("the large call: %v", err)
	}
}

func TestWindow_RestartsAfterIdlenessOrFailure(t *testing.T) {
	for name, c := range map[string]struct {
		inFlight, want int
		fails          bool
	}{
		"busy":         {1 << 20, maxWindow, false},
		"small writes": {100, firstWindow, false},
		"failure":      {1 << 20, firstWindow, true},
	} {
		now := time.Now()
		p := peer{window: window{size: maxWindow, used: now}}
		p.otherSite.Store(true)
		if c.fails {
			p.slowStart()
		}
		for d := time.Second; d < 2*speedLifetime; d += time.Second {
			p.window.use(now.Add(d), c.inFlight)
		}
		if got := p.window.bytes(); got != c.want {
			t.Errorf("%s: the window has %d bytes, want %d", name, got, c.want)
		}
	}
}
