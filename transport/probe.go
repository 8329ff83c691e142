package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// A probe connection is opened as a Raft or call connection, so that the network treats it like
// one, and its greeting marks it as a probe. It carries requests and responses of the form
//
//	length of the report (2) | length of the padding (4) | padding wanted in the response (4) | report | padding
//
// The report is a list of probe results, each
//
//	length (1) | From | length (1) | To | State (1) | RaftOnly (1) | age of Since (4) | age of Latest (4)
//
// with ages in milliseconds.
const (
	probeHeader = 2 + 4 + 4
	// minProbe is the usual size of a probe. It exceeds a jumbo frame, so it is sent in packets of
	// the largest size that the sender believes the link to carry.
	minProbe = 10 << 10
	// maxProbe is the largest size of a probe. Probes grow to match the largest recent write to the
	// peer, up to this limit.
	maxProbe = 128 << 10
)

// padding returns bytes that a compressing tunnel cannot shrink.
var padding = sync.OnceValue(func() []byte {
	b := make([]byte, maxProbe)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
})

// probeMessage is a request or a response on a probe connection.
type probeMessage struct {
	report     []peerproto.LinkProbe
	size, want int // bytes of padding in this message, and in the response to it
}

// exchangeProbe sends one request and returns the report in the response. It closes the connection
// if ctx ends first.
func (c *conn) exchangeProbe(ctx context.Context, m probeMessage) ([]peerproto.LinkProbe, error) {
	defer context.AfterFunc(ctx, c.abort)()
	err := writeProbe(c, m)
	if err == nil {
		m, err = readProbe(c)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return m.report, err
}

// serveProbes responds to the requests on one probe connection.
func (t *Transport) serveProbes(c *conn) error {
	defer c.abort()
	for {
		if err := c.SetDeadline(time.Now().Add(t.cfg.IdleTimeout)); err != nil {
			return err
		}
		m, err := readProbe(c)
		if err != nil {
			return err
		}
		t.monitor.receive(c.remote.ID, m.report)
		if err := writeProbe(c, probeMessage{report: t.monitor.reportFor(c.remote.ID), size: m.want}); err != nil {
			return err
		}
	}
}

func writeProbe(w io.Writer, m probeMessage) error {
	b, now := make([]byte, probeHeader, 256), time.Now()
	for _, p := range m.report {
		for _, id := range []string{p.From, p.To} {
			id = id[:min(len(id), 255)]
			b = append(append(b, byte(len(id))), id...)
		}
		b = appendBool(append(b, byte(p.State)), p.RaftOnly)
		for _, at := range []time.Time{p.Since, p.Latest} {
			b = binary.BigEndian.AppendUint32(b, uint32(min(now.Sub(at), 24*time.Hour).Milliseconds()))
		}
	}
	binary.BigEndian.PutUint16(b, uint16(len(b)-probeHeader))
	binary.BigEndian.PutUint32(b[2:], uint32(m.size))
	binary.BigEndian.PutUint32(b[6:], uint32(m.want))
	_, err := w.Write(b)
	if err == nil && m.size > 0 {
		_, err = w.Write(padding()[:m.size])
	}
	return err
}

func readProbe(r io.Reader) (m probeMessage, err error) {
	var h [probeHeader]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return m, err
	}
	size, want := binary.BigEndian.Uint32(h[2:]), binary.BigEndian.Uint32(h[6:])
	if size > maxProbe || want > maxProbe {
		return m, fmt.Errorf("%w: probe of %d and %d bytes", errMessage, size, want)
	}
	m.size, m.want = int(size), int(want)
	b := make([]byte, binary.BigEndian.Uint16(h[:]))
	if _, err := io.ReadFull(r, b); err != nil {
		return m, err
	}
	if m.report, err = decodeReport(b, time.Now()); err != nil {
		return m, err
	}
	_, err = io.CopyN(io.Discard, r, int64(size))
	return m, err
}

func decodeReport(b []byte, now time.Time) (report []peerproto.LinkProbe, err error) {
	cutOff := fmt.Errorf("%w: probe report is truncated", errMessage)
	for len(b) > 0 {
		var p peerproto.LinkProbe
		for _, id := range []*string{&p.From, &p.To} {
			if len(b) == 0 || len(b) <= int(b[0]) {
				return nil, cutOff
			}
			end := 1 + int(b[0])
			*id, b = string(b[1:end]), b[end:]
		}
		if len(b) < 10 {
			return nil, cutOff
		}
		ago := func(b []byte) time.Time {
			return now.Add(-time.Duration(binary.BigEndian.Uint32(b)) * time.Millisecond)
		}
		p.State, p.RaftOnly, p.Since, p.Latest = peerproto.LinkState(b[0]), b[1] != 0, ago(b[2:]), ago(b[6:])
		report, b = append(report, p), b[10:]
	}
	return report, nil
}
