package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

type edgeHandler = func(ctx context.Context, method uint8, req []byte) ([]byte, error)

func echoEdge(_ context.Context, _ uint8, req []byte) ([]byte, error) { return req, nil }

func edgeHello(name, site string) command.Hello {
	return command.Hello{ID: name, Name: name, Site: site, ClusterID: "c"}
}

// edgePair is a link from the host "edge" to the host "up", in virtual time.
type edgePair struct {
	*EdgeLink
	net      *simnet.Network
	host     *simnet.Host
	upstream *simnet.Process
	served   <-chan error // the result of the upstream's Serve
}

// withEdgePair runs a test on a link with a round trip of 40 ms. The upstream is a member at another
// site, unless sameSite is set.
func withEdgePair(t *testing.T, sameSite bool, handle edgeHandler, test func(*testing.T, edgePair)) {
	withWrappedEdgePair(t, sameSite, false, func(nc net.Conn) net.Conn { return nc }, handle, test)
}

// withWrappedEdgePair is like withEdgePair, but wraps both ends of the connection. If whole is set, the
// upstream does not support parts, like that of an earlier release.
func withWrappedEdgePair(t *testing.T, sameSite, whole bool, wrap func(net.Conn) net.Conn, handle edgeHandler, test func(*testing.T, edgePair)) {
	synctest.Test(t, func(t *testing.T) {
		p := edgePair{net: simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: 20 * time.Millisecond} })}
		p.host, p.upstream = p.net.AddHost("edge", "shop"), p.net.AddHost("up", "home").Begin()
		listener, err := p.upstream.Listen("up:1")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		self := edgeHello("up", map[bool]string{true: "shop", false: "home"}[sameSite])
		p.served = later(func() error {
			nc, err := listener.Accept()
			if err != nil {
				return err
			}
			nc = wrap(nc)
			_, theirs, _ := readGreeting(nc) // a failure makes acceptEdge fail
			l, err := acceptEdge(nc, purposeEdge, greeting{Hello: self, Records: true, Parts: !whole}, theirs)
			if err != nil {
				return err
			}
			return l.Serve(t.Context(), handle)
		})
		nc, err := p.host.Begin().Dial(t.Context(), "up:1")
		if err == nil {
			p.EdgeLink, err = DialEdge(t.Context(), wrap(nc), edgeHello("edge", "shop"))
		}
		if err != nil {
			t.Fatal(err)
		}
		defer p.upstream.Resume()
		defer p.Close()
		test(t, p)
	})
}

func (p edgePair) traffic() int64 {
	_, n := p.host.WANTraffic()
	return n
}

func incompressible(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestEdgeLink_MatchesResponsesAndErrorsToConcurrentCalls(t *testing.T) {
	handle := func(_ context.Context, method uint8, req []byte) ([]byte, error) {
		time.Sleep(time.Duration(10-method) * time.Millisecond)
		if method == 5 {
			return nil, command.ErrOutsideSubset
		}
		return append(req, method), nil
	}
	withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
		var results []<-chan error
		for method := range uint8(10) {
			results = append(results, later(func() error {
				b, err := p.Call(t.Context(), method, []byte{'x'}, 0)
				if err == nil && !bytes.Equal(b, []byte{'x', method}) {
					t.Errorf("call %d got the response %v", method, b)
				}
				return err
			}))
		}
		for method, result := range results {
			if err := <-result; (method == 5 && !errors.Is(err, command.ErrOutsideSubset)) || (method != 5 && err != nil) {
				t.Errorf("call %d: %v", method, err)
			}
		}
	})
}

func TestEdgeLink_CompressesOnlyBetweenSites(t *testing.T) {
	text := bytes.Repeat([]byte("compressible "), 10_000)
	for _, sameSite := range []bool{false, true} {
		withEdgePair(t, sameSite, echoEdge, func(t *testing.T, p edgePair) {
			if b, err := p.Call(t.Context(), 1, text, 0); err != nil || !bytes.Equal(b, text) {
				t.Fatalf("got %d bytes, %v", len(b), err)
			}
			if used := p.traffic(); (sameSite && used < 2*int64(len(text))) || (!sameSite && used > 5000) {
				t.Errorf("same site: %v; %d bytes were sent for twice %d", sameSite, used, len(text))
			}
		})
	}
}

func TestEdgeLink_NeverDeliversCorruptData(t *testing.T) {
	sent := incompressible(3000)
	for name, corruptRequest := range map[string]bool{"request": true, "response": false} {
		t.Run(name, func(t *testing.T) {
			var corrupt func()
			handle := func(_ context.Context, _ uint8, req []byte) ([]byte, error) {
				if corruptRequest {
					t.Error("a corrupt request was served")
				}
				corrupt()
				return req, nil
			}
			withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
				corrupt = func() { p.net.SetLink("shop", simnet.Link{Spoil: 1}) }
				if corruptRequest {
					corrupt()
				}
				_, err := p.Call(t.Context(), 1, sent, 0)
				if cause := errors.Join(p.Err(), <-p.served); !errors.Is(err, command.ErrOutcomeUnknown) || !errors.Is(cause, errCorruptInTransit) {
					t.Errorf("the call has failed with %v, and the link with %v", err, cause)
				}
			})
		})
	}
}

func TestEdgeLink_SurvivesASlowFrameInEitherDirection(t *testing.T) {
	large := incompressible(1 << 20) // takes longer than any timeout of the link
	handle := func(_ context.Context, _ uint8, req []byte) ([]byte, error) { return large[len(req):], nil }
	for name, req := range map[string][]byte{"request": large, "response": nil} {
		t.Run(name, func(t *testing.T) {
			withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
				slow := simnet.Grey{Rate: 30_000}
				p.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: "edge", To: "up"}: slow, {From: "up", To: "edge"}: slow})
				began := time.Now()
				b, err := p.Call(t.Context(), 1, req, 0)
				if err != nil || !bytes.Equal(b, large[len(req):]) || time.Since(began) < edgeAbandonedAfter {
					t.Fatalf("got %d bytes and %v after %v", len(b), err, time.Since(began))
				}
				if _, err := p.Call(t.Context(), 1, large[:len(large)/2], 0); err != nil {
					t.Errorf("the next call: %v", err)
				}
			})
		})
	}
}

// wholeRecords delivers data as TLS does: in records of up to 16 KiB, and only once a record is complete.
type wholeRecords struct {
	net.Conn
	unread []byte
}

func (c *wholeRecords) Write(b []byte) (int, error) {
	for record := range slices.Chunk(b, 16<<10) {
		if _, err := c.Conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(record))), record...)); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (c *wholeRecords) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		var size uint16
		if err := binary.Read(c.Conn, binary.BigEndian, &size); err != nil {
			return 0, err
		}
		c.unread = make([]byte, size)
		if _, err := io.ReadFull(c.Conn, c.unread); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func TestEdgeLink_SurvivesLongPausesWithinAResponse(t *testing.T) {
	large := incompressible(200_000)
	handle := func(context.Context, uint8, []byte) ([]byte, error) { return large, nil }
	withWrappedEdgePair(t, false, true, func(nc net.Conn) net.Conn { return &wholeRecords{Conn: nc} }, handle, func(t *testing.T, p edgePair) {
		p.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: "up", To: "edge"}: {Rate: 2000}})
		if b, err := p.Call(t.Context(), 1, nil, 0); err != nil || !bytes.Equal(b, large) {
			t.Fatalf("got %d bytes and %v", len(b), err)
		}
		time.AfterFunc(10*time.Second, func() { p.net.Block([]simnet.Direction{{From: "up", To: "edge"}}) })
		began := time.Now()
		if _, err := p.Call(t.Context(), 1, nil, 0); !errors.Is(err, errEdgeSilent) || time.Since(began) > 10*time.Second+edgeAbandonedAfter {
			t.Errorf("a link that is cut within a response has returned %v after %v", err, time.Since(began))
		}
	})
}

func TestEdgeLink_TellsASlowHandlerFromASilentUpstream(t *testing.T) {
	handle := func(ctx context.Context, seconds uint8, _ []byte) ([]byte, error) {
		select {
		case <-time.After(time.Duration(seconds) * time.Second):
		case <-ctx.Done():
		}
		return nil, nil
	}
	for sameSite, limit := range map[bool]time.Duration{true: 1700 * time.Millisecond, false: 2700 * time.Millisecond} {
		withEdgePair(t, sameSite, handle, func(t *testing.T, p edgePair) {
			before := p.traffic()
			if _, err := p.Call(t.Context(), 4, nil, 4*time.Second); err != nil || p.traffic()-before > 2*(recordHead+4) {
				t.Errorf("a call that is held as announced has used %d bytes: %v", p.traffic()-before, err)
			}
			if _, err := p.Call(t.Context(), 60, nil, 0); err != nil {
				t.Errorf("a slow call: %v", err)
			}
			time.Sleep(time.Minute)
			p.upstream.Pause()
			began := time.Now()
			if _, err := p.Call(t.Context(), 1, nil, 0); !errors.Is(err, errEdgeSilent) || time.Since(began) > limit {
				t.Errorf("same site: %v; a call to a hanging upstream has returned %v after %v", sameSite, err, time.Since(began))
			}
		})
	}
}

func TestEdgeLink_BothSidesGiveUpAnIdleLinkThatIsCut(t *testing.T) {
	withEdgePair(t, false, echoEdge, func(t *testing.T, p edgePair) {
		p.net.Block([]simnet.Direction{{From: "edge", To: "up"}, {From: "up", To: "edge"}})
		began := time.Now()
		<-p.Done()
		if time.Since(began) > 8*time.Second {
			t.Errorf("the edge has given up after %v", time.Since(began))
		}
		err := <-p.served
		if time.Since(began) > edgeAbandonedAfter {
			t.Errorf("the upstream has given up after %v with %v", time.Since(began), err)
		}
	})
}

func TestEdgeLink_TellsAnUnsentRequestFromAnUnknownOutcome(t *testing.T) {
	var served atomic.Int32
	handle := func(ctx context.Context, _ uint8, _ []byte) ([]byte, error) {
		served.Add(1)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	withEdgePair(t, true, handle, func(t *testing.T, p edgePair) {
		expect := func(what string, err error, unknown bool) {
			t.Helper()
			if err == nil || errors.Is(err, command.ErrOutcomeUnknown) != unknown {
				t.Errorf("%s: %v", what, err)
			}
		}
		call := func(ctx context.Context, size int) error {
			_, err := p.Call(ctx, 1, make([]byte, size), 0)
			return err
		}
		expect("a request that is too large", call(t.Context(), maxCall+1), false)
		expect("a call that times out", call(within(t, time.Second), 0), true)

		p.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: "edge", To: "up"}: {Rate: 30_000}})
		writing := later(func() error { return call(t.Context(), 1<<20) })
		synctest.Wait()
		expect("a call that times out behind another", call(within(t, time.Second), 0), false)
		waiting := later(func() error { return call(t.Context(), 0) })
		synctest.Wait()
		p.Close()
		expect("a call that was being written", <-writing, true)
		expect("a call that was waiting to be written", <-waiting, false)
		expect("a call on a closed link", call(t.Context(), 0), false)
		if served.Load() != 1 {
			t.Errorf("%d requests were served", served.Load())
		}
	})
}

func TestEdgeLink_DrainWaitsForPendingCalls(t *testing.T) {
	handle := func(context.Context, uint8, []byte) ([]byte, error) { time.Sleep(time.Second); return nil, nil }
	withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
		pending := later(func() error { _, err := p.Call(t.Context(), 1, nil, 0); return err })
		synctest.Wait()
		p.Drain()
		if err := <-pending; err != nil || p.Err() == nil {
			t.Errorf("the pending call has returned %v, and the link has ended with %v", err, p.Err())
		}
	})
	withEdgePair(t, false, handle, func(t *testing.T, p edgePair) {
		p.Drain()
		if p.Err() == nil {
			t.Error("an idle link has stayed open")
		}
	})
}

// scriptedConn delivers fixed bytes, and discards what is written.
type scriptedConn struct {
	net.Conn
	in io.Reader
}

func (c scriptedConn) Read(b []byte) (int, error)    { return c.in.Read(b) }
func (scriptedConn) Write(b []byte) (int, error)     { return len(b), nil }
func (scriptedConn) SetReadDeadline(time.Time) error { return nil }
func (scriptedConn) Close() error                    { return nil }

// serveFrames serves the frames in b, and returns the number of requests and the final error.
func serveFrames(b []byte) (requests int32, err error) {
	var n atomic.Int32
	l := newEdgeLink(scriptedConn{in: bytes.NewReader(b)}, &greeting{}, &greeting{}, 0, 0)
	err = l.Serve(context.Background(), func(context.Context, uint8, []byte) ([]byte, error) { n.Add(1); return nil, nil })
	return n.Load(), err
}

func encodeEdgeFrame(kind uint8, length int, body []byte) []byte {
	return append(binary.AppendUvarint([]byte{kind, 1, 0}, uint64(length)), body...)
}

func TestEdgeLink_RejectsMalformedFrames(t *testing.T) {
	valid, expanding := encodeEdgeFrame(edgeRequest, 1, []byte("x")), bytesutil.Deflate(make([]byte, maxCall+1))
	for name, c := range map[string]struct {
		frame []byte
		want  string
	}{
		"too long":             {encodeEdgeFrame(edgeRequest, maxCall+1, nil), errTooLarge.Error()},
		"too long when plain":  {encodeEdgeFrame(edgeRequest|edgeCompressed, len(expanding), expanding), "exceeds 64 MiB"},
		"invalid compression":  {encodeEdgeFrame(edgeRequest|edgeCompressed, 1, []byte{0xff}), "decompress"},
		"a short part":         {encodeEdgeFrame(edgePart, 1, []byte("x")), "wrong size"},
		"too many parts":       {bytes.Repeat(encodeEdgeFrame(edgePart, edgePartSize, make([]byte, edgePartSize)), maxCall/edgePartSize+1), errTooLarge.Error()},
		"a false confirmation": {[]byte{edgeConfirm, 0, 1, 0}, errUnsentPartsConfirmed.Error()},
		"truncated":            {encodeEdgeFrame(edgeRequest, maxCall, nil), errEdgeLinkClosed.Error()},
		"an overflowing count": {append([]byte{edgeRequest, 1}, bytes.Repeat([]byte{0xff}, 11)...), "overflow"},
	} {
		if n, err := serveFrames(bytes.Join([][]byte{valid, c.frame, valid}, nil)); n > 1 || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %d requests were served before %v", name, n, err)
		}
	}
}

func FuzzEdgeLink_Serve(f *testing.F) {
	small := bytesutil.Deflate([]byte("request"))
	f.Add(encodeEdgeFrame(edgeRequest|edgeCompressed, len(small), small))
	f.Add(append(encodeEdgeFrame(edgePing, 0, nil), encodeEdgeFrame(99, 1, []byte("x"))...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, err := serveFrames(b); err == nil || int(n) > len(b)/4 {
			t.Errorf("%d requests were served from %d bytes before %v", n, len(b), err)
		}
	})
}
