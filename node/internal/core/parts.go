package core

import (
	"context"
	"crypto/sha256"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Parts holds the storage, state machine and transport that a node runs on. Package agent builds
// the real ones, and tests can substitute their own.
type Parts struct {
	State     State
	FSM       FSM
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Logs      Logs
	Identity  Identity
	Transport Transport
	// Disk reports the health of the disk. It is nil if the disk is not monitored.
	Disk Disk
	// Failed delivers an error from the log, the stable store or the state after which this process
	// can no longer take part in Raft. The node then stops voting and leading immediately, but
	// keeps serving stale reads.
	Failed <-chan error
}

// Disk reports the health of the disk that holds the data directory.
type Disk interface {
	// Look returns the last known status of the disk. It never waits for the disk.
	Look() nodestatus.Disk
	// Probe returns an error if the data is missing or the disk cannot be written to. It blocks on
	// the disk.
	Probe() error
}

// State is the node's store. Each component depends only on the interfaces below that it uses.
type State interface {
	CompactionState
	SpaceState
	TransferState
	RestoreState
	IdleState
	// RecordFresh records that the state was known to be current at the given wall clock time.
	RecordFresh(wall time.Time)
	// BeginEpoch starts a new epoch in this state. The change is atomic, and durable on return.
	BeginEpoch(ctx context.Context, e epochs.EpochStart) error
	// Scrub verifies the whole state, and adds its findings to those of Corruptions.
	Scrub() error
}

// IdleState keeps the cluster time that has passed since the last entry across a restart.
type IdleState interface {
	StateReader
	// SaveIdleTime durably records the time since the last applied entry, and reports whether it has done so.
	SaveIdleTime(index uint64, idle time.Duration) bool
	// IdleTimeAtStart returns the previous process's record, or zeros if that is not about the last entry.
	IdleTimeAtStart() (index uint64, idle time.Duration)
}

// StateReader reads the state and waits for it to change.
type StateReader interface {
	View() (command.View, error)
	// WriteSnapshot writes a snapshot file of the state. It passes the file's revision to begin.
	WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error

	// Applied returns the index and term of the last command or configuration that views contain.
	Applied() (index, term uint64)
	Revision() uint64
	// Marker returns the highest index that was passed to the state machine before the process last
	// exited.
	Marker() (index uint64, clean bool)
	// Stamp returns the cluster time of the last applied entry.
	Stamp() (command.Stamp, time.Time)
	// NextLockDeadline returns the earliest cluster time at which the queue of a lock must advance.
	NextLockDeadline() (at command.Stamp, ok bool, err error)
	// Deadlines calls fn for the deadline of each key that has a TTL, earliest first, until fn returns false.
	Deadlines(fn func(command.Deadline) bool) error
	// HasSession reports whether a session is known to exist. It is cheaper than reading the session.
	HasSession(id string) bool
	// SessionDeadline returns the stored deadline of a session, or 0 if it has none.
	SessionDeadline(id string) (command.Stamp, error)
	// LastFresh returns the time of the last call of RecordFresh.
	LastFresh() time.Time

	// WaitApplied blocks until Applied has reached index.
	WaitApplied(ctx context.Context, index uint64) error
	WaitRevision(ctx context.Context, revision uint64) error
	// Watch returns a channel that is closed at the first change of t after the call. The caller
	// must call stop once.
	Watch(t command.Target) (changed <-chan struct{}, stop func())
	// SettingsChanged returns a counter that increases whenever a cluster setting may have changed.
	SettingsChanged() uint64

	// Members returns the members, ordered by ID.
	Members() []command.Member
	// Configuration returns the last applied Raft configuration and the index of its entry.
	Configuration() (raft.Configuration, uint64)
	// Protocol returns the lowest protocol version among the members.
	Protocol() uint32
	// Forks returns, in order, where each epoch after the first one began.
	Forks() []epochs.Fork

	// OldestRevision returns the compaction point.
	OldestRevision() uint64
	// Compacting reports whether the file still has records from before the compaction point.
	Compacting() bool
	// LineageAt returns the lineage at a revision that is still in history.
	LineageAt(revision uint64) (command.Lineage, error)
	// LineageAsOf is like LineageAt, but returns the lineage before the jump for a skipped revision.
	LineageAsOf(revision uint64) (command.Lineage, error)
	// LastJump returns the revision that followed the last jump of revisions, or 0.
	LastJump() uint64
	// Outages returns the latest gaps between terms, in which a disk revert may have lost changes.
	Outages() command.Outages
	// PointOf identifies the state at a revision that is still in history.
	PointOf(revision uint64) (command.PointInTime, error)
	// Backfilled reports whether the state has all retained history, which may still be missing
	// after a state transfer. While history is missing, HistoryFrom returns the revision at which
	// the local history starts. Otherwise HistoryFrom returns 0.
	Backfilled() bool
	HistoryFrom() uint64
	// FeedsJournal reports whether this is a learner from which the backup or a journal was last written.
	FeedsJournal() bool

	// ProtocolUsed returns the protocol version whose rules the state follows.
	ProtocolUsed() uint32
	// DataBytes returns the size of the live keys and values.
	DataBytes() uint64
	// Corruptions returns the corruption that has been found. CorruptionFound is signaled at each new finding.
	Corruptions() []command.Corruption
	CorruptionFound() <-chan struct{}
}

// CompactionState finds the data that the leader can drop.
type CompactionState interface {
	StateReader
	// HistoryStart returns the compaction point that a retention policy calls for.
	HistoryStart(keep command.Retention) (revision uint64, err error)
	// HistoryStartToFree returns a compaction point that would free about the wanted number of
	// bytes, and the number of bytes that it would actually free.
	HistoryStartToFree(want uint64) (revision, bytes uint64, err error)
	// StagedRestore returns the restore whose chunks are in the state. id is empty if there is none.
	StagedRestore() (id string, pieces uint64, err error)
}

// SpaceState estimates the disk space that writes need.
type SpaceState interface {
	StateReader
	// LockState returns a copy of the current sessions, locks and lock-delays.
	LockState() (command.LockState, error)
	// WasClosed reports whether the previous process stopped cleanly.
	WasClosed() bool
	// SessionWithCreator returns a session and its author, which is nil if it is unknown.
	SessionWithCreator(id string) (command.Session, *command.Author, error)
	// SpaceToDelete estimates the space needed to record the deletion of all keys under the prefixes.
	SpaceToDelete(prefixes []string) (bytes uint64, err error)
	// SpaceToEndSession estimates the space needed to record the end of a session.
	SpaceToEndSession(id string) (bytes uint64, err error)
	// ReusableBytes returns the size of the free pages that the state file can use without growing.
	ReusableBytes() uint64
	// Flush makes all applied entries durable in the state file.
	Flush(ctx context.Context) error
}

// TransferState sends and receives state transfers.
type TransferState interface {
	StateReader
	// BacklogBytes returns the size of the retained changes after a revision.
	BacklogBytes(revision uint64) uint64
	// ReleaseJournal records that the named journal is now written from another node.
	ReleaseJournal(name string)
	// SetJournalsCanWait sets whether the cluster retains enough history for the journals to wait for a backfill.
	SetJournalsCanWait(can bool)
	// TransferRequest returns a request for the data that this state lacks, or for all data if full is
	// set. After an interrupted transfer, it requests the remainder.
	TransferRequest(full bool) []byte
	// DeltaRequest returns a conditional request for a state transfer. The other member serves it
	// only if this state is far behind and an incremental transfer (a delta) can catch it up.
	// DeltaRequest returns nil if no such request applies.
	DeltaRequest() []byte
	// RoomForTransfer returns command.ErrDiskFull while no transfer should be requested, because the last
	// one did not fit on the disk.
	RoomForTransfer() error
	// DeltaBytes estimates the size of a delta for a state that ends at the given revision and
	// lineage. ok is false if no delta could be sent.
	DeltaBytes(revision uint64, lineage command.Lineage) (bytes uint64, ok bool, err error)
	// HistoryStart returns the compaction point that the given retention calls for.
	HistoryStart(keep command.Retention) (uint64, error)
	// DefersBacklog reports whether a learner with such a state would get the current values first,
	// because most changes that it lacks have been overwritten. It may read all those changes.
	DefersBacklog(revision uint64, lineage command.Lineage) (bool, error)
	// WriteTransfer writes to w the state transfer that the request asks for. That is the changes
	// since the requester's revision if history still has them, or the corrupt ranges that the
	// request names. Otherwise it is the whole state. If w has a method TransferKind(kind string),
	// WriteTransfer calls it with the kind of transfer that it chose.
	WriteTransfer(ctx context.Context, request []byte, w io.Writer) error
	// ReceiveTransfer reads a state transfer. An incremental transfer, or a transfer that repairs
	// corrupt ranges, is installed by the time ReceiveTransfer returns. A full transfer is only
	// staged, until Raft restores a snapshot or InstallTransfer is called.
	ReceiveTransfer(ctx context.Context, r io.Reader) (command.CatchUp, error)
	// StagedTransfer returns the Raft index of the staged full transfer, or 0 if there is none.
	StagedTransfer() (index uint64)
	// InstallTransfer installs the staged transfer. With force it does so even if the transfer is older than
	// the current state, which the caller knows to be wrong.
	InstallTransfer(force bool) error
	// Backfill fetches the history that a transfer left out. It resumes an interrupted backfill.
	Backfill(ctx context.Context, open func(ctx context.Context, request []byte) (io.ReadCloser, error)) error
}

// RestoreState restores snapshot files.
type RestoreState interface {
	StateReader
	// SpoolRestore reads and verifies a snapshot file, and then calls the function ready. Next it
	// replaces the file's sessions and locks with the current ones. Finally it calls the function
	// use with the modified file and those locks.
	SpoolRestore(
		ctx context.Context, r io.Reader, ready func() error, use func(snapshotFile io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error,
	) error
	// BuildRestore builds the restored state from the staged chunks, before the restore's log entry
	// is applied. If it returns the context's error, the work continues in the background.
	BuildRestore(ctx context.Context, c *command.Restore) error
	// Restored returns the ID and the revision of the last restore.
	Restored() (id string, revision uint64)
}

// FSM is the state machine.
type FSM interface {
	raft.BatchingFSM
	// Term returns the Raft term of the last Term command that this process applied.
	Term() uint64
	// Observe registers fn to be called, in log order, for each applied entry that holds commands.
	// e and results are nil for an entry that the state already contained.
	Observe(fn func(index, term uint64, e *logentry.Entry, results []command.Result))
	// Awaited registers a function that reports whether a caller on this node is waiting for a
	// write. The state machine collects the records that a transaction reads only for such writes.
	Awaited(waits func(id command.ID) bool)
	// Try returns the result that c would have now, and changes nothing.
	Try(c command.Command) (command.Result, error)
}

// Logs holds the operations on the Raft log that the node needs in addition to raft.LogStore.
type Logs interface {
	// Bounds returns the first and last index, which are both 0 if the log is empty.
	Bounds() (first, last uint64, err error)
	// Room returns an error if an entry cannot be stored now because the disk has failed or is
	// nearly full.
	Room() error
	// Reset deletes the whole log.
	Reset() error
	// ReleaseSpace returns the space of deleted entries to the file system.
	ReleaseSpace() error
	// EntryTerm returns the term of an entry. ok is false if the entry is missing or unreadable.
	EntryTerm(index uint64) (term uint64, ok bool)
	// EntryBytes returns the average size of recent entries.
	EntryBytes() uint64
	// Bytes estimates the size of the entries with an index in the range (after, last].
	Bytes(after, last uint64) uint64
	SetPeer(id string, seen peerproto.PeerSeen) error
	// AdvancePeers raises the last known indexes of peers, by ID, in one write.
	AdvancePeers(indexes map[string]uint64) error
	Peers() map[string]peerproto.PeerSeen
}

// Identity stores the node's cluster membership. All of its setters are durable when they return.
type Identity interface {
	Cluster() (id string, epoch uint64)
	// SetCluster records the cluster and the epoch that the node belongs to.
	SetCluster(id string, epoch uint64) error
	// Paused reports whether replication to this node is paused.
	Paused() bool
	SetPaused(paused bool) error
	// SetOutdated records that the node may only rejoin the cluster as a new member.
	SetOutdated(o nodestatus.Outdated) error
	// Predecessor returns the recorded evidence of an earlier cluster, or the zero value.
	Predecessor() nodestatus.Predecessor
	SetPredecessor(p nodestatus.Predecessor) error
	// Diverged returns a revision at which the state is known to differ from the leader's, or 0.
	Diverged() uint64
	SetDiverged(revision uint64) error
	// Promotion returns the pending request to make this node the seed of a new home site, or nil.
	Promotion() *epochs.Promotion
	SetPromotion(p *epochs.Promotion) error
	// Claim returns the claim that this node has last granted to another seed, or the zero value.
	Claim() epochs.EpochClaim
	SetClaim(c epochs.EpochClaim) error
	// Forks returns the epochs that were later than this node's own when it learned of them.
	Forks() []epochs.Fork
	SetForks(forks []epochs.Fork) error
	// EnterEpoch records that the node has entered an epoch, and whether it is the seed of that
	// epoch's home site. It clears any pending promotion.
	EnterEpoch(epoch uint64, seed bool) error
}

// Transport connects the node to the other nodes. Each component depends only on the interfaces
// below that it uses.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	Caller
	TransferFetcher
	LinkMonitor
	RaftControl
}

// Caller sends requests to other nodes, and manages the connections that carry them.
type Caller interface {
	// Call sends a request to the member with the given ID, and CallAddr to any node at an address.
	// They return command.ErrOutcomeUnknown if the request may have arrived.
	Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error)
	CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error)
	// CallNewestEpoch is like CallAddr, but lets a fenced node reach the nodes of the newest epoch.
	CallNewestEpoch(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error)
	// Ask is like Call, for a request that is safe to repeat. It repeats it if a connection is stuck.
	Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error)
	// RoundTrip returns the round-trip time to a member at another site, or 0 within a site. With an
	// empty id it returns the longest one to any member.
	RoundTrip(id string) time.Duration
	// Identify returns the handshake of the node that is at an address now.
	Identify(ctx context.Context, addr string) (command.Hello, error)
	// Original returns the address of another running process with the same ID as the given one, or "".
	Original(process command.Hello) string
	ForgetOriginals()
	// CompetingHome returns a node that follows a competing home site, if a recent handshake has revealed one.
	CompetingHome() (command.Rival, bool)
	// Announce connects to a member and disconnects again, so that the member resumes sending to
	// this node.
	Announce(ctx context.Context, id string) error
	// Hurry sends a learner the entries that are being batched for it, without further delay.
	Hurry(id string)
	// Learn records a node's address.
	Learn(id, addr string)
	Disconnect(id string)
	// Prune forgets the nodes that are not members and have been silent since the previous call.
	Prune(isMember func(id string) bool)
}

// TransferFetcher opens the stream of a state transfer from a member, or from the node at an address.
type TransferFetcher interface {
	FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error)
	FetchTransferAddr(ctx context.Context, addr string, req []byte) (io.ReadCloser, error)
}

// LinkMonitor reports on the links to other nodes and on the replication over them.
type LinkMonitor interface {
	// Link returns the state of the link to a member.
	Link(id string) nodestatus.Link
	// RoundTrip is the same as in Caller.
	RoundTrip(id string) time.Duration
	// Watch pings a member at the given interval until ctx is done. It calls the function tell,
	// which must not block, whenever the member's liveness changes.
	Watch(ctx context.Context, id string, beat time.Duration, tell func(peerproto.Liveness))
	// MonitorLinks sets the members whose links are probed, and LinkProbes returns the results.
	MonitorLinks(voters, others []string, period time.Duration)
	LinkProbes() []peerproto.LinkProbe
	// Replication returns how much of this leader's log a member has acknowledged.
	Replication(id string) peerproto.Replication
	// AwaitReplicated blocks until a member has acknowledged the log of a term up to index.
	AwaitReplicated(ctx context.Context, id string, term, index uint64) error
}

// RaftControl influences the messages that hashicorp/raft sends and receives.
type RaftControl interface {
	// SetLeading tells the transport whether this node leads.
	SetLeading(leading bool)
	// TimeoutNow tells another voter to start an election.
	TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error
	// InjectTimeoutNow tells the local Raft instance to start an election.
	InjectTimeoutNow(ctx context.Context) error
	// InjectTerm makes the local Raft instance enter the later term of another voter.
	InjectTerm(ctx context.Context, voter string, term uint64) error
	// AnnounceCommit tells the other members that an entry is committed, if this node leads.
	AnnounceCommit(index, term uint64)
	// KeepQuiet withholds this leader's heartbeats to a learner at another site for the duration d,
	// and reports whether it does. The learner must then call InjectHeartbeat.
	KeepQuiet(id string, d time.Duration) bool
	// InjectHeartbeat tells the local Raft instance that the leader of a term has just responded.
	InjectHeartbeat(leaderID string, term uint64)
	// HoldResponses installs a function that the transport calls before it passes on any
	// acknowledgement of entries, from this node or from a peer. The function blocks until this
	// node's disk has the entries, and returns false if the acknowledgement must be dropped.
	HoldResponses(until func(index uint64, gone <-chan struct{}) bool)
	// ReadEntriesFrom lets the transport add entries from log to the requests for distant members.
	ReadEntriesFrom(log raft.LogStore)
	// CloseStreams fails all Raft requests in flight. CloseStreamsTo fails only the requests
	// between this node and one member.
	CloseStreams()
	CloseStreamsTo(id string)
}

// MonitoredCaller sends requests to other nodes and reports on the links to them.
type MonitoredCaller interface {
	Caller
	LinkMonitor
}
