package peerproto

import (
	"fmt"
	"regexp"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// MaxRoundTrip is the longest round trip that a link between sites may have. Timeouts toward
// another site assume it until the actual round trip has been measured.
const MaxRoundTrip = 3 * time.Second

// LinkState is the result of probing the link from one node to another. The values are part of
// the protocol between nodes.
type LinkState uint8

const (
	// LinkUnknown means that the link has not been probed.
	LinkUnknown LinkState = iota
	// LinkOK means that the link carries full-size messages.
	LinkOK
	// LinkUnreachable means that no connection can be made, or that not even small messages pass.
	LinkUnreachable
	// LinkSendFails means that small messages pass, but large ones that the probing node sends
	// are lost or take too long.
	LinkSendFails
	// LinkReceiveFails means that small messages pass, but large ones sent to the probing node are
	// lost or take too long.
	LinkReceiveFails
)

// Faulty reports whether probes have failed.
func (s LinkState) Faulty() bool { return s > LinkOK }

// LosesLargeMessages reports whether the link carries small messages only.
func (s LinkState) LosesLargeMessages() bool { return s == LinkSendFails || s == LinkReceiveFails }

// LinkProbe is the result of the node From probing its link to the node To.
type LinkProbe struct {
	From, To string // node IDs
	State    LinkState
	// RaftOnly is set if the fault affects Raft connections, but not calls.
	RaftOnly bool
	// Since and Latest bound the period in which consecutive probes all had this result. Since is
	// when the first of these probes finished, and Latest is when the last one started.
	Since, Latest time.Time
	// Detail is the error of the last probe. Only the node From knows it.
	Detail string
}

// Describe returns a human-readable description of a failed probe. name maps a node ID to the
// node's name.
func (p LinkProbe) Describe(name func(id string) string) command.FaultyLink {
	l := command.FaultyLink{From: name(p.From), To: name(p.To)}
	if p.State == LinkReceiveFails {
		l.From, l.To = l.To, l.From
	}
	if p.State.LosesLargeMessages() {
		l.Problem = fmt.Sprintf("large messages from %s to %s are lost or too slow, though small ones arrive (check the MTU and the bandwidth)", l.From, l.To)
		return l
	}
	l.Problem = fmt.Sprintf("%s cannot connect to %s", l.From, l.To)
	if p.RaftOnly {
		l.Problem += " for Raft traffic"
	}
	if p.Detail != "" {
		l.Problem += " (" + dialPrefix.ReplaceAllString(p.Detail, "") + ")"
	}
	return l
}

// dialPrefix matches the start of a dial error, up to the address. It only repeats the peer, by its ID.
var dialPrefix = regexp.MustCompile(`^connect to \S+ at `)
