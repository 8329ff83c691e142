package transport

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// sender starts n2 with the given transfer rate limit, and n1 and n3 as receivers.
func sender(t *testing.T, bytesPerSecond int64, idle time.Duration, h Handler) (n1, n2, n3 *Transport) {
	b := newAddrBook()
	nodes := make(map[string]*Transport)
	for _, name := range []string{"n1", "n2", "n3"} {
		cfg := testConfig(t, b, hello(name))
		cfg.IdleTimeout = idle
		if name == "n2" {
			cfg.CopyRate = bytesPerSecond
		}
		nodes[name] = start(t, b, cfg, h)
	}
	return nodes["n1"], nodes["n2"], nodes["n3"]
}

// endless is a handler that streams random data until a write fails.
var endless = handlerFuncs{copy: func(_ context.Context, _ command.Hello, _ []byte, w io.Writer) error {
	for b := randomBytes(1 << 20); ; {
		if _, err := w.Write(b); err != nil {
			return err
		}
	}
}}

// All transfers together stay within the rate, and two equally fast receivers get equal shares. The
// test runs in virtual time, because receivers are not equally fast on a busy machine.
func TestTransferRate_IsSharedEqually(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const perSecond = 1 << 20
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
		book := newAddrBook()
		var nodes []*Transport
		for _, name := range []string{"n1", "n2", "n3"} {
			process := network.AddHost(name, "home").Begin()
			cfg := testConfig(t, book, hello(name))
			cfg.Listen, cfg.Listener, cfg.Dial, cfg.CopyRate = name+":1", process.Listen, process.Dial, perSecond
			nodes = append(nodes, start(t, book, cfg, endless))
		}
		source := nodes[1]
		var readers sync.WaitGroup
		defer readers.Wait()
		for _, n := range []*Transport{nodes[0], nodes[2]} {
			r, err := n.FetchTransfer(t.Context(), "n2", nil)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			readers.Go(func() { _, _ = io.Copy(io.Discard, r) })
		}
		wire := func(to string) uint64 { return source.Peers()[to].CopiesSent.Wire }
		time.Sleep(time.Second) // virtual; the first transfer has had the limiter's burst to itself
		first, second := wire("n1"), wire("n3")
		const seconds = 4
		time.Sleep(seconds * time.Second) // virtual
		for _, share := range []uint64{wire("n1") - first, wire("n3") - second} {
			if half := uint64(seconds * perSecond / 2); share < half*95/100 || share > half*105/100 {
				t.Errorf("a receiver got %d bytes, want about %d", share, half)
			}
		}
	})
}

// Calls and replication run at full speed next to a transfer that is heavily throttled.
func TestTransferRate_DoesNotLimitOtherTraffic(t *testing.T) {
	n1, n2, _ := sender(t, 1<<10, testTimeout, endless)
	consume(n1, acknowledge)
	fetched := later(func() error {
		r, err := n1.FetchTransfer(within(t, testTimeout), "n2", nil)
		if err == nil {
			r.Close()
		}
		return err
	})
	eventually(t, "a copy is under way", func() bool { sent, _ := n2.Copies(); return sent.Wire > 0 })
	large := randomBytes(1 << 20) // would take 17 minutes at the limited rate
	if got, err := n1.Call(within(t, testTimeout), "n2", 1, large); err != nil || !bytes.Equal(got, large) {
		t.Errorf("call: %d bytes, %v", len(got), err)
	}
	if err := n2.AppendEntries("n1", "n1", replication("n2", 1, 1, large), new(raft.AppendEntriesResponse)); err != nil {
		t.Errorf("replication: %v", err)
	}
	if err := n2.AppendEntries("n1", "n1", heartbeat("n2", 1), new(raft.AppendEntriesResponse)); err != nil {
		t.Errorf("heartbeat: %v", err)
	}
	n2.Close()
	if err := soon(t, "end of the copy", fetched); err == nil {
		t.Error("a whole chunk came through")
	}
}

// Neither side times out, although the shared rate limit makes one chunk take several times
// IdleTimeout.
func TestTransferRate_DoesNotCauseIdleTimeout(t *testing.T) {
	simulated(t, func(t *testing.T) {
		content := randomBytes(chunkSize + 44<<10)
		n1, _, n3 := sender(t, 256<<10, 300*time.Millisecond, copying(content))
		var both sync.WaitGroup
		for _, n := range []*Transport{n1, n3} {
			both.Go(func() {
				if got, err := fetchAll(t, n); err != nil || !bytes.Equal(got, content) {
					t.Errorf("%s: %d bytes, %v", n.self, len(got), err)
				}
			})
		}
		both.Wait()
	})
}

// Keep-alives prevent a timeout while the handler produces no data, both before and after its first
// write.
func TestTransfer_KeepAlivesCoverSlowHandler(t *testing.T) {
	simulated(t, func(t *testing.T) {
		gate := make(chan struct{}, 1)
		n1, _, _ := sender(t, 0, 400*time.Millisecond, handlerFuncs{copy: func(ctx context.Context, _ command.Hello, _ []byte, w io.Writer) error {
			for _, word := range []string{"first ", "second", ""} {
				select {
				case <-gate:
				case <-ctx.Done():
					return ctx.Err()
				}
				if _, err := io.WriteString(w, word); err != nil {
					return err
				}
			}
			return nil
		}})
		wire := func() uint64 { _, received := n1.Copies(); return received.Wire }
		wait := func() { // waits for more than twice IdleTimeout
			until := wire() + (2*keepAlivesPerIdle+1)*chunkHeader
			eventually(t, "signs of life", func() bool { return wire() >= until })
		}
		var r io.ReadCloser
		opened := later(func() (err error) { r, err = n1.FetchTransfer(context.Background(), "n2", nil); return err })
		wait()
		gate <- struct{}{}
		if err := soon(t, "first bytes", opened); err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		word := make([]byte, len("first "))
		if _, err := io.ReadFull(r, word); err != nil || string(word) != "first " {
			t.Fatalf("%q, %v", word, err)
		}
		rest := later(func() error {
			got, err := io.ReadAll(r)
			if err == nil && string(got) != "second" {
				t.Errorf("%q", got)
			}
			return err
		})
		wait()
		gate <- struct{}{}
		wait()
		gate <- struct{}{}
		if err := soon(t, "end", rest); err != nil {
			t.Error(err)
		}
	})
}

// Keep-alives stop a fixed time after the handler's last write, and not earlier.
func TestTransfer_KeepAlivesStopForHungHandler(t *testing.T) {
	const beats = maxSilentTimeouts * keepAlivesPerIdle
	n1, n2, _ := sender(t, 0, time.Hour, handlerFuncs{copy: func(_ context.Context, _ command.Hello, _ []byte, w io.Writer) error {
		for range 2 {
			if _, err := w.Write([]byte("x")); err != nil {
				return err
			}
			for range 2 * beats {
				w.(*transferWriter).tick()
			}
		}
		return nil
	}})
	if got, err := fetchAll(t, n1); err != nil || string(got) != "xx" {
		t.Fatalf("%q, %v", got, err)
	}
	// After each one-byte write, the first beats-1 ticks each send a chunk. The first of these
	// chunks holds the byte, and the rest are empty keep-alives.
	const want = 2*((beats-1)*chunkHeader+1) + chunkHeader + endSize
	eventually(t, "all that was sent is counted", func() bool { sent, _ := n2.Copies(); return sent.Wire >= want })
	if sent, _ := n2.Copies(); sent.Wire != want {
		t.Errorf("%d bytes were sent", sent.Wire)
	}
}

// A receiver that does not read does not slow down another receiver.
func TestTransfer_SlowReceiverDoesNotBlockOthers(t *testing.T) {
	content := randomBytes(32 << 20)
	n1, n2, n3 := sender(t, 0, testTimeout, copying(content))
	slow, err := n1.FetchTransfer(within(t, testTimeout), "n2", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	if got, err := fetchAll(t, n3); err != nil || !bytes.Equal(got, content) {
		t.Errorf("fast: %d bytes, %v", len(got), err)
	}
	if sent := n2.Peers()["n1"].CopiesSent; sent.Open != 1 || sent.Payload >= uint64(len(content)) {
		t.Errorf("the slow one was not slow: %+v", sent)
	}
	if got, err := io.ReadAll(slow); err != nil || !bytes.Equal(got, content) {
		t.Errorf("slow: %d bytes, %v", len(got), err)
	}
}

func TestTransfer_CompressesOnSlowLink(t *testing.T) {
	simulated(t, func(t *testing.T) {
		content := recordBytes(4 << 20)
		n1, n2, _ := sender(t, 1<<20, testTimeout, copying(content))
		if got, err := fetchAll(t, n1); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		if sent, _ := n2.Copies(); sent.Wire > sent.Payload*2/3 {
			t.Errorf("%d bytes were sent as %d", sent.Payload, sent.Wire)
		}
	})
}

// The choice follows changes in link speed, compression speed and compressibility.
func TestCompressionChooser_AdaptsToConditions(t *testing.T) {
	type spell struct {
		link, packer float64 // throughput in MiB/s
		shrinks      float64 // compression ratio
	}
	for name, tc := range map[string]struct {
		spells     []spell
		compressed [2]float64 // range for the compressed share of the last phase
	}{
		"fast link":                      {[]spell{{1000, 200, .2}}, [2]float64{0, 0}},
		"slow link":                      {[]spell{{10, 200, .2}}, [2]float64{.9, 1}},
		"slow link, little gain":         {[]spell{{10, 200, .7}}, [2]float64{.8, 1}},
		"slow link, random data":         {[]spell{{10, 200, 1}}, [2]float64{0, .1}},
		"slow link, busy cores":          {[]spell{{40, 30, .2}}, [2]float64{0, .1}},
		"link that became fast":          {[]spell{{10, 200, .2}, {1000, 200, .2}}, [2]float64{0, .2}},
		"link that became slow":          {[]spell{{1000, 200, .2}, {10, 200, .2}}, [2]float64{.9, 1}},
		"data that begins to shrink":     {[]spell{{10, 200, 1}, {10, 200, .2}}, [2]float64{.8, 1}},
		"data that shrinks no more":      {[]spell{{10, 200, .2}, {10, 200, 1}}, [2]float64{0, .25}},
		"link as fast as what is packed": {[]spell{{40, 200, .2}}, [2]float64{.8, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			const chunk = chunkSize >> 10
			var p compressionChooser
			var share float64
			for _, s := range tc.spells {
				const chunks = 512 << 10 / chunk
				compressed := 0
				for range chunks {
					mib := float64(chunk) / 1024
					cost := mib / s.link
					if p.compress {
						compressed++
						// The kernel sends one chunk while the next is being compressed.
						cost = max(mib*s.shrinks/s.link, mib/s.packer)
						if s.shrinks > maxCompressedRatio {
							cost = mib/s.link + mib/s.packer
						}
					}
					p.record(chunkSize, time.Duration(cost*float64(time.Second)))
				}
				share = float64(compressed) / chunks
			}
			if share < tc.compressed[0] || share > tc.compressed[1] {
				t.Errorf("%.2f of the bytes were packed, not %.2f to %.2f", share, tc.compressed[0], tc.compressed[1])
			}
		})
	}
}

// Both sides count transfers, per peer and in total.
func TestTransfer_UpdatesCounters(t *testing.T) {
	content := recordBytes(1 << 20)
	n1, n2, n3 := sender(t, 0, testTimeout, compressing(copying(content)))
	for _, n := range []*Transport{n1, n3} {
		if _, err := fetchAll(t, n); err != nil {
			t.Fatal(err)
		}
	}
	r, err := n1.FetchTransfer(within(t, testTimeout), "n2", nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := n1.Peers()["n2"].CopiesReceived; got.Open != 1 || got.Streams != 2 {
		t.Errorf("while one is open: %+v", got)
	}
	if _, err := io.ReadAll(r); err != nil {
		t.Fatal(err)
	}
	r.Close()
	r.Close()
	eventually(t, "n2 knows that all is over", func() bool { sent, _ := n2.Copies(); return sent.Open == 0 })
	size := uint64(len(content))
	total, none := n2.Copies()
	to1, to3 := n2.Peers()["n1"].CopiesSent, n2.Peers()["n3"].CopiesSent
	if want := (CopyCount{Streams: 2, Wire: 2 * to3.Wire, Payload: 2 * size}); to1 != want {
		t.Errorf("to n1 %+v, want %+v", to1, want)
	}
	if want := (CopyCount{Streams: 3, Wire: to1.Wire + to3.Wire, Payload: 3 * size}); total != want || none != (CopyCount{}) {
		t.Errorf("in total %+v, %+v, want %+v", total, none, want)
	}
	if to3.Wire == 0 || to3.Wire > size/2 {
		t.Errorf("%d bytes on the wire", to3.Wire)
	}
	if _, got := n1.Copies(); got != to1 {
		t.Errorf("n1 received %+v", got)
	}
	n2.Disconnect("n1")
	if after, _ := n2.Copies(); after != total {
		t.Errorf("without n1 in total %+v", after)
	}
}
