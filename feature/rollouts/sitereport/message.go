// Package sitereport carries the reports of programs to the leader, without the log. Each node keeps
// the reports that it has received in an [Outbox], and sends all of them in each [Message]. The leader
// collects them in a [Table].
package sitereport

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// MaxName is the maximum length of a program's name in bytes.
	MaxName = 128
	// MaxPrefix is the maximum length of a report's prefix in bytes.
	MaxPrefix = 4096

	// These limit the reports of one owner at a node, those of one node, and those of one site.
	maxPerOwner = 64
	maxPerNode  = 256
	maxPerSite  = 4096

	// A node repeats its reports after urgentInterval during a rollout to its site, and otherwise after idleInterval.
	// It may learn of a rollout only with its next repetition, so idleInterval is also the delay that this can add to one.
	urgentInterval = 3 * time.Second
	idleInterval   = 20 * time.Second
	// A program without a TTL counts as recurring for missedRuns times the interval between two of its reports, if that
	// is at most shortPeriod or has occurred twice in a row. Two runs by hand thus cannot hold a rollout for days.
	missedRuns, shortPeriod = 3, 15 * time.Minute
	// retention is how long a silent report is kept.
	retention = time.Hour
	// driftShare is the share of a duration by which the clocks of two nodes may disagree.
	driftShare = 1000
)

// Entry is the latest report of one program.
type Entry struct {
	Prefix string
	// Owner identifies the program's token, and is empty without ACLs. Each owner has its own entries.
	Owner string `json:",omitempty"`
	command.Report
	// Revision is the revision that the node had when it checked Index.
	Revision uint64
	// The remaining fields are as in command.SiteReport, at the time of the message.
	Partial     bool          `json:",omitempty"`
	Age         time.Duration `json:",omitempty"`
	Recurring   bool          `json:",omitempty"`
	FailedIndex uint64        `json:",omitempty"`
	Failure     string        `json:",omitempty"`
}

// program identifies an entry at its node.
type program struct{ prefix, owner, name string }

func (e *Entry) program() program { return program{e.Prefix, e.Owner, e.Name} }

// inheritFailure takes over the failure of the entry that e replaces, unless e has one of a version that is at least as new.
func (e *Entry) inheritFailure(old *Entry) {
	if old.FailedIndex > e.FailedIndex {
		e.FailedIndex, e.Failure = old.FailedIndex, old.Failure
	}
}

// Message holds all reports of one node.
type Message struct {
	// Site and Node are set only for an edge. The member that feeds the edge takes Site from the link.
	Site, Node string `json:",omitempty"`
	// Ticket is from the last response, and Held is the time since that arrived. Together they prove
	// when the message was sent at the earliest, however long it was on its way.
	Ticket Ticket
	Held   time.Duration
	// Sequence orders the messages that have the same ticket.
	Sequence uint64
	Entries  []Entry
}

// Ticket identifies a response. Only the table that has issued it interprets it.
type Ticket struct {
	Table  uint64 // random
	Serial uint64
	Issued time.Duration // on the table's clock
}

// Response is the leader's response to a Message.
type Response struct {
	Ticket Ticket
	// Interval is the time after which the node must repeat its reports. It is 0 if the leader has
	// ignored the message, which the node must then send with the new ticket.
	Interval time.Duration
	// Refused lists the positions of the entries for which the site has no room.
	Refused []int `json:",omitempty"`
}

// validate checks the bounds of a message from another node.
func (m *Message) validate() error {
	if len(m.Entries) > maxPerNode || m.Held < 0 {
		return command.ErrInvalidCommand.With("malformed message with %d reports", len(m.Entries))
	}
	for _, e := range m.Entries {
		known := e.State == command.SiteApplied || e.State == command.SiteFailed || e.State == command.SiteSilent
		tooLong := max(len(e.Prefix), len(e.Owner)) > MaxPrefix || max(len(e.Name), len(e.TTL)) > MaxName ||
			max(len(e.Reason), len(e.Failure)) > command.MaxReportReason
		if !known || e.Age < 0 || tooLong {
			return command.ErrInvalidCommand.With("malformed report about %.80q", e.Prefix)
		}
	}
	return nil
}
