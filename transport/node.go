package transport

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Node is what a transport speaks for. It is asked from many goroutines at once and must not
// block, but for BeforeInstall.
type Node interface {
	// Hello describes this node as it is now. It is asked once for each
	// connection, since the cluster id may appear later. ID, Name and Site must
	// be known from the start and never change.
	Hello() command.Hello
	// Resolve looks an address up in the members table.
	Resolve(id string) (addr string, ok bool)
	// Check holds further rules of the node, run on both sides of each new
	// connection after the transport's own: wanted id, cluster id, epoch. Its
	// error reaches the other side with its code.
	Check(peer command.Hello) error
	// Forks are the epochs of the cluster behind the first, as far as this node knows
	// them, also ones it does not live in yet. They are part of every introduction.
	Forks() []command.Fork
	// Newer is told of forks that a peer of the same cluster knows, some of them behind
	// this node's epoch, before anything else passes on the connection. It may be called
	// at any time, several times for the same, and by several goroutines.
	Newer(forks []command.Fork)
	// Refused is told which peer would not talk to this node, and why.
	Refused(by command.Hello, reason error)
	// MayStand says whether this node may be told to stand for election now, by
	// another node or by itself. While it says no, TimeoutNow is answered with an
	// error and never reaches Raft, which would make even a learner a candidate.
	MayStand() bool
	// Votes says whether a peer votes in this node's latest configuration of Raft.
	Votes(id string) bool
	// Paused says whether this node takes no replication for now. While it says yes,
	// leaders are told so, and hold what they have for it; nothing of them reaches
	// Raft.
	Paused() bool
	// Condition is what those who watch this node are told of it with each ping.
	Condition() peerproto.Condition
	// Muted says whether this node must not be heard as a leader, though its Raft believes
	// that it leads. While it does, no AppendEntries leaves: heartbeats fail, and
	// replication waits.
	Muted() bool
	// InTerm runs fn while Raft's term is term and cannot change, or says that it is
	// another one. Heartbeats of the term are answered within it, beside Raft's main loop,
	// and all others by that.
	InTerm(term uint64, fn func()) bool
	// EntryTerm is the term of an entry of this node's log, if it is there. With it
	// replication skips what a peer has by other ways than the log.
	EntryTerm(index uint64) (term uint64, ok bool)
	// HoldsEntry says whether this node's state holds an entry of a term, and its log may go
	// on behind that without having it: the state may have come as a copy.
	HoldsEntry(index, term uint64) bool
	// BeforeInstall runs on the sender before a snapshot request goes out, and
	// may take hours: it is where the peer is made to fetch a full copy. Its
	// context ends with SetLeading(false), Disconnect of the peer, and Close. An
	// error fails the installation.
	BeforeInstall(ctx context.Context, to string) error
}

// Stranger is a Node that has no cluster and no log: it only introduces itself.
type Stranger struct{ Self command.Hello }

func (s Stranger) Hello() command.Hello                      { return s.Self }
func (Stranger) Resolve(string) (addr string, ok bool)       { return "", false }
func (Stranger) Check(command.Hello) error                   { return nil }
func (Stranger) Forks() []command.Fork                       { return nil }
func (Stranger) Newer([]command.Fork)                        {}
func (Stranger) Refused(command.Hello, error)                {}
func (Stranger) MayStand() bool                              { return false }
func (Stranger) Votes(string) bool                           { return true }
func (Stranger) Paused() bool                                { return false }
func (Stranger) Condition() peerproto.Condition              { return peerproto.Condition{} }
func (Stranger) Muted() bool                                 { return false }
func (Stranger) InTerm(_ uint64, fn func()) bool             { fn(); return true }
func (Stranger) EntryTerm(uint64) (term uint64, ok bool)     { return 0, false }
func (Stranger) HoldsEntry(_, _ uint64) bool                 { return false }
func (Stranger) BeforeInstall(context.Context, string) error { return nil }
