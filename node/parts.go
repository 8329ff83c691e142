package node

import (
	"context"
	"crypto/sha256"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Parts are what a node runs on. The command builds the real ones, tests build
// memory ones.
type Parts struct {
	State     State
	FSM       FSM
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Logs      Logs
	Identity  Identity
	Transport Transport
	// Disk is how the disk does; nil when nobody watches it.
	Disk Disk
	// Failed delivers an error that ends this process's part in Raft: of the
	// log, the stable store or the state. The node stops voting and leading at
	// once and goes on serving stale reads.
	Failed <-chan error
}

// Disk is what the node asks about its disk.
type Disk interface {
	// Look never waits for the disk.
	Look() command.Disk
	// Probe is why the data is not there, or nothing can be written. It waits for the
	// disk.
	Probe() error
}

// State is the store as the node sees it.
type State interface {
	View() (command.View, error)
	// Applied is the index and term of the last command or configuration that
	// views contain.
	Applied() (index, term uint64)
	Revision() uint64
	// WaitApplied returns when Applied has reached index.
	WaitApplied(ctx context.Context, index uint64) error
	WaitRevision(ctx context.Context, revision uint64) error
	// Watch's channel is closed at the first change of t after the call; stop
	// must be called once.
	Watch(t command.Target) (changed <-chan struct{}, stop func())
	// SettingsChanged goes up whenever one of the cluster's settings may have changed.
	SettingsChanged() uint64
	// Level is the lowest command level among the members.
	Level() uint32
	// Members lists them, ordered by id.
	Members() []command.Member
	// LevelUsed is the command level that the state's contents need.
	LevelUsed() (uint32, error)
	// Marker is the highest index the state machine was handed before the
	// process last ended.
	Marker() (index uint64, clean bool)
	// Configuration is the last Raft configuration that was applied, and the index of
	// its entry.
	Configuration() (raft.Configuration, uint64)
	// Stamp is the cluster time of the last applied entry.
	Stamp() (command.Stamp, time.Time)
	Certify(wall time.Time)
	LastCertified() time.Time
	// CopyRequest is what this state asks another one for: all it lacks, or
	// with full everything. After a copy that broke off it asks for the rest.
	CopyRequest(full bool) []byte
	// LeapRequest asks for what it lacks only if that is much, and a delta; nil when
	// a copy is not what it lacks.
	LeapRequest() []byte
	// RoomForCopy is command.ErrDiskFull while no copy is to be asked for, since the last did not fit.
	RoomForCopy() error
	// WriteCopy answers a request: with what changed since the asker's revision
	// where history still has it, with the damaged ranges it named, else with
	// everything. A writer that has a method CopyKind(kind string) is told of which
	// kind it is.
	WriteCopy(ctx context.Context, request []byte, w io.Writer) error
	// ReceiveCopy takes in the answer. A delta or a range is in place when it
	// returns; a full copy is staged until Raft's restore, or SwapCopy.
	ReceiveCopy(ctx context.Context, r io.Reader) (command.CatchUp, error)
	// Backfilled reports whether the state has all of history that is kept. Backfill
	// fetches what a copy has left out of it; one that broke off is taken up again.
	// HistoryFrom is from which revision on it has all until then, 0 when Backfilled.
	Backfilled() bool
	HistoryFrom() uint64
	Backfill(ctx context.Context, open func(ctx context.Context, request []byte) (io.ReadCloser, error)) error
	// SwapCopy puts a staged copy in place; with force also one that holds less
	// than the state, which is known to be wrong.
	SwapCopy(force bool) error
	// LineageAt is the lineage at a kept revision.
	LineageAt(revision uint64) (command.Lineage, error)
	// Moment names the state at a kept revision.
	Moment(revision uint64) (command.Moment, error)
	// OldestRevision is the compaction point, and HistoryStart where it would be
	// by a retention.
	OldestRevision() uint64
	HistoryStart(keep command.Retention) (revision uint64, err error)
	// HistoryStartToFree is a compaction point that frees about want bytes, and how many it does free.
	// Compacting reports whether the file still has records from before the compaction point to drop.
	HistoryStartToFree(want uint64) (revision, bytes uint64, err error)
	Compacting() bool
	// SpaceToDelete estimates the disk space that it takes to record the deletion of all keys under the prefixes.
	SpaceToDelete(prefixes []string) (bytes uint64, err error)
	// SpaceToEndSession is the same for the end of a session.
	SpaceToEndSession(id string) (bytes uint64, err error)
	// ReusableBytes is the size of the free pages that the state file can use without taking disk space.
	ReusableBytes() uint64
	// StagedCopy is the Raft index that the staged full copy stands for, 0 if there is none.
	StagedCopy() (index uint64)
	// StagedRestore names the archive whose pieces are in the state; id is empty if there are none.
	StagedRestore() (id string, pieces uint64, err error)
	// DeltaBytes is about what a delta takes for a state that ends with a revision of this
	// lineage; ok is false where none would be sent.
	DeltaBytes(revision uint64, lineage command.Lineage) (bytes uint64, ok bool, err error)
	// DataBytes is the size of the live keys and values.
	DataBytes() uint64
	// Damaged lists what was found bad; DamageFound is signalled by each find.
	Damaged() []command.Damage
	DamageFound() <-chan struct{}
	Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error
	// Archive writes an archive of the state at the revision it tells begin.
	Archive(ctx context.Context, begin func(revision uint64) io.Writer) error
	// SpoolRestore takes in an archive that is to be restored. Once it is verified and ready
	// has returned, it puts the present sessions and locks in the place of those in it, and
	// calls use with it and with them.
	SpoolRestore(ctx context.Context, r io.Reader, ready func() error, use func(archive io.Reader, sum func() [sha256.Size]byte, held command.Held) error) error
	// BuildRestore builds the state of a restore whose pieces are there, ahead of its
	// entry. With the error of the context the work goes on.
	BuildRestore(ctx context.Context, c *command.Restore) error
	// Forks are where the epochs of the cluster behind the first began, in order.
	Forks() []command.Fork
	// BeginEpoch begins an epoch in this state, durably on return and in one step.
	BeginEpoch(ctx context.Context, e command.EpochStart) error
	// Flush makes what was applied durable in the state.
	Flush(ctx context.Context) error
	// Restored is the id and the revision of the last restore.
	Restored() (id string, revision uint64)
}

// FSM is the state machine.
type FSM interface {
	raft.BatchingFSM
	// Term is the Raft term of the last Term command applied by this process.
	Term() uint64
	// Observe has fn called for each entry of commands that was applied, in order.
	// e and results are nil for one the state held already.
	Observe(fn func(index, term uint64, e *command.Entry, results []command.Result))
	// Awaited has waits asked whether anybody here waits for a write: what a transaction
	// reads is gathered for nobody else.
	Awaited(waits func(id command.ID) bool)
}

// Logs is what the node needs of the log beyond raft.LogStore.
type Logs interface {
	// Bounds are the first and last index, both 0 for an empty log.
	Bounds() (first, last uint64, err error)
	// Room is why an entry would not be stored now: the disk failed, or is nearly full.
	Room() error
	// Reset drops the whole log.
	Reset() error
	// ReleaseSpace returns the space of deleted entries to the file system.
	ReleaseSpace() error
	// EntryTerm is the term of an entry, if it is there and can be read.
	EntryTerm(index uint64) (term uint64, ok bool)
	// EntryBytes is the average size of recent entries.
	EntryBytes() uint64
	// Bytes is about how much the entries behind an index take, up to last.
	Bytes(after, last uint64) uint64
	SetPeer(id string, seen peerproto.PeerSeen) error
	Peers() map[string]peerproto.PeerSeen
}

// Identity is the node's durable membership of a cluster.
type Identity interface {
	Cluster() (id string, epoch uint64)
	// SetCluster is durable on return, as are all below.
	SetCluster(id string, epoch uint64) error
	// Paused is whether this copy was paused; SetPaused is durable on return.
	Paused() bool
	SetPaused(paused bool) error
	// SetOutdated records that the node may take part again as a new member only.
	SetOutdated(o command.Outdated) error
	// Promotion is the order to be the seed of a new home, nil when there is none.
	Promotion() *command.Promotion
	SetPromotion(p *command.Promotion) error
	// Forks are what this node has learned of epochs later than its own at that time.
	Forks() []command.Fork
	SetForks(forks []command.Fork) error
	// EnterEpoch records that the node lives in an epoch, and whether as the seed of
	// its home. There is no promotion then.
	EnterEpoch(epoch uint64, seed bool) error
}

// Transport is the node port.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	// Call sends a request to a member; CallAddr to whoever listens there. An
	// error is command.ErrOutcomeUnknown when the request may have arrived.
	Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error)
	CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error)
	// Identify asks who answers at an address now.
	Identify(ctx context.Context, addr string) (command.Hello, error)
	// Ask is Call for a question that may be put twice, which it is when a connection is stuck.
	Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error)
	FetchCopy(ctx context.Context, to string, req []byte) (io.ReadCloser, error)
	FetchCopyAddr(ctx context.Context, addr string, req []byte) (io.ReadCloser, error)
	Learn(id, addr string)
	SetLeading(leading bool)
	InjectCommit(leaderID string, term, index, indexTerm uint64)
	// HoldAnswers has until called before an answer that this node or a peer has entries
	// is passed on: it returns when this node's disk has them, or false when the answer is
	// to be dropped.
	HoldAnswers(until func(index uint64, gone <-chan struct{}) bool)
	// ReadEntriesFrom lets the transport add entries to the requests for distant members.
	ReadEntriesFrom(log raft.LogStore)
	// InjectTimeoutNow tells the local Raft to stand for election at once.
	InjectTimeoutNow(ctx context.Context) error
	// InjectTerm has the local Raft enter a later term that another voter is in.
	InjectTerm(ctx context.Context, voter string, term uint64) error
	// Watch calls tell with what is known of the life of a member's process whenever
	// that changes, until ctx ends. It pings every beat; tell must not block.
	Watch(ctx context.Context, id string, beat time.Duration, tell func(peerproto.Pulse))
	Disconnect(id string)
	// Prune forgets the nodes that are not members and have been silent since the previous call.
	Prune(isMember func(id string) bool)
	// Link tells what is known of the way to a member; Announce connects to one and hangs
	// up, so that it goes on with what it holds for this node.
	Link(id string) command.Link
	// RoundTrip returns the round trip to a member at another site, or with an empty id the longest
	// to any. It is 0 within a site.
	RoundTrip(id string) time.Duration
	// MonitorLinks sets the members whose links are probed, and LinkProbes returns the results.
	MonitorLinks(voters, others []string, period time.Duration)
	LinkProbes() []peerproto.LinkProbe
	// Hurry sends a learner at once what gathers for it.
	Hurry(id string)
	Announce(ctx context.Context, id string) error
	// Replication tells how far a member has come with the log of this node, as the leader;
	// AwaitReplicated returns when it holds the log of a term up to index.
	Replication(id string) peerproto.Replication
	AwaitReplicated(ctx context.Context, id string, term, index uint64) error
	// CloseStreams fails Raft's requests under way, and CloseStreamsTo those between this
	// node and one member.
	CloseStreams()
	CloseStreamsTo(id string)
}
