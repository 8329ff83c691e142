package edgeinfo

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// EdgeHost identifies the process at the edge's end of a link.
type EdgeHost struct {
	// Address is the Address of the host's command.EdgeRecord.
	Address string `json:",omitempty"`
	// Process is a random value that the edge generates when it starts.
	Process string `json:",omitempty"`
}

// EdgeConnection describes a link on which an edge has followed an upstream. Its times are ages in
// seconds, so that the clocks of two nodes need not agree.
type EdgeConnection struct {
	EdgeHost
	// Began is a time by which the edge had begun to follow on the link. Alive is a time at which it had
	// not yet left the link, or -1 if none is known.
	Began, Alive float64
	// Open is set if the edge is still connected on the link.
	Open bool `json:",omitempty"`
}

// outlives reports whether c was certainly alive after o had begun, if their ages may be off by slack.
func (c EdgeConnection) outlives(o EdgeConnection, slack time.Duration) bool {
	return c.Alive >= 0 && c.Alive+slack.Seconds() < o.Began
}

// excludes reports whether both connections are open, and one host cannot have made them, however it was restarted and
// whichever upstreams it chose. A host that is never heard from after the other has begun proves nothing,
// because it may be dead, and the other may have been restored from its disk image.
func (c EdgeConnection) excludes(o EdgeConnection, slack time.Duration) bool {
	// An edge follows one link at a time, so two links of the same process mean that a running virtual machine was copied.
	return c.Open && o.Open && c.outlives(o, slack) && o.outlives(c, slack)
}

// EdgeSighting is a command.EdgeReport with the details that members need to combine their reports.
type EdgeSighting struct {
	command.EdgeReport
	// Member is the ID of the member that has made the report.
	Member string `json:",omitempty"`
	// Connections lists the links that are open. Older members also list closed ones.
	Connections []EdgeConnection `json:",omitempty"`
}

// Merge combines s with another member's sighting of the same edge. A member that is connected to the
// edge knows best, and after it the one that has heard from the edge most recently.
func (s *EdgeSighting) Merge(other EdgeSighting) {
	better := other.LastContact >= 0 && (s.LastContact < 0 || other.LastContact < s.LastContact)
	if other.Connected() != s.Connected() {
		better = other.Connected()
	}
	if better {
		*s, other = other, *s
	}
	s.Connections = slices.Concat(s.Connections, other.Connections)
	switch {
	case other.Cloned:
		s.MarkCloned(other.Problem)
	case s.Cloned:
	case s.State == command.EdgePaused && s.Applied == 0: // only its former upstream knows how far it got
		s.Applied, s.Staleness = other.Applied, other.Staleness
	}
}

// DetectClone marks the edge as cloned if two of its connections prove that. slack is the most by which
// the times at which their ages were measured may differ.
func (s *EdgeSighting) DetectClone(slack time.Duration) {
	for i, a := range s.Connections {
		for _, b := range s.Connections[:i] {
			if a.excludes(b, slack) {
				s.MarkCloned("two hosts use copies of this edge's data directory, " + DescribeHosts(a.Address, b.Address))
			}
		}
	}
}

// WasAliveWithin reports whether an open connection proves that the edge ran less than d ago.
func (s *EdgeSighting) WasAliveWithin(d time.Duration) bool {
	return slices.ContainsFunc(s.Connections, func(c EdgeConnection) bool { return c.Open && c.Alive >= 0 && c.Alive < d.Seconds() })
}

// DescribeHosts returns the part of a cloned edge's Problem that names the addresses of its hosts.
func DescribeHosts(a, b string) string {
	if a == b {
		return "both at " + a
	}
	return fmt.Sprintf("at %s and %s", min(a, b), max(a, b))
}
