package simnet

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	maxPayload   = 1448 // TCP payload of one Ethernet frame
	packetHeader = 52   // IP and TCP headers, with timestamps
	maxPreface   = 16
)

// Grey describes a partial failure of one Direction. The zero value is a healthy link.
type Grey struct {
	// MaxPacket, if positive, is the size of the largest write that gets through. A larger write
	// stalls its connection in this direction; other connections are not affected.
	MaxPacket int
	// MaxConnBytes, if positive, stalls each connection once it has carried that many bytes.
	MaxConnBytes int
	// NewConnsBlocked makes dials from From to To hang. Established connections keep working.
	NewConnsBlocked bool
	// OldConnsDead silently drops the data that the host From sends to the host To on connections
	// that were established before the fault began, whichever side dialled them. New connections
	// work.
	OldConnsDead bool
	// PortBlocked drops all traffic on connections that the host From dials to the host To, both
	// new and established. Connections dialled in the opposite direction keep working.
	PortBlocked bool
	// Preface, if not empty, is like PortBlocked, but affects only connections whose first write
	// starts with these bytes. It may be up to 16 bytes long, and cannot match data that is
	// encrypted with TLS.
	Preface string
	// Rate, if positive, limits the direction to this many bytes per second, packet headers
	// included. The connections take turns, one packet each.
	Rate int
	// Loss is the probability that a segment is lost and retransmitted.
	Loss float64
}

func (g Grey) admitsNew() bool { return !g.NewConnsBlocked && !g.PortBlocked }

// SetGrey replaces all grey faults; nil heals them. Stalled connections resume at their next
// retransmission. Grey faults and Block are independent of each other.
func (n *Network) SetGrey(faults map[Direction]Grey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for p := range n.ends {
		d := p.direction()
		p.old = faults[d].OldConnsDead && (p.old || !n.grey[d].OldConnsDead)
	}
	n.grey = maps.Clone(faults)
	n.throttles = map[Direction]*throttle{}
	for d, g := range faults {
		if g.Rate > 0 {
			n.throttles[d] = &throttle{direction: d, rate: g.Rate}
		}
	}
	for p := range n.ends {
		n.applyFaults(p)
	}
}

func (p *pipe) direction() Direction { return Direction{p.from.name, p.to.name} }

// greyOf returns the grey fault between two hosts. n.mu is held.
func (n *Network) greyOf(from, to *Host) Grey { return n.grey[Direction{from.name, to.name}] }

// applyFaults updates a pipe to reflect the network's current faults. n.mu is held.
func (n *Network) applyFaults(p *pipe) {
	dialer := p
	if !p.dialed {
		dialer = p.back
	}
	g := n.greyOf(dialer.from, dialer.to)
	filtered := g.PortBlocked || (g.Preface != "" && strings.HasPrefix(dialer.preface, g.Preface))
	p.setBlocked(filtered || p.old || !n.openLocked(p.from, p.to))
	p.setLimits(n.greyOf(p.from, p.to))
	n.schedule(p)
}

// notePreface records how a connection starts, if b is the dialler's first write. n.mu is held.
func (n *Network) notePreface(p *pipe, b []byte) {
	if p.dialed && p.preface == "" {
		p.preface = string(b[:min(len(b), maxPreface)])
		n.applyFaults(p)
		n.applyFaults(p.back)
	}
}

// setLimits sets the pipe's size limits and throttling, and sends any held data that they no longer
// block. p.net.mu is held.
func (p *pipe) setLimits(g Grey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.maxPacket, p.maxSent, p.throttled = g.MaxPacket, g.MaxConnBytes, g.Rate > 0
	for !p.throttled && len(p.held) > 0 && !p.tooLarge(p.held[0]) {
		p.sendLocked(p.held[0], retransmission(p.heldSince).Add(p.net.delay(p.from, p.to, len(p.held[0]))))
		p.held = p.held[1:]
	}
}

func (p *pipe) tooLarge(data []byte) bool {
	return (p.maxPacket > 0 && len(data) > p.maxPacket) || (p.maxSent > 0 && p.sent+len(data) > p.maxSent)
}

// holdLocked queues data that a size or rate limit prevents from being sent now. If the data is too
// large for the link and is still held after userTimeout, the connection breaks.
func (p *pipe) holdLocked(data []byte) {
	p.held = append(p.held, data)
	if len(p.held) > 1 {
		return
	}
	p.heldSince = time.Now()
	if !p.tooLarge(data) {
		return
	}
	since := p.heldSince
	time.AfterFunc(userTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.held) > 0 && p.heldSince.Equal(since) {
			p.breakLocked(time.Now(), syscall.ETIMEDOUT)
		}
	})
}

// throttle shares a slow direction among its connections. It is guarded by Network.mu.
type throttle struct {
	direction Direction
	rate      int
	turns     []*pipe // pipes that may have data to send; the first one is sending
}

// schedule gives a pipe a turn at the throttle of its direction, if there is one. n.mu is held.
func (n *Network) schedule(p *pipe) {
	t := n.throttles[p.direction()]
	if t == nil || slices.Contains(t.turns, p) {
		return
	}
	t.turns = append(t.turns, p)
	if len(t.turns) == 1 {
		n.transmit(t)
	}
}

// transmit starts to send the next packet through a throttle. n.mu is held.
func (n *Network) transmit(t *throttle) {
	for ; len(t.turns) > 0; t.turns = t.turns[1:] {
		p := t.turns[0]
		size := p.nextPacket()
		if size == 0 {
			continue
		}
		time.AfterFunc(time.Duration(size+packetHeader)*time.Second/time.Duration(t.rate), func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.throttles[t.direction] != t {
				return // the fault was replaced
			}
			p.sendPacket(size, n.delay(p.from, p.to, size))
			t.turns = append(t.turns[1:], p)
			n.transmit(t)
		})
		return
	}
}

// nextPacket returns the size of the next packet of held data, or 0 if none can be sent.
func (p *pipe) nextPacket() (size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, data := range p.held {
		if size >= maxPayload || p.tooLarge(data) {
			break
		}
		size += len(data)
	}
	return min(size, maxPayload)
}

// sendPacket sends the first size bytes of the held data.
func (p *pipe) sendPacket(size int, delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heldSince = time.Now()
	for size > 0 && len(p.held) > 0 {
		n := min(size, len(p.held[0]))
		p.sendLocked(p.held[0][:n], p.heldSince.Add(delay))
		size -= n
		p.held[0] = p.held[0][n:]
		if len(p.held[0]) == 0 {
			p.held = p.held[1:]
		}
	}
}
