package transport

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Node is the transport's view of the local node. Its methods are called concurrently and must not
// block, except for BeforeAppend and BeforeInstall.
type Node interface {
	// Hello returns this node's current identity. It is called for each new connection, because the
	// cluster ID may be assigned later. ID, Name and Site must be set from the start and never
	// change.
	Hello() command.Hello
	// Resolve looks up a server's address in the members table.
	Resolve(id string) (addr string, ok bool)
	// Check returns an error if the node rejects the peer. It runs on both sides of each new
	// connection, after the transport has checked the server ID, cluster ID and epoch. The peer
	// receives the error with its code.
	Check(peer command.Hello) error
	// CheckProtocol returns an error if the peer is a member that is too old to get or send data. It runs after Check.
	CheckProtocol(peer command.Hello) error
	// Forks returns the promotions of a site to home site that this node knows of. Each one began a
	// new epoch, which this node may not have entered yet. The list is sent in every handshake.
	Forks() []epochs.Fork
	// Newer notifies the node that a peer in the same cluster knows of an epoch later than this
	// node's. The argument is the peer's list of site promotions (see Forks). The call happens
	// before any request uses the connection. Newer may be called at any time, concurrently, and
	// repeatedly with the same list.
	Newer(forks []epochs.Fork)
	// Refused is called when a peer rejects a connection from this node.
	Refused(by command.Hello, reason error)
	// Mistaken is called when an authenticated node of another cluster connects to this node, in the belief
	// that it is the member with the ID want. votes is set for a Raft connection.
	Mistaken(by command.Hello, want string, votes bool)
	// MayStand reports whether this node may currently be told to start an election, by a peer or
	// by itself. While it returns false, TimeoutNow requests fail without reaching Raft. The check
	// is needed because Raft obeys such a request even on a learner.
	MayStand() bool
	// Votes reports whether a peer is a voter in this node's latest Raft configuration.
	Votes(id string) bool
	// Paused reports whether replication to this node is paused. While it returns true, the
	// leader's requests do not reach Raft. The leader is told about the pause and holds its
	// requests.
	Paused() bool
	// Condition returns the status that this node sends in response to each ping from a watch.
	Condition() peerproto.Condition
	// Muted reports whether this node must stop acting as leader, although its Raft instance
	// believes that it leads. While it returns true, no AppendEntries request is sent: heartbeats
	// fail and replication is held.
	Muted() bool
	// InTerm runs fn if Raft's current term equals the given term, and prevents the term from
	// changing while fn runs. It reports whether fn ran. The transport uses InTerm to handle
	// heartbeats for the current term outside Raft's main loop. All other heartbeats go to the main
	// loop.
	InTerm(term uint64, fn func()) bool
	// EntryTerm returns the term of the entry at index, if this node's log contains it. Replication
	// uses it to skip entries that a peer already received through a state transfer.
	EntryTerm(index uint64) (term uint64, ok bool)
	// HoldsEntry reports whether this node's replica already includes the effect of the entry with
	// the given index and term. If so, the node can accept the entries that follow, even if its log
	// lacks that entry, as it does after a state transfer.
	HoldsEntry(index, term uint64) bool
	// BeforeAppend runs before an AppendEntries request other than a heartbeat reaches Raft. If it returns
	// an error, the connection is closed, and the leader retries as if this node were unreachable.
	BeforeAppend(leader string, term uint64) error
	// BeforeInstall runs on the leader before it sends an InstallSnapshot request. It makes the
	// peer fetch a full state transfer, which may take hours. Its context is canceled by
	// SetLeading(false), by Disconnect of the peer, and by Close. If it returns an error, the
	// snapshot installation fails.
	BeforeInstall(ctx context.Context, to string) error
}
