package client

import "github.com/holdfast-db/holdfast/command"

// The errors that most applications check. Use [errors.Is], because methods return them inside an
// [*Error]. These errors, and those in the following groups, are the same values as in package [command].
var (
	ErrKeyNotFound     = command.ErrKeyNotFound     // the key does not exist
	ErrForbidden       = command.ErrForbidden       // the ACL token or a site policy does not allow the request
	ErrOutcomeUnknown  = command.ErrOutcomeUnknown  // the write may or may not have happened
	ErrNoLeader        = command.ErrNoLeader        // the node cannot reach a leader; the request had no effect
	ErrTooStale        = command.ErrTooStale        // the node cannot meet the limit of MaxStale
	ErrOutsideSubset   = command.ErrOutsideSubset   // this edge does not hold the key, which may exist
	ErrSessionNotFound = command.ErrSessionNotFound // the session has expired or was destroyed
	ErrCompacted       = command.ErrCompacted       // the revision is no longer in history
)

// Errors of writes that were rejected.
var (
	ErrQuotaExceeded   = command.ErrQuotaExceeded   // the write would exceed the quota of a prefix
	ErrSchemaViolation = command.ErrSchemaViolation // the key or its value does not satisfy a schema
	ErrMirrored        = command.ErrMirrored        // keys are a read-only mirror
	ErrDataFull        = command.ErrDataFull        // data has reached its size limit (--max-data-size)
	ErrDiskFull        = command.ErrDiskFull        // disk is full
	ErrInvalidSession  = command.ErrInvalidSession  // the session that should acquire the lock does not exist
	ErrKeyReused       = command.ErrKeyReused       // idempotency key was already used for a different request
	ErrOnceFull        = command.ErrOnceFull        // stored results of writes with idempotency keys have reached their size limit
	ErrAnswerTooLarge  = command.ErrAnswerTooLarge  // transaction result would be too large
	ErrNotANumber      = command.ErrNotANumber      // value is not a counter
	ErrOutOfBounds     = command.ErrOutOfBounds     // counter would leave its bounds
	ErrNoTTL           = command.ErrNoTTL           // key does not expire
	ErrKeyExists       = command.ErrKeyExists       // target key already exists
	ErrKeyLocked       = command.ErrKeyLocked       // key is locked
	ErrContended       = command.ErrContended       // keys keep changing
)

// Errors of writes that were, or may have been, committed.
var (
	ErrNotAnswered     = command.ErrNotAnswered     // transaction was applied, but its result is too large to return
	ErrNotJournaled    = command.ErrNotJournaled    // the write is committed, but not journaled
	ErrAwaitTimeout    = command.ErrAwaitTimeout    // the write is committed, but the awaited sites or journals have not confirmed it
	ErrLockUnconfirmed = command.ErrLockUnconfirmed // the transaction is committed, but its lock may no longer be held
	ErrPeer            = command.ErrPeer            // a request between nodes failed; a write may have happened
)

// Errors of a node that cannot serve the request. Another node, or a later attempt, may succeed.
var (
	ErrBusy               = command.ErrBusy               // too many writes are waiting
	ErrTooManyRequests    = command.ErrTooManyRequests    // the client has exceeded its rate limit
	ErrNotLeader          = command.ErrNotLeader          // node is not the leader
	ErrStopping           = command.ErrStopping           // node is stopping
	ErrNotReady           = command.ErrNotReady           // node is not ready
	ErrBehind             = command.ErrBehind             // node has not caught up with the leader in time
	ErrRevisionNotReached = command.ErrRevisionNotReached // revision was not reached in time
	ErrHistoryAway        = command.ErrHistoryAway        // node has not fetched this part of history yet
	ErrPaused             = command.ErrPaused             // replication to this node is paused
	ErrFenced             = command.ErrFenced             // this node is fenced because another site was promoted to home site
	ErrCorrupt            = command.ErrCorrupt            // stored record is corrupt
	ErrDiverged           = command.ErrDiverged           // node's data has diverged from the leader's
	ErrAhead              = command.ErrAhead              // node has writes that the cluster does not have
	ErrNotOnEdge          = command.ErrNotOnEdge          // an edge does not serve this request
	ErrIssuer             = command.ErrIssuer             // cannot fetch the signing keys of the JWT's issuer
)

// Errors that concern operators.
var (
	ErrNoTarget         = command.ErrNoTarget         // member does not exist or is not eligible
	ErrHomeReachable    = command.ErrHomeReachable    // home site is still reachable
	ErrPlanChanged      = command.ErrPlanChanged      // confirmation does not match the current plan
	ErrSnapshotFile     = command.ErrSnapshotFile     // snapshot file cannot be restored
	ErrJournal          = command.ErrJournal          // journal is corrupt or incomplete
	ErrUnknownJournal   = command.ErrUnknownJournal   // no such journal
	ErrNoPointInTime    = command.ErrNoPointInTime    // cannot restore that point in time
	ErrInvalidCommand   = command.ErrInvalidCommand   // invalid command
	ErrInvalidJob       = command.ErrInvalidJob       // job cannot run
	ErrJobNotFound      = command.ErrJobNotFound      // no such job or mirror
	ErrRemote           = command.ErrRemote           // request to the other store failed
	ErrInvalidRollout   = command.ErrInvalidRollout   // rollout cannot start
	ErrRolloutNotFound  = command.ErrRolloutNotFound  // no such rollout
	ErrRolloutConflict  = command.ErrRolloutConflict  // request conflicts with a rollout
	ErrNotStored        = command.ErrNotStored        // this node cannot store the change on its disk
	ErrNotLearner       = command.ErrNotLearner       // only a learner can be paused
	ErrUnknownEdge      = command.ErrUnknownEdge      // no such edge
	ErrEdgeUnreachable  = command.ErrEdgeUnreachable  // edge is unreachable
	ErrWrongCluster     = command.ErrWrongCluster     // node belongs to another cluster
	ErrWrongIdentity    = command.ErrWrongIdentity    // address belongs to another node
	ErrNameInUse        = command.ErrNameInUse        // node name is in use
	ErrNotHome          = command.ErrNotHome          // voters must be in the home site
	ErrCommandLevel     = command.ErrCommandLevel     // node is too old for this cluster
	ErrWentBack         = command.ErrWentBack         // data directory is older than what peers have seen of this node
	ErrStaleEpoch       = command.ErrStaleEpoch       // peer is from an older epoch of the cluster
	ErrTLSRequired      = command.ErrTLSRequired      // cluster requires TLS between nodes
	ErrWrongCertificate = command.ErrWrongCertificate // node certificate does not allow this request
	ErrRemoved          = command.ErrRemoved          // node was removed from the cluster
)
