package cutnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func at(name, site string) command.Hello { return command.Hello{ID: name, Name: name, Site: site} }

func TestCut_BlocksBySiteAndNode(t *testing.T) {
	home, east, west := at("n1", "home"), at("e1", "east"), at("w1", "west")
	for _, tc := range []struct {
		cut  *cut
		a, b command.Hello
		want bool
	}{
		{nil, home, east, false},
		{&cut{sites: []string{"east"}}, home, east, true},
		{&cut{sites: []string{"east"}}, home, at("n2", "home"), false},
		{&cut{sites: []string{"east"}}, east, at("e2", "east"), false},
		{&cut{sites: []string{"east"}}, east, west, true},
		{&cut{sites: []string{"east"}}, home, west, false},
		{&cut{sites: []string{"east", "west"}}, east, west, true},
		{&cut{sites: []string{"home"}}, home, at("n2", "home"), false},
		{&cut{sites: []string{"home"}}, home, west, true},
		{&cut{nodes: []string{"n1"}}, home, at("n2", "home"), true},
		{&cut{nodes: []string{"n1"}}, at("n2", "home"), at("n3", "home"), false},
		{&cut{nodes: []string{"n1"}}, home, home, false},
		{&cut{nodes: []string{"e1"}}, east, at("e2", "east"), true},
	} {
		if tc.cut.blocks(tc.a, tc.b) != tc.want || tc.cut.blocks(tc.b, tc.a) != tc.want {
			t.Errorf("%+v: %s and %s severed: %v, want %v", tc.cut, tc.a.Name, tc.b.Name, !tc.want, tc.want)
		}
	}
}

// handshake parses a test handshake, which is a name followed by a newline. All peers are in site
// east.
func handshake(b []byte) (peer command.Hello, missing int) {
	name, _, whole := bytes.Cut(b, []byte("\n"))
	if !whole {
		return peer, 1
	}
	return at(string(name), "east"), 0
}

// twoEnds runs a test in virtual time on a connection that n1 has dialed to e1 through a switch.
func twoEnds(t *testing.T, test func(t *testing.T, s *Switch, near *Conn, far net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
		here, there := network.AddHost("n1", "home"), network.AddHost("e1", "east")
		here.Boot()
		there.Boot()
		s := New(Config{Name: "n1", Site: "home", Handshake: handshake, Timeout: 2 * time.Second})
		_, dial := s.Over(nil, here.Begin().Dial)
		l, err := there.Begin().Listen("e1:1")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		near, err := dial(t.Context(), "e1:1")
		if err != nil {
			t.Fatal(err)
		}
		far, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		far.Write([]byte("e1\n"))
		if r := <-read(near); r.text != "e1\n" {
			t.Fatalf("got %+v", r)
		}
		defer far.Close()
		defer near.Close()
		test(t, s, near.(*Conn), far)
	})
}

type result struct {
	text string
	err  error
}

func read(c net.Conn) <-chan result {
	ch := make(chan result, 1)
	go func() {
		b := make([]byte, 3)
		n, err := c.Read(b)
		ch <- result{string(b[:n]), err}
	}()
	return ch
}

// stalls waits until all goroutines are blocked, and fails the test unless an operation on c is
// stalled.
func stalls(t *testing.T, c *Conn) {
	t.Helper()
	synctest.Sleep(10 * time.Millisecond) // virtual time, so that all sent data has arrived
	if !c.Stalled() {
		t.Fatal("nothing stalls")
	}
}

// A read that was already blocked when the cut began holds back the data that arrives. If its
// deadline passes first, a read after the cut is healed returns the data.
func TestRead_HoldsDataDuringCut(t *testing.T) {
	twoEnds(t, func(t *testing.T, s *Switch, near *Conn, far net.Conn) {
		got := read(near)
		synctest.Wait()
		s.Cut([]string{"east"})
		far.Write([]byte("abcdef"))
		stalls(t, near)
		near.SetReadDeadline(time.Now()) // also applies to a stalled read
		if r := <-got; r.text != "" || !errors.Is(r.err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %+v", r)
		}
		near.SetReadDeadline(time.Time{})
		got = read(near)
		stalls(t, near)
		s.Cut([]string{"node:e1"}) // a different cut that still blocks e1
		stalls(t, near)
		s.Cut(nil)
		if r := <-got; r.text != "abc" || r.err != nil {
			t.Fatalf("got %+v", r)
		}
		if r := <-read(near); r.text != "def" || r.err != nil {
			t.Fatalf("got %+v", r)
		}
	})
}

// A one-way cut leaves the other direction of an existing connection working, but blocks new
// connections.
func TestCut_OneWayKeepsOtherDirection(t *testing.T) {
	twoEnds(t, func(t *testing.T, s *Switch, near *Conn, far net.Conn) {
		dialHangs := func(what string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, dial := s.Over(nil, func(context.Context, string) (net.Conn, error) { return nil, errors.New("it went out") })
			if _, err := dial(ctx, "e1:1"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", what, err)
			}
		}
		s.Cut([]string{"from:e1"})
		near.Write([]byte("out"))
		if r := <-read(far); r.text != "out" {
			t.Fatalf("got %+v", r)
		}
		got := read(near)
		far.Write([]byte("in."))
		stalls(t, near)
		dialHangs("a dial whose answer is lost")

		s.Cut([]string{"to:e1", "to:n2"})
		if r := <-got; r.text != "in." {
			t.Fatalf("got %+v", r)
		}
		near.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := near.Write([]byte("out")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("wrote %d, %v", n, err)
		}
		dialHangs("a dial that is lost")
		s.Cut([]string{"to:n2", "from:n2"})
		near.SetWriteDeadline(time.Time{})
		if _, err := near.Write([]byte("out")); err != nil {
			t.Errorf("while others are cut off: %v", err)
		}
	})
}

// A stalled write returns when its deadline passes, the cut is healed, or the connection is closed.
func TestWrite_StallsUntilDeadlineHealOrClose(t *testing.T) {
	twoEnds(t, func(t *testing.T, s *Switch, near *Conn, far net.Conn) {
		write := func() <-chan error {
			ch := make(chan error, 1)
			go func() { _, err := near.Write([]byte("abc")); ch <- err }()
			return ch
		}
		s.Cut([]string{"east"})
		near.SetWriteDeadline(time.Now().Add(time.Second))
		if err := <-write(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
		near.SetWriteDeadline(time.Time{})
		written := write()
		stalls(t, near)
		s.Cut(nil)
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if r := <-read(far); r.text != "abc" {
			t.Fatalf("got %+v", r)
		}
		s.Cut([]string{"east"})
		written = write()
		stalls(t, near)
		near.Close()
		if err := <-written; !errors.Is(err, net.ErrClosed) {
			t.Fatal(err)
		}
	})
}

// A cut hides that the peer has closed the connection, but only until the reader would have timed
// out on a silent peer.
func TestRead_HidesPeerCloseDuringCut(t *testing.T) {
	t.Run("until it is healed", func(t *testing.T) {
		twoEnds(t, func(t *testing.T, s *Switch, near *Conn, far net.Conn) {
			got := read(near)
			synctest.Wait()
			s.Cut([]string{"east"})
			far.Write([]byte("x"))
			far.Close()
			stalls(t, near)
			s.Cut(nil)
			if r := <-got; r.text != "x" {
				t.Fatalf("got %+v", r)
			}
			if r := <-read(near); r.err != io.EOF {
				t.Fatalf("got %+v", r)
			}
		})
	})
	for name, wait := range map[string]time.Duration{"to the deadline": time.Second, "as long as patience lasts": 0} {
		t.Run(name, func(t *testing.T) {
			twoEnds(t, func(t *testing.T, s *Switch, near *Conn, far net.Conn) {
				s.Cut([]string{"east"})
				if wait > 0 {
					near.SetReadDeadline(time.Now().Add(wait))
				}
				far.Close()
				began := time.Now()
				r := <-read(near)
				if took := time.Since(began); !errors.Is(r.err, os.ErrDeadlineExceeded) || took < time.Second {
					t.Fatalf("got %+v after %v", r, took)
				}
			})
		})
	}
}

// Nothing can be read from a new connection of a peer in a cut site, not even its handshake.
func TestAccept_StallsConnectionFromCutPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
		here, there := network.AddHost("n1", "home"), network.AddHost("e1", "east")
		here.Boot()
		there.Boot()
		s := New(Config{Name: "n1", Site: "home", Handshake: handshake})
		listen, _ := s.Over(here.Begin().Listen, nil)
		l, err := listen("n1:1")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		s.Cut([]string{"east"})
		far, err := there.Begin().Dial(t.Context(), "n1:1")
		if err != nil {
			t.Fatal(err)
		}
		defer far.Close()
		near, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer near.Close()
		got := read(near)
		far.Write([]byte("e1\n"))
		stalls(t, near.(*Conn))
		s.Cut(nil)
		if r := <-got; r.text != "e1\n" || r.err != nil {
			t.Fatalf("got %+v", r)
		}
	})
}

func TestFirewall_StallsOnlyConnectionsAcceptedFromOtherSites(t *testing.T) {
	for _, tc := range []struct {
		name, site, firewalled, dialed string
		want                           error
	}{
		{"accepted from another site", "shop", "shop", "", os.ErrDeadlineExceeded},
		{"accepted from the same site", "east", "east", "", nil},
		{"dialed", "shop", "shop", "e1:1", nil},
		{"accepted from the site behind the firewall", "home", "east", "", nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := New(Config{Name: "self", Site: tc.site, Handshake: handshake})
			s.Cut([]string{"firewall:" + tc.firewalled})
			near, far := net.Pipe()
			defer far.Close()
			go far.Write([]byte("e1\n"))
			c := s.wrap(near, tc.dialed)
			c.SetReadDeadline(time.Now().Add(time.Minute))
			if r := <-read(c); r.err != tc.want || (r.text == "") != (tc.want != nil) {
				t.Errorf("%s: got %+v, want the error %v", tc.name, r, tc.want)
			}
		})
	}
}
