package lockstep

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func pair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		defer func() { _ = l.Close() }()
		near, err = net.Dial("tcp", l.Addr().String())
	}
	if err == nil {
		far, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	_ = near.SetDeadline(time.Now().Add(20 * time.Second))
	return near, far
}

func TestExchange_MissesNoResponse(t *testing.T) {
	near, far := pair(t)
	go func() { _, _ = io.Copy(far, far) }()
	s, in := Of(near, nil), make([]byte, 8)
	for i := range 5000 {
		if written, read, err := s.Exchange([]byte{byte(i)}, in); written != 1 || read != 1 || in[0] != byte(i) || err != nil {
			t.Fatalf("%d: wrote %d, read %v, %v", i, written, in[:read], err)
		}
	}
}

func TestExchange_LeavesUnfinishedWorkToTheCaller(t *testing.T) {
	near, _ := pair(t)
	sent := 0
	s := Of(near, func() bool { sent++; return false })
	if written, read, err := s.Exchange([]byte("ab"), nil); written != 2 || read != 0 || err != nil || sent != 1 {
		t.Errorf("told not to wait: wrote %d, read %d, %v", written, read, err)
	}
	const much = 64 << 20
	if written, _, err := s.Exchange(make([]byte, much), nil); written == 0 || written == much || err != nil || sent != 1 {
		t.Errorf("more than the socket takes: wrote %d, %v", written, err)
	}
	_ = near.SetReadDeadline(time.Unix(1, 0))
	if written, _, err := s.Exchange([]byte("ab"), nil); written != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("too late: wrote %d, %v", written, err)
	}
}

// encrypted stands for a wrapper that exposes its socket but alters the bytes, like a TLS
// connection between nodes.
type encrypted struct{ *net.TCPConn }

type counting struct{ net.Conn }

func (c counting) Transparent() net.Conn { return c.Conn }

func TestOf_DoesNotBypassWrappersThatAlterBytes(t *testing.T) {
	near, _ := pair(t)
	secret := encrypted{near.(*net.TCPConn)}
	for conn, want := range map[net.Conn]bool{near: true, counting{near}: true, secret: false, counting{secret}: false} {
		if got := Of(conn, nil) != nil; got != want {
			t.Errorf("%#v has a socket: %v", conn, got)
		}
	}
}
