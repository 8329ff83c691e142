package command

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Error is an error with a code that is preserved across the network. A node that forwards a
// request, and the Go client, both turn the code back into the same sentinel error, so errors.Is
// works on either side.
//
// Message tells the person who sent the request what is wrong, and Hint what to do about it. Detail
// is optional. It describes one occurrence of the error and is appended to the message.
//
// Code, Detail and Reason are sent to other nodes, and only the first two are stored.
// The Detail of an error that the state
// machine returns is replicated state, and must never be reworded.
type Error struct {
	Code    string
	Message string
	Hint    string
	Detail  string
	Reason  Reason
}

// Error returns the message, followed by the detail if there is one.
func (e *Error) Error() string {
	if e.Detail == "" {
		return e.Message
	}
	return e.Message + ": " + e.Detail
}

// Is reports whether target is an *Error with the same code. So an error matches its sentinel even
// if it has a detail or was received over the network. Is also does the matching for [Class.Has].
func (e *Error) Is(target error) bool {
	if set, ok := target.(classTarget); ok {
		return Class(set).HasCode(e.Code)
	}
	var t *Error
	return errors.As(target, &t) && t.Code == e.Code
}

// With returns a copy of e with the formatted text as its detail.
func (e *Error) With(format string, args ...any) *Error {
	o := *e
	o.Detail = fmt.Sprintf(format, args...)
	return &o
}

// ErrReplaying is the ErrHistoryAway of an edge that is fetching the missing changes in order, so that
// a stream can wait for them.
var ErrReplaying = ErrHistoryAway.With("this edge has the current values, and is still fetching the changes that they have overwritten")

// IsReplaying reports whether err is ErrReplaying. errors.Is would match any ErrHistoryAway.
func IsReplaying(err error) bool {
	e, _ := errors.AsType[*Error](err)
	return e == ErrReplaying
}

// The sentinel errors, grouped by when they occur.
var (
	// Errors of finding or losing a leader.

	// ErrNoLeader means that no leader was found within the time that a request may wait. The
	// request had no effect.
	ErrNoLeader = sentinel("no_leader", ClassLeaderless, "No cluster leader",
		"check that a majority of the voters is running, and that this node can reach them")
	// ErrNotLeader means that the node is not the leader, or had lost leadership by the time the
	// write reached the log. The request had no effect, so it can be sent to another node.
	ErrNotLeader = sentinel("not_leader", ClassLeaderless, "node is not the leader", "send the request to the leader")
	// ErrOutcomeUnknown means that leadership, or the connection to the leader, was lost after the
	// write was sent. The write may or may not have taken effect.
	ErrOutcomeUnknown = sentinel("outcome_unknown", ClassUncertain, "leadership lost while committing; the write may or may not have happened",
		"read the key to see whether the write happened before you retry it")
	// ErrPeer means that a request to another node failed with an error that has no code, or a code
	// that this build does not know. The request may have taken effect.
	ErrPeer = sentinel("peer_failed", ClassUncertain, "request to another node failed", "check the leader's log for the cause")
	// ErrStopping means that the node is shutting down. Nothing was proposed.
	ErrStopping = sentinel("stopping", ClassLeaderless, "node is stopping", "try another node")

	// ErrFenced means that another site was promoted to home site while this node was cut off, and
	// that this node holds writes that the new home site never received. The node no longer accepts
	// writes or knows a leader.
	ErrFenced = sentinel("fenced", ClassUnavailable, "this node is fenced because another site was promoted to home site",
		"send writes to the new home site; to bring this node back, stop it and run holdfast rejoin, which saves the writes that the new home site never received")

	// Errors of writes and operator requests.

	// ErrInvalidSession means that the session named in an attempt to acquire a lock does not
	// exist.
	ErrInvalidSession = sentinel("invalid_session", ClassFailed, "invalid session", "the session may have expired or been destroyed; create a new session")
	// ErrForbidden means that the client's token does not allow the request or no longer exists, or
	// that a site policy forbids the request.
	ErrForbidden = sentinel("forbidden", ClassFailed, "Permission denied",
		"check the token's permissions with holdfast acl can, and the site's policy with holdfast sites policies")
	// ErrIssuer means that a login failed because the keys of the JWT's issuer could not be fetched.
	ErrIssuer = sentinel("issuer_unavailable", ClassFailed, "cannot fetch the signing keys of the JWT's issuer",
		"try again later; the leader's log has the cause")
	// ErrSessionNotFound means that the session does not exist.
	ErrSessionNotFound = sentinel("session_not_found", ClassFailed, "session not found", "the session has expired or was destroyed; create a new session")
	// ErrKeyReused means that the idempotency key was already used for a different request.
	ErrKeyReused = sentinel("idempotency_key_reused", ClassFailed, "idempotency key was already used for a different request",
		"use a new idempotency key for each request")
	// ErrOnceFull means that the stored results of writes with idempotency keys have reached their
	// size limit.
	ErrOnceFull = sentinel("idempotency_full", ClassFailed, "stored results of writes with idempotency keys have reached their size limit",
		"wait for older results to expire, or raise --idempotency-bytes on every node")
	// ErrNoTarget means that an operator named a member that does not exist, or that is not
	// eligible for the request. Nothing was changed.
	ErrNoTarget = sentinel("no_target", ClassFailed, "member does not exist or is not eligible", "list the members with holdfast nodes")
	// ErrHomeReachable means that a site cannot be promoted because the current home site is still
	// reachable. Nothing was changed.
	ErrHomeReachable = sentinel("home_reachable", ClassFailed, "home site is still reachable",
		"promote a site only when the voters of the home site are lost; otherwise repair the home site or transfer leadership")
	// ErrPlanChanged means that the confirmation text does not match the current promotion plan.
	// Nothing was changed.
	ErrPlanChanged = sentinel("plan_changed", ClassFailed, "confirmation does not match the current plan",
		"request the plan again, review it, and confirm the new plan")
	// ErrSnapshotFile means that a snapshot file is corrupt or incomplete, or was not written by
	// Holdfast. Nothing was changed.
	ErrSnapshotFile = sentinel("invalid_archive", ClassFailed, "snapshot file cannot be restored",
		"use a complete, unmodified snapshot file written by Holdfast, and run only one restore at a time")
	// ErrJournal means that files of a journal are corrupt or missing, or belong to another
	// cluster.
	ErrJournal = sentinel("broken_journal", ClassFailed, "journal is corrupt or incomplete",
		"run holdfast backup journal verify to list the affected files, and holdfast backup journal --repair to set them aside")
	// ErrNotJournaled means that a write was committed, but that the journals which its prefix requires
	// have not confirmed it in time.
	ErrNotJournaled = sentinel("not_journaled", ClassFailed, "the write is committed, but not journaled",
		"check the journals with holdfast backup journals; to write without them, run holdfast backup require PREFIX --remove")
	// ErrAwaitTimeout means that a write was committed, but that the sites or journals for which its request
	// waited have not confirmed it in time.
	ErrAwaitTimeout = sentinel("await_timeout", ClassFailed, "the write is committed, but not confirmed",
		"check the sites with holdfast nodes and the journals with holdfast backup journals, or allow a longer wait")
	// ErrLockUnconfirmed means that an earlier attempt of a transaction was committed, but that a lock which it
	// acquired has since been lost, or is in doubt after a recovery.
	ErrLockUnconfirmed = sentinel("lock_unconfirmed", ClassFailed, "the transaction is committed, but its lock may no longer be held",
		"do not repeat the writes; acquire the lock again before you rely on it")
	// ErrUnknownJournal means that no journal has the given name. Nothing was changed.
	ErrUnknownJournal = sentinel("unknown_journal", ClassFailed, "no such journal", "list the journals with holdfast backup journals")
	// ErrNoPointInTime means that neither history nor a backup contains the requested point in time.
	ErrNoPointInTime = sentinel("no_moment", ClassFailed, "cannot restore that point in time",
		"choose a time or revision that history or the backup covers, or restore from a journal that covers it")
	// ErrInvalidCommand means that the state machine cannot apply a command. It indicates a bug,
	// and is never caused by a client.
	ErrInvalidCommand = sentinel("invalid_command", ClassFailed, "invalid command", "this is a bug in Holdfast; please report it")

	// ErrAnswerTooLarge means that a transaction with writes would return more than MaxAnswer.
	// Nothing was proposed.
	ErrAnswerTooLarge = sentinel("answer_too_large", ClassFailed, "transaction result would be too large",
		"move large reads to a separate read-only transaction, which may return more data")

	// ErrNotAnswered means that a transaction was applied, but the records that it returns were too
	// large to hold in memory.
	ErrNotAnswered = sentinel("not_answered", ClassFailed, "transaction was applied, but its result is too large to return",
		"do not retry the transaction; read the keys in a separate request")
	// ErrBusy means that a queue of writes is full, or that the write timed out in such a queue.
	// Nothing was proposed.
	ErrBusy = sentinel("busy", ClassDelayed, "too many writes are waiting",
		"retry later, with fewer writes at once; if this continues, check the cluster with holdfast status")

	// ErrTooManyRequests means that a client has exceeded its rate. The request had no effect.
	ErrTooManyRequests = sentinel("too_many_requests", ClassUnavailable, "too many requests",
		"wait for the time in Retry-After, or raise the token's --rate-limit or the node's --rate-per-address")

	// ErrDataFull means that the data has reached the size limit configured on the leader. Nothing
	// was proposed.
	ErrDataFull = sentinel("data_full", ClassNoSpace, "data has reached its size limit (--max-data-size)",
		"delete keys, or raise --max-data-size on every voter; reads and deletes still work")

	// ErrQuotaExceeded means that a write would exceed the quota of a prefix. It has changed nothing.
	ErrQuotaExceeded = sentinel("quota_exceeded", ClassFailed, "quota exceeded", "delete keys under that prefix, or have an operator raise its quota")

	// ErrSchemaViolation means that a key or its value does not satisfy a schema. The write has changed nothing.
	ErrSchemaViolation = sentinel("schema_violation", ClassFailed, "schema violation", "correct the key or its value; holdfast schema list shows the schemas")

	// ErrDiskFull means that the leader's disk is full and no other voter can take over. Nothing
	// was proposed. A node also uses this error when its own disk has no room for a write.
	ErrDiskFull = sentinel("disk_full", ClassNoSpace, "disk is full",
		"delete keys, or free or add disk space on the voters")

	// Errors of counters, renewals, copies and moves. In each case, nothing was written.

	// ErrNotANumber means that the value to increment is not a 64-bit decimal integer.
	ErrNotANumber = sentinel("not_a_number", ClassFailed, "value is not a counter", "set the key to a whole number, or delete it so that it counts from 0")
	// ErrOutOfBounds means that the result of an increment would be outside the requested bounds, or
	// would overflow a 64-bit integer.
	ErrOutOfBounds = sentinel("out_of_bounds", ClassFailed, "counter would leave its bounds", "the counter was not changed; use a smaller step or wider bounds")
	// ErrNoTTL means that the key to renew does not expire.
	ErrNoTTL = sentinel("no_ttl", ClassFailed, "key does not expire", "give a TTL with the renewal to make the key expire")
	// ErrKeyExists means that a copy or a move would replace a key that has different contents.
	ErrKeyExists = sentinel("key_exists", ClassFailed, "target key already exists", "choose another target, or allow overwriting")
	// ErrKeyLocked means that a key cannot be moved, or overwritten by a copy, because a session holds its lock.
	ErrKeyLocked = sentinel("key_locked", ClassFailed, "key is locked", "stop the lock's holder, or revoke its session")
	// ErrContended means that other clients kept changing the keys of a copy or a move.
	ErrContended = sentinel("contended", ClassFailed, "keys keep changing", "retry when the keys are no longer being written")

	// Errors of jobs and mirrors, which copy keys between clusters.

	// ErrMirrored means that the keys belong to another store, and only the mirror of that store
	// may change them here. Nothing was written.
	ErrMirrored = sentinel("mirrored", ClassImpossible, "keys are a read-only mirror",
		"write to the cluster that owns the keys; holdfast copy mirrors lists the sources")
	// ErrInvalidJob means that a job cannot run as specified. Retrying does not help.
	ErrInvalidJob = sentinel("invalid_job", ClassImpossible, "job cannot run",
		"check the existing jobs and mirrors with holdfast copy jobs and holdfast copy mirrors")
	// ErrJobNotFound means that no job or mirror has the given ID.
	ErrJobNotFound = sentinel("job_not_found", ClassFailed, "no such job or mirror", "list them with holdfast copy jobs and holdfast copy mirrors")
	// ErrRemote means that the other store of a job did not respond, or sent an unexpected
	// response.
	ErrRemote = sentinel("remote_failed", ClassFailed, "request to the other store failed",
		"check the store's address and CA, and that the node that runs the job can reach it")

	// Errors of reads.

	// ErrInvalidRollout means that a rollout cannot start as specified.
	ErrInvalidRollout = sentinel("invalid_rollout", ClassFailed, "rollout cannot start",
		"nothing was changed; correct the rollout, and check it with --dry-run")
	// ErrRolloutNotFound means that no rollout has the given ID.
	ErrRolloutNotFound = sentinel("rollout_not_found", ClassFailed, "no such rollout", "list the rollouts with holdfast rollout status")
	// ErrRolloutConflict means that the state of a rollout does not allow the request.
	ErrRolloutConflict = sentinel("rollout_conflict", ClassFailed, "request conflicts with a rollout", "check the rollout with holdfast rollout status")

	// ErrKeyNotFound means that the key does not exist in the state that was read.
	ErrKeyNotFound = sentinel("not_found", ClassFailed, "key not found", "")
	// ErrTooStale means that the node could not obtain a state within the requested staleness
	// bound.
	ErrTooStale = sentinel("too_stale", ClassUnavailable, "node cannot serve data within the staleness limit",
		"allow more staleness, or repair the link to the leader")
	// ErrRevisionNotReached means that the node did not apply the requested revision (min_index or
	// rev) within the wait time.
	ErrRevisionNotReached = sentinel("revision_not_reached", ClassUnavailable, "revision was not reached in time",
		"allow a longer wait, or check this node's replication lag")
	// ErrCompacted means that the requested revision is no longer in history.
	ErrCompacted = sentinel("compacted", ClassImpossible, "revision has been compacted", "read at a newer revision")
	// ErrHistoryAway means that the cluster still has the requested revision, but this node is a
	// new replica that has not fetched that part of history yet.
	ErrHistoryAway = sentinel("history_away", ClassUnavailable, "node has not fetched this part of history yet",
		"try another node, or retry when this node has fetched its history")
	// ErrCorrupt means that a stored record does not match its checksum. Such a record is never
	// served.
	ErrCorrupt = sentinel("damaged", ClassUnavailable, "stored record is corrupt",
		"try another node; if this node does not repair itself from its peers, replace it")
	// ErrDiverged means that this node's data differs from the leader's at the same revision. The
	// node serves nothing until a full state transfer has replaced its data.
	ErrDiverged = sentinel("diverged", ClassUnavailable, "node's data has diverged from the leader's",
		"try another node; this node repairs itself with a full state transfer")
	// ErrBehind means that there is a leader, but this node did not catch up far enough for the
	// read within the time that a request may wait.
	ErrBehind = sentinel("behind", ClassUnavailable, "node has not caught up with the leader in time",
		"try another node, or allow a stale read")
	// ErrPaused means that replication to this node is paused, and the request needs the leader's
	// current state.
	ErrPaused = sentinel("paused", ClassUnavailable, "replication to this node is paused",
		"resume replication with holdfast replica resume, allow a stale read, or try another node")
	// ErrNotStored means that a node cannot pause or resume replication, because it cannot write to
	// its disk. Nothing was changed.
	ErrNotStored = sentinel("not_stored", ClassFailed, "this node cannot store the change on its disk",
		"free space on this node's disk or repair it, and retry")
	// ErrNotLearner means that a request that applies only to learners was sent to a voter. Nothing
	// was changed.
	ErrNotLearner = sentinel("not_learner", ClassFailed, "only a learner can be paused",
		"send the request to a learner; pausing a voter could cost the cluster its quorum")
	// ErrOutsideSubset means that a request to an edge reads keys or sessions that its site does not
	// hold. Nothing is known about whether they exist.
	ErrOutsideSubset = sentinel("outside_subset", ClassUnavailable, "this edge does not hold the requested data",
		"send the request to a voter or a learner, or add the prefix to the site with holdfast sites set")
	// ErrNotOnEdge means that an edge received a request that only members serve. Nothing was changed.
	ErrNotOnEdge = sentinel("not_on_edge", ClassUnavailable, "an edge does not serve this request", "send the request to a voter or a learner")
	// ErrUnknownEdge means that no edge has the given name.
	ErrUnknownEdge = sentinel("unknown_edge", ClassFailed, "no such edge", "list the edges with holdfast nodes --all")
	// ErrEdgeUnreachable means that a request could not be passed on to an edge, or that the edge did not
	// respond.
	ErrEdgeUnreachable = sentinel("edge_unreachable", ClassFailed, "edge is unreachable",
		"try again when holdfast nodes shows the edge as connected, or run holdfast status on the edge's host")
	// ErrNotReady means that this node does not have a complete state yet.
	ErrNotReady = sentinel("not_ready", ClassDelayed, "node is not ready", "wait until the node has joined the cluster and caught up, or try another node")

	// Errors of joining a cluster or connecting to another node. For most of them retrying does not
	// help (see ClassesCannotJoin): the node exits with status 1, or joins again as a new member
	// (ErrWentBack, ErrAhead).

	// ErrWrongCluster means that the two nodes belong to different clusters.
	ErrWrongCluster = sentinel("wrong_cluster", ClassExcluded, "node belongs to another cluster",
		"check --join, or use an empty --data-dir to join this cluster as a new member"+KeepDataDir)
	// ErrWrongIdentity means that the node at an address is not the expected one.
	ErrWrongIdentity = sentinel("wrong_identity", ClassUnavailable, "address belongs to another node", "check the advertised addresses")
	// ErrNameInUse means that a live member already has this name.
	ErrNameInUse = sentinel("name_in_use", ClassMisconfigured, "node name is in use", "choose a different name with --node")
	// ErrNotHome means that a voter was started outside the home site.
	ErrNotHome = sentinel("not_home", ClassMisconfigured, "voters must be in the home site", "start the node with --role learner and without --home")
	// ErrCommandLevel means that the node's protocol version is lower than the cluster needs. See
	// Protocol.
	ErrCommandLevel = sentinel("command_level", ClassExcluded, "node is too old for this cluster", "upgrade Holdfast on that node")
	// ErrWentBack means that the node's data directory is older than the state that its peers have
	// seen it in, for example because it was restored from a disk image.
	ErrWentBack = sentinel("went_back", ClassOutdated, "data directory is older than what peers have seen of this node",
		"the node may have lost votes and writes; it joins as a new member once a majority of the voters is running without it, or you can move the data directory away and start it again"+
			KeepDataDir)
	// ErrAhead means that the node has applied entries that, according to the leader, the cluster
	// never committed. This happens if the voters' disks were rolled back or lost a write.
	ErrAhead = sentinel("ahead", ClassUnavailable, "node has writes that the cluster does not have",
		"try another node; this node saves those writes to a file and then replaces its data with a full state transfer")
	// ErrStaleEpoch means that the peer is still in an older epoch of the cluster.
	ErrStaleEpoch = sentinel("stale_epoch", ClassOutdated, "peer is from an older epoch of the cluster",
		"another site was promoted to home site; see holdfast rejoin --help")
	// ErrTLSRequired means that a node without TLS connected to a cluster that requires it.
	ErrTLSRequired = sentinel("tls_required", ClassUnavailable, "cluster requires TLS between nodes", "start the node with --tls")
	// ErrWrongCertificate means that a node's certificate does not match its identity, or does not
	// allow its request.
	ErrWrongCertificate = sentinel("wrong_certificate", ClassUnavailable, "node certificate does not allow this request",
		"give the node its own certificate; see holdfast operator join-token --help")
	// ErrRemoved means that the cluster has removed this node.
	ErrRemoved = sentinel("removed", ClassExcluded, "node was removed from the cluster", "use an empty --data-dir to join again"+KeepDataDir)
)

// ErrNotRepaired means that the member that was asked for a repair no longer has the part of
// history that is corrupt on this node. The error is never sent over the network.
var ErrNotRepaired = errors.New("the peer no longer has the history that is corrupt on this node")

// The sentinel errors and their classes, by code.
var (
	sentinels = map[string]*Error{}
	classes   = map[string]Class{}
)

func sentinel(code string, class Class, message, hint string) *Error {
	e := &Error{Code: code, Message: message, Hint: hint}
	if _, dup := sentinels[code]; dup {
		panic("command: error code declared twice: " + code)
	}
	sentinels[code], classes[code] = e, class
	return e
}

type wireError struct {
	Code   string `json:"code"`
	Detail string `json:"detail,omitempty"`
	Reason Reason `json:"reason,omitempty"`
}

// EncodeError encodes err for another node. An error without a code is sent as its text.
func EncodeError(err error) []byte {
	w := wireError{Detail: err.Error()}
	if e, ok := errors.AsType[*Error](err); ok {
		w = wireError{Code: e.Code, Detail: e.Detail, Reason: e.Reason}
	}
	return bytesutil.MustJSON(w)
}

// DecodeError is the inverse of EncodeError. An error with no code or an unknown code becomes
// ErrPeer with the error's text. It came from the other node, so the caller must not mistake it for
// a request that was never sent.
func DecodeError(b []byte) error {
	var w wireError
	if err := json.Unmarshal(b, &w); err != nil {
		return ErrPeer.With("cannot decode the node's error response: %v", err)
	}
	e, known := sentinels[w.Code]
	switch {
	case known && w.Detail == "" && w.Reason == "":
		return e
	case known:
		e = e.With("%s", w.Detail)
	case w.Code != "":
		e = ErrPeer.With("%s: %s", w.Code, w.Detail)
	default:
		e = ErrPeer.With("%s", w.Detail)
	}
	e.Reason = w.Reason
	return e
}

// KeepDataDir ends each remedy that advises starting a node without its data.
const KeepDataDir = "; the old directory may be the only copy of the site's or the cluster's data, so start without it " +
	"only while this host can reach a leader on another node, and keep it until you have checked the data"
