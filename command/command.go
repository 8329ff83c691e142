package command

import "time"

// Size limits that all nodes agree on. They are checked before a command is proposed, never in the
// state machine.
const (
	// DefaultMaxValue is the default maximum size of a value in bytes.
	DefaultMaxValue = 512 << 10
	// MaxValue is the highest limit on values that a node can have.
	MaxValue = 32 << 20
	// MaxEntry limits the total size in bytes of the writes that share one log entry. A single
	// command may be larger. Entries of this size are enough to saturate a disk, and the leader
	// holds several of them in memory for each member that is behind.
	MaxEntry = 256 << 10
	// MaxAnswer limits the records that a transaction with writes may return, measured by
	// [Record.Cost]. The limit exists because no other write is applied while the records are
	// collected, and they stay in memory until they are sent.
	MaxAnswer = 128 << 20
)

// Kind identifies the type of a command in the log.
type Kind uint8

// The kinds of commands. The numbers are part of the log format and are never reused.
const (
	KindTerm         Kind = 1
	KindInit         Kind = 2
	KindMemberSet    Kind = 3
	KindMemberRemove Kind = 4
	KindPut          Kind = 5
	KindDelete       Kind = 6
	KindDeleteTree   Kind = 7
	KindPutMany      Kind = 8
	KindCompact      Kind = 9
	// KindSessionCreate and the following kinds were added in protocol version 2.
	KindSessionCreate  Kind = 10
	KindSessionDestroy Kind = 11
	KindTxn            Kind = 12
	KindOnce           Kind = 13
	KindSetting        Kind = 14
	KindStage          Kind = 15
	KindRestore        Kind = 16
	// KindSettings and the following kinds were added in protocol version 3, together with authors.
	KindSettings   Kind = 17
	KindRemoteCopy Kind = 18
	KindMirrorSet  Kind = 19
	// KindLock and the following kinds were added in protocol version 6.
	KindLock         Kind = 20
	KindUnlock       Kind = 21
	KindAdvanceLocks Kind = 22
	// KindExpire and the following kinds were added in protocol version 7.
	KindExpire   Kind = 23
	KindQuotaSet Kind = 24
	// KindSetSessionDeadlines and the following kinds were added in protocol version 8.
	KindSetSessionDeadlines Kind = 25
	KindAdvanceRevision     Kind = 26
	KindWithdraw            Kind = 27
	KindSessionRevoke       Kind = 28
	KindSessionExpire       Kind = 29
	KindPurge               Kind = 30
	KindRolloutStep         Kind = 31
	// KindSessionRevokeQueued was added in protocol version 9.
	KindSessionRevokeQueued Kind = 32
	// KindDeploy was added in protocol version 11.
	KindDeploy Kind = 33
	// KindRaiseProtocol was added in protocol version 12.
	KindRaiseProtocol Kind = 34
	// KindDryRun is never in the log. A leader before protocol version 12 rejects it.
	KindDryRun Kind = 35
)

// Command is one write in the Raft log. It holds everything that is needed to apply it, so that all
// nodes reach the same state. Its byte slices may share memory with the buffer that it was decoded
// from.
//
// Validation, ACLs, root prefixes, mirrors, site policies and the data quota all work from the
// methods below, so a new command cannot bypass them by accident. Other packages call the methods
// through [Validate], [Ops], [WithRoot] and [TraitsOf].
type Command interface {
	// Kind returns the number that identifies the type of the command in the log.
	Kind() Kind
	// append appends the encoded body of the command to b.
	append(b []byte) []byte
	// validate checks all fields except the keys that op returns.
	validate() error
	// op returns the i-th operation on user keys, or false if there are only i operations. It takes
	// an index because a callback passed through an interface would be allocated on the heap.
	op(i int) (TxnOp, bool)
	// withRoot returns the command with root prepended to its keys. It does not modify the receiver.
	withRoot(root string) Command
	// traits returns the rights that the command needs and its effects.
	traits() Traits
}

// Term is the first command that a new leader proposes. The leader serves no read index until its
// state machine has applied this command. It has no fields, because the log entry already holds the
// term.
type Term struct{}

// Init sets the identity and the first members of the cluster. The node that bootstraps the cluster
// proposes it once. A second Init changes nothing.
type Init struct {
	Cluster Cluster
	Members []Member
}

// MemberSet adds a member, or replaces the member with the same ID. The result is ErrRemoved if
// that ID was permanently removed.
type MemberSet struct{ Member Member }

// MemberRemove removes a member, if it exists. If Permanent is set, the removal is permanent: no node
// can join with that ID again.
type MemberRemove struct {
	ID        string
	Permanent bool
}

// PutMode is the condition under which a Put takes effect.
type PutMode uint8

// The put modes.
const (
	PutAlways  PutMode = iota
	PutCAS             // only if ModifyRevision equals Index, or Index is 0 and the key is absent
	PutAcquire         // acquire the key's lock for Session
	PutRelease         // release the lock that Session holds
)

// Put sets a key. Result.OK is false if the condition of its Mode does not hold.
type Put struct {
	Key     string
	Value   []byte
	Flags   uint64
	Mode    PutMode
	Index   uint64 // used by PutCAS
	Session string // used by PutAcquire and PutRelease
	// TTL, if not zero, makes the key expire after this time. Otherwise the key loses any TTL that
	// it had.
	TTL time.Duration
}

// Delete removes a key. If CAS is set, it does so only if the key's ModifyRevision equals Index.
// Deleting an absent key succeeds and changes nothing.
type Delete struct {
	Key   string
	CAS   bool
	Index uint64
}

// DeleteTree atomically removes all keys that start with Prefix.
type DeleteTree struct{ Prefix string }

// KV is a key with its value and flags.
type KV struct {
	Key   string
	Value []byte
	Flags uint64
}

// PutMany atomically sets many keys, all in one revision.
type PutMany struct{ KVs []KV }

// Compact discards history, so that revisions below Revision can no longer be read. The compaction
// point never moves back, and compacting does not create a revision. A Revision in the future is
// treated as the current revision.
type Compact struct{ Revision uint64 }

// SettingPut sets a cluster setting, such as the autopilot configuration. If CAS is set, it does so
// only if the setting's revision equals Index.
type SettingPut struct {
	Name  string
	Value []byte // JSON
	CAS   bool
	Index uint64
}

// Stage stores one chunk of a snapshot file for a later Restore. Piece numbers the chunks with the
// same ID, starting at 0. A Stage with empty Data discards all chunks of the ID.
type Stage struct {
	ID    string
	Piece uint64
	Data  []byte
}

// Restore replaces all keys and sessions with the contents of the snapshot file that was staged
// under ID. Pieces is the number of chunks, and SHA256 the checksum of the whole file. If a chunk
// is missing or the checksum does not match, nothing changes and the result is ErrSnapshotFile.
//
// On every node, the revision continues above both the current revision and the revision of the
// snapshot file. History and lineage restart at that point.
type Restore struct {
	ID     string
	Pieces uint64
	SHA256 [32]byte
}

// Kind implements Command.
func (*Term) Kind() Kind         { return KindTerm }
func (*Init) Kind() Kind         { return KindInit }
func (*MemberSet) Kind() Kind    { return KindMemberSet }
func (*MemberRemove) Kind() Kind { return KindMemberRemove }
func (*Put) Kind() Kind          { return KindPut }
func (*Delete) Kind() Kind       { return KindDelete }
func (*DeleteTree) Kind() Kind   { return KindDeleteTree }
func (*PutMany) Kind() Kind      { return KindPutMany }
func (*Compact) Kind() Kind      { return KindCompact }
func (*SettingPut) Kind() Kind   { return KindSetting }
func (*Stage) Kind() Kind        { return KindStage }
func (*Restore) Kind() Kind      { return KindRestore }

// Result is the outcome of applying one command.
type Result struct {
	// OK is false if the command's condition did not hold.
	OK bool
	// Queued is true if a Lock command has added its session to the queue. It is false if the session
	// was already waiting.
	Queued bool
	// Fresh is true if the session of a Lock command was already waiting, and would still get the lock
	// without a claim.
	Fresh bool
	// NeedsJournal is set if a JournalRequirement applies to the command. A waiter must then claim its
	// lock, because the claim waits for the journals.
	NeedsJournal bool
	// Revision is the revision that the command created. If the command changed nothing, it is the
	// revision at which the command was evaluated.
	Revision uint64
	// Err is set if the state machine rejected the command, for example with ErrInvalidSession.
	Err error
	// Txn is the outcome of a transaction. It is nil for other commands, except that a RemoteCopy
	// uses it to list failed writes.
	Txn *TxnResult
	// Entry and Term are the index and term of the log entry that contained the command. They are
	// set on the node that received the command from the client. They are 0 if they are unknown or
	// Err is set.
	Entry, Term uint64
}

// ID identifies a write. Run is a random number that identifies the process that received the write
// from a client, and Seq is unique within that process. A node that applies an entry uses the IDs
// to recognize its own writes. The zero ID identifies no write.
type ID struct{ Run, Seq uint64 }
