package command

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"
)

// Role is the role that a member was configured with. Whether it votes right now depends on the
// Raft configuration: a new voter is a non-voter until it has caught up.
type Role string

// The roles.
const (
	RoleVoter   Role = "voter"
	RoleLearner Role = "learner"
	// RoleSpare is a learner at the home site that replaces a dead voter.
	RoleSpare Role = "spare"
	// RoleEdge is a replica of a subset of the keys. It is not a member, and follows another node
	// over a connection that it opens itself.
	RoleEdge Role = "edge"
)

// MayVote reports whether members with this role can become voters. Such members must be at the
// home site.
func (r Role) MayVote() bool { return r == RoleVoter || r == RoleSpare }

// NameOfID returns the node name in a node ID, which is the part before the last hyphen. It returns
// a string without such a part unchanged.
func NameOfID(id string) string {
	if i := strings.LastIndexByte(id, '-'); i > 0 {
		return id[:i]
	}
	return id
}

// Member is the record of one node in the replicated state. It changes only through the log.
type Member struct {
	// ID is the Raft server ID. It consists of the name and a random part that is generated with
	// the data directory, so a node whose disk was wiped returns with a different ID.
	ID       string `json:"id"`
	Name     string `json:"name"`
	Site     string `json:"site"`
	Role     Role   `json:"role"`
	RaftAddr string `json:"raft_addr"` // host:port that other nodes dial
	HTTPAddr string `json:"http_addr"` // host:port that clients use
	Version  string `json:"version"`
	// Level is the highest protocol version that the node's build supports.
	Level uint32 `json:"level"`
}

// LowestProtocol returns the lowest protocol version among the members, or 0 if there are none.
func LowestProtocol(members []Member) uint32 {
	if len(members) == 0 {
		return 0
	}
	return slices.MinFunc(members, func(a, b Member) int { return cmp.Compare(a.Level, b.Level) }).Level
}

// Cluster is the identity of a cluster. Init sets it.
type Cluster struct {
	ID         string `json:"id"`
	Datacenter string `json:"datacenter"`
	HomeSite   string `json:"home_site"`
	// Epoch starts at 1, and increases each time a remote site is promoted to home site.
	Epoch uint64 `json:"epoch"`
}

// View is a consistent, read-only snapshot of the store. All its methods see the same revision. A
// view must be closed within ten seconds, because the store cannot reuse the pages that an open
// view can see.
type View interface {
	// Revision returns the revision of the view.
	Revision() uint64
	// Applied returns the Raft index of the last entry that the view reflects.
	Applied() uint64
	// Lineage returns the rolling hash over all changes up to Revision.
	Lineage() Lineage
	// KVRevision returns the last revision at which any key changed.
	KVRevision() uint64
	// Get returns the record of key, or ErrKeyNotFound.
	Get(key string) (Record, error)
	// Scan calls fn for each record whose key starts with prefix and is
	// greater than after, in ascending byte order, until fn returns false.
	Scan(prefix, after string, fn func(Record) bool) error
	// BorrowValues saves an allocation for each result of Get, GetAt, Scan, ScanAt, ChangesAfter and ChangeAt from now on.
	// Its value is then valid only until the view reads another one or is closed. ChangeAt leaves the results of the others valid.
	BorrowValues()
	// ScanKeys is like Scan, but does not read values.
	ScanKeys(prefix, after string, fn func(key string, modifyRevision uint64) bool) error
	// TreeSize returns the number of keys under prefix, and the total size of those keys and their
	// values in bytes.
	TreeSize(prefix string) (keys, bytes uint64, err error)
	// PrefixRevision returns the last revision at which a key under prefix was changed or deleted.
	// It returns KVRevision if the store has no record of the prefix.
	PrefixRevision(prefix string) (uint64, error)

	// OldestRevision returns the oldest revision in history. The methods below that take a revision
	// return ErrCompacted for an older one, and ErrRevisionNotReached for one after Revision. A new
	// replica returns ErrHistoryAway for history that it has not fetched yet.
	OldestRevision() uint64
	// GetAt is like Get, but reads the state at the given revision.
	GetAt(key string, revision uint64) (Record, error)
	// ScanAt calls fn for each record in a range as it was at the given revision, until fn returns false.
	// At the view's own revision, it costs no more than Scan.
	ScanAt(keys Range, revision uint64, fn func(Record) bool) error
	// ScanKeysAt is like ScanAt, but does not read values.
	ScanKeysAt(keys Range, revision uint64, fn func(key string, modifyRevision uint64) bool) error
	// ScanChangesAt is like Scan, but yields the change that produced each record at the given revision.
	// Values are valid until the view is closed.
	ScanChangesAt(prefix, after string, revision uint64, fn func(Change) bool) error
	// LineageAt returns the lineage at the given revision.
	LineageAt(revision uint64) (Lineage, error)
	// KVRevisionAt returns the last revision, up to the given one, at which any key changed, as far
	// as history shows.
	KVRevisionAt(revision uint64) (uint64, error)
	// PrefixRevisionAt is like PrefixRevision, but reads the state at the given revision.
	PrefixRevisionAt(prefix string, revision uint64) (uint64, error)
	// ChangesAfter calls fn, in order, for each change of a key under prefix, until fn returns
	// false. It starts after the given position. It ends with the last change of the given
	// revision, or of the view's revision if that is lower. To start after a whole revision, use
	// EndOf.
	ChangesAfter(prefix string, after Position, to uint64, fn func(Change) bool) error
	// Given checks that a revision was not skipped by a site promotion. It returns ErrCompacted for
	// a skipped revision, which only a former home site can have assigned, and whose changes are
	// not part of this cluster's history.
	Given(revision uint64) error
	// Restored returns the revision at which a snapshot file was last restored, or 0 if none was.
	Restored() uint64
	// Advanced returns the revision that followed the last AdvanceRevision, or 0 if there was none. A
	// history that a disk revert has lost may have used any earlier revision for other changes.
	Advanced() uint64
	// Reach returns the last revision of a scan that starts after the given revision and covers up
	// to n revisions. A site promotion leaves a gap of revision numbers that were never assigned.
	// If the scan would cross such a gap, it ends before the gap.
	Reach(after, n uint64) uint64
	// KeyHistory calls fn for each change of key in history, newest first, until fn returns false.
	// The last change is the one that was current at OldestRevision.
	KeyHistory(key string, fn func(Change) bool) error
	// ChangeAt returns the change at a position, which must come from the At or Prev field of a
	// Change.
	ChangeAt(at Position) (Change, error)

	// Cluster returns the cluster's identity, or the zero value before Init is applied.
	Cluster() Cluster
	// Members returns all members, ordered by ID.
	Members() ([]Member, error)
	// MembersRevision returns the last revision at which a member changed.
	MembersRevision() uint64
	// Session returns a session, or ErrSessionNotFound.
	Session(id string) (Session, error)
	// IsEphemeral reports whether a current or past record is held by a session with BehaviorDelete. An
	// edge knows only the current sessions of its own site, and returns ErrSessionNotFound for any other.
	IsEphemeral(rec Record) (bool, error)
	// Sessions calls fn for each session, in the order of their IDs, until fn
	// returns false.
	Sessions(fn func(Session) bool) error
	// Locks calls fn for each locked key under prefix, ordered by the session that holds it, until
	// fn returns false.
	Locks(prefix string, fn func(key, session string) bool) error
	// RetainedLocks is like Locks for the locks that are kept for a session although the key was deleted
	// or the session was revoked. An edge does not know them.
	RetainedLocks(prefix string, fn func(key, session string) bool) error
	// Unclaimed reports whether key names a waiter that has yet to claim the lock. An edge does not know that.
	Unclaimed(key string) (bool, error)
	// SessionsRevision returns the last revision at which a session was created or destroyed.
	SessionsRevision() uint64
	// Setting returns the value of a cluster setting and its revision. The revision is 0 if the
	// setting was never set.
	Setting(name string) (value []byte, revision uint64, err error)
	// Settings calls fn for each setting whose name begins with a prefix and is greater
	// than after, in the order of their names, until fn returns false.
	Settings(prefix, after string, fn func(Setting) bool) error
	// MirrorCursor returns the cursor that the last RemoteCopy of a mirror stored, or nil if there is
	// none.
	MirrorCursor(id string) ([]byte, error)
	// Remembers reports whether a result is stored for the idempotency key.
	Remembers(onceKey string) (bool, error)
	// WasRemoved reports whether the member with the given ID was permanently removed.
	WasRemoved(id string) (bool, error)
	Close()
}

// EndOf returns the position after all changes of a revision.
func EndOf(revision uint64) Position { return Position{Revision: revision, K: math.MaxUint32} }

// Retention configures how much history is kept. The store keeps enough to satisfy both Age and
// Changes, but never more than Bytes.
type Retention struct {
	Age     time.Duration // in cluster time
	Changes uint64
	Bytes   uint64 // stored size of the changes
}

// Corruption describes a corrupt part of the stored state. A node never serves that part.
type Corruption struct {
	Table    string // "history", "keys", "tombs", "meta" or "file"
	From, To string // the first and last affected record, for display
	Problem  string
	Found    time.Time
}

// Lineage is a rolling hash of history: L(r) = H(L(r-1), r, changes of r). Two nodes with the same
// revision and the same lineage hold the same data.
type Lineage [16]byte

// ReadMode is the consistency level of a read.
type ReadMode uint8

// The read modes. The node that receives a read always serves it from its own replica. The mode
// decides which Raft index the node must have applied first, and whether the leader is asked for
// that index.
const (
	// ReadDefault is linearizable on a voter, like ReadConsistent. On a learner it is the same as
	// ReadStale, unless the learner is configured to read like a voter.
	ReadDefault ReadMode = iota
	// ReadConsistent is linearizable. The leader confirms its leadership after the read has
	// arrived.
	ReadConsistent
	// ReadStale reads the node's replica without asking the leader. The result reflects a prefix of
	// the committed history, and successive reads on one node never go back in time.
	ReadStale
)

// ReadOptions holds the consistency requirements of a read.
type ReadOptions struct {
	Mode ReadMode
	// MaxStale, if positive, is the maximum age of the result. Mode must then be ReadStale.
	MaxStale time.Duration
	// MinRevision, if positive, makes the read wait until the node has applied that revision. It
	// waits for at most Wait, or 5 s if Wait is zero.
	MinRevision uint64
	Wait        time.Duration
	// MayCome means that MinRevision may not exist on any node yet, so the node just waits for it
	// instead of asking the leader.
	MayCome bool
	// FromClient means that the client chose MinRevision, and may have got it from another node. The
	// node's revisions must then be the cluster's, and not those of a history that was rolled back.
	FromClient bool
	// Confirmed lets a linearizable read skip asking the leader. The caller sets it if the node
	// has already completed another consistent read that began after this read arrived.
	Confirmed bool
	// Held lets an edge serve a listing that reaches beyond its subset, with only the keys that it
	// holds. Members hold all keys, so it has no effect on them.
	Held bool
}

// ReadInfo describes which node served a read, and how fresh the result is.
type ReadInfo struct {
	Node     string // name of the node that served the read
	Site     string
	Revision uint64 // revision of the state that was read
	// Oldest is the oldest revision in that node's history.
	Oldest uint64
	// History increases when a node replaces revisions that it has served, as it does after a disk revert
	// of the cluster or a repair. The results of a client's earlier reads are then invalid.
	History uint64
	// Staleness is an upper bound on the age of the result. The result includes every write that
	// was acknowledged more than Staleness before the request was sent. It is valid only if
	// StalenessKnown is true.
	Staleness      time.Duration
	StalenessKnown bool
	// FreshAsOf is set if the staleness is unknown. It is the last wall-clock time at which the
	// replica was known to be up to date, or zero if it never was.
	FreshAsOf time.Time
	// KnownLeader is true if the node knows a leader.
	KnownLeader bool
	// WrongCluster is true if the node knows no leader because its peers belong to another cluster, as
	// they do after a rebuild.
	WrongCluster bool
	// LastContact is the time since the node last heard from the leader. It is 0 on the leader.
	LastContact time.Duration
	// Replay is set while an edge has the current values, but not all changes that led to them. Staleness
	// does not apply to a reader of the changes that it delays.
	Replay Replay
}

// ViewReader evaluates reads on a node's state.
type ViewReader interface {
	// Read calls fn with a view that satisfies o, and returns fn's error unchanged. fn may run more
	// than once and must start over each time. On an error, ReadInfo holds the fields that are known.
	Read(ctx context.Context, o ReadOptions, fn func(View) error) (ReadInfo, error)
}

// ReadWith returns the result of calling get with a view that r has read in the given mode.
func ReadWith[T any](ctx context.Context, r ViewReader, mode ReadMode, get func(View) (T, error)) (result T, err error) {
	_, err = r.Read(ctx, ReadOptions{Mode: mode}, func(v View) (err error) {
		result, err = get(v)
		return err
	})
	return result, err
}

// Replay describes the changes that an edge has yet to fetch. See ErrReplaying.
type Replay interface {
	// Delays reports whether any change under prefix after the given revision may be among them.
	Delays(prefix string, after uint64) bool
}
