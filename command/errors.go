package command

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Error is an error with a code that is preserved across the network. A node that forwards a
// request, and the Go client, both turn the code back into the same sentinel error, so errors.Is
// works on either side.
//
// Message tells the person who sent the request what is wrong, and Hint what to do about it. Detail
// is optional. It describes one occurrence of the error and is appended to the message.
type Error struct {
	Code    string
	Message string
	Hint    string
	Detail  string
}

// Error returns the message, followed by the detail if there is one.
func (e *Error) Error() string {
	if e.Detail == "" {
		return e.Message
	}
	return e.Message + ": " + e.Detail
}

// Is reports whether target is an *Error with the same code. So an error matches its sentinel even
// if it has a detail or was received over the network.
func (e *Error) Is(target error) bool {
	var t *Error
	return errors.As(target, &t) && t.Code == e.Code
}

// With returns a copy of e with the formatted text as its detail.
func (e *Error) With(format string, args ...any) *Error {
	o := *e
	o.Detail = fmt.Sprintf(format, args...)
	return &o
}

// The sentinel errors, grouped by when they occur.
var (
	// Errors of finding or losing a leader.

	// ErrNoLeader means that no leader was found within the time that a request may wait. The
	// request had no effect.
	ErrNoLeader = sentinel("no_leader", "No cluster leader",
		"wait for an election to finish, or check that a majority of the voters is running and connected")
	// ErrNotLeader means that the node is not the leader, or had lost leadership by the time the
	// write reached the log. The request had no effect, so it can be sent to another node.
	ErrNotLeader = sentinel("not_leader", "node is not the leader", "ask the leader")
	// ErrOutcomeUnknown means that leadership, or the connection to the leader, was lost after the
	// write was sent. The write may or may not have taken effect.
	ErrOutcomeUnknown = sentinel("outcome_unknown", "leadership lost while committing; the write may or may not have happened",
		"read the key before you repeat the write")
	// ErrPeer means that a request to another node failed with an error that has no code, or a code
	// that this build does not know. The request may have taken effect.
	ErrPeer = sentinel("peer_failed", "another node failed to answer", "see the log of the leader")
	// ErrStopping means that the node is shutting down. Nothing was proposed.
	ErrStopping = sentinel("stopping", "node is stopping", "ask another node")

	// ErrFenced means that another site was promoted to home site while this node was cut off, and
	// that this node holds writes that the new home site never received. The node no longer accepts
	// writes or knows a leader.
	ErrFenced = sentinel("fenced", "another site has become home, and this node does not belong to it yet",
		"write at the new home; to bring this node back, stop it and run holdfast rejoin, which sets aside what the new home never saw")

	// Errors of writes and operator requests.

	// ErrInvalidSession means that the session named in an attempt to acquire a lock does not
	// exist.
	ErrInvalidSession = sentinel("invalid_session", "invalid session", "create a session first: it may have expired or been destroyed")
	// ErrForbidden means that the client's token does not allow the request or no longer exists, or
	// that a site policy forbids the request.
	ErrForbidden = sentinel("forbidden", "Permission denied", "holdfast acl can shows what a token may do, and holdfast sites policies what a site may do")
	// ErrSessionNotFound means that the session does not exist.
	ErrSessionNotFound = sentinel("session_not_found", "session not found", "it has expired or was destroyed: create a new one")
	// ErrKeyReused means that the idempotency key was already used for a different request.
	ErrKeyReused = sentinel("idempotency_key_reused", "idempotency key was used for another request", "use a new key for each request")
	// ErrOnceFull means that the stored results of writes with idempotency keys have reached their
	// size limit.
	ErrOnceFull = sentinel("idempotency_full", "too many writes with idempotency keys are remembered",
		"wait until some have passed their retention, or raise --idempotency-bytes on every node")
	// ErrNoTarget means that an operator named a member that does not exist, or that is not
	// eligible for the request. Nothing was changed.
	ErrNoTarget = sentinel("no_target", "member does not fit", "GET /v1/operator/autopilot/health shows all members")
	// ErrHomeReachable means that a site cannot be promoted because the current home site is still
	// reachable. Nothing was changed.
	ErrHomeReachable = sentinel("home_reachable", "home site is not lost",
		"hand leadership over, or mend the home site; a site is promoted only when the voters of the home site are gone")
	// ErrPlanChanged means that the confirmation text does not match the current promotion plan.
	// Nothing was changed.
	ErrPlanChanged = sentinel("plan_changed", "confirmation does not fit the plan", "ask for the plan again, read it, and confirm that one")
	// ErrArchive means that a snapshot file is corrupt or incomplete, or was not written by
	// Holdfast. Nothing was changed.
	ErrArchive = sentinel("invalid_archive", "archive cannot be restored", "use an archive that Holdfast has written, whole and unchanged, and restore one at a time")
	// ErrJournal means that files of a journal are corrupt or missing, or belong to another
	// cluster.
	ErrJournal = sentinel("broken_journal", "journal is broken", "holdfast journal verify names the files, and holdfast journal --repair sets them aside")
	// ErrUnknownJournal means that no journal has the given name. Nothing was changed.
	ErrUnknownJournal = sentinel("unknown_journal", "no such journal", "holdfast journals lists them")
	// ErrNoMoment means that neither history nor a backup contains the requested point in time.
	ErrNoMoment = sentinel("no_moment", "cannot restore that point in time", "choose a time or revision that is covered, or restore from a journal that has it")
	// ErrInvalidCommand means that the state machine cannot apply a command. It indicates a bug,
	// and is never caused by a client.
	ErrInvalidCommand = sentinel("invalid_command", "invalid command", "report this")

	// ErrAnswerTooLarge means that a transaction with writes would return more than MaxAnswer.
	// Nothing was proposed.
	ErrAnswerTooLarge = sentinel("answer_too_large", "transaction gives too much to be answered",
		"read less beside the writes; what a transaction only reads may be larger")

	// ErrNotAnswered means that a transaction was applied, but the records that it returns were too
	// large to hold in memory.
	ErrNotAnswered = sentinel("not_answered", "transaction was carried out, but what it gives is too large to be answered",
		"read again what it gave")
	// ErrBusy means that a queue of writes is full, or that the write timed out in such a queue.
	// Nothing was proposed.
	ErrBusy = sentinel("busy", "too many writes are waiting",
		"retry later, with fewer writes at once; if this continues, check the cluster with holdfast status")

	// ErrDataFull means that the data has reached the size limit configured on the leader. Nothing
	// was proposed.
	ErrDataFull = sentinel("data_full", "data has reached its size limit (--max-data-size)",
		"delete keys, or raise the limit on every voter; deletes and reads go on")

	// ErrDiskFull means that the leader's disk is full and no other voter can take over. Nothing
	// was proposed. A node also uses this error when its own disk has no room for a write.
	ErrDiskFull = sentinel("disk_full", "disk is full",
		"delete keys, or free space on the disks of the voters, or enlarge them")

	// Errors of jobs and mirrors, which copy keys between clusters.

	// ErrMirrored means that the keys belong to another store, and only the mirror of that store
	// may change them here. Nothing was written.
	ErrMirrored = sentinel("mirrored", "keys are a read-only mirror", "write at the owner; holdfast mirrors lists who owns what")
	// ErrInvalidJob means that a job cannot run as specified. Retrying does not help.
	ErrInvalidJob = sentinel("invalid_job", "job cannot run", "holdfast jobs and holdfast mirrors show what there is")
	// ErrJobNotFound means that no job or mirror has the given ID.
	ErrJobNotFound = sentinel("job_not_found", "no such job or mirror", "holdfast jobs and holdfast mirrors list them")
	// ErrRemote means that the other store of a job did not respond, or sent an unexpected
	// response.
	ErrRemote = sentinel("remote_failed", "other store failed", "check its address, its authority, and that it can be reached from there")

	// Errors of reads.

	// ErrKeyNotFound means that the key does not exist in the state that was read.
	ErrKeyNotFound = sentinel("not_found", "key not found", "")
	// ErrTooStale means that the node could not obtain a state within the requested staleness
	// bound.
	ErrTooStale = sentinel("too_stale", "no state within max_stale can be reached", "allow a larger max_stale, or repair the link to the leader")
	// ErrRevisionNotReached means that the node did not apply the requested revision (min_index or
	// rev) within the wait time.
	ErrRevisionNotReached = sentinel("revision_not_reached", "revision was not reached in time", "raise wait, or check the lag of this node")
	// ErrCompacted means that the requested revision is no longer in history.
	ErrCompacted = sentinel("compacted", "revision has been compacted", "read at a newer revision")
	// ErrHistoryAway means that the cluster still has the requested revision, but this node is a
	// new replica that has not fetched that part of history yet.
	ErrHistoryAway = sentinel("history_away", "node does not have this part of history yet", "ask another node, or try again later: it is on its way")
	// ErrDamaged means that a stored record does not match its checksum. Such a record is never
	// served.
	ErrDamaged = sentinel("damaged", "stored record is damaged", "restore this node from its peers")
	// ErrDiverged means that this node's data differs from the leader's at the same revision. The
	// node serves nothing until a full state transfer has replaced its data.
	ErrDiverged = sentinel("diverged", "node's contents differ from the leader's", "ask another node; this one repairs itself by a full copy")
	// ErrBehind means that there is a leader, but this node did not catch up far enough for the
	// read within the time that a request may wait.
	ErrBehind = sentinel("behind", "node has not caught up with the leader in time",
		"ask another node, or read with ?stale")
	// ErrPaused means that replication to this node is paused, and the request needs the leader's
	// current state.
	ErrPaused = sentinel("paused", "this copy is paused",
		"resume it (PUT /v1/replica/resume), read with ?stale, or ask another node")
	// ErrNotLearner means that a request that applies only to learners was sent to a voter. Nothing
	// was changed.
	ErrNotLearner = sentinel("not_learner", "only a learner can be paused", "ask a learner: a voter that takes no part would cost the cluster a majority")
	// ErrNotReady means that this node does not have a complete state yet.
	ErrNotReady = sentinel("not_ready", "node has no complete copy yet", "wait until it has caught up, or ask another node")

	// Errors of joining a cluster or connecting to another node. For most of them retrying does not
	// help (see Permanent): the node exits with status 1, or joins again as a new member
	// (ErrWentBack, ErrAhead).

	// ErrWrongCluster means that the two nodes belong to different clusters.
	ErrWrongCluster = sentinel("wrong_cluster", "node belongs to another cluster",
		"check --join, or use an empty --data-dir to enter this cluster as a new member")
	// ErrWrongIdentity means that the node at an address is not the expected one.
	ErrWrongIdentity = sentinel("wrong_identity", "address belongs to another node", "check the advertised addresses")
	// ErrNameInUse means that a live member already has this name.
	ErrNameInUse = sentinel("name_in_use", "node name is in use", "choose another --node")
	// ErrNotHome means that a voter was started outside the home site.
	ErrNotHome = sentinel("not_home", "voters live in the home site only", "start it with --role learner and without --home")
	// ErrCommandLevel means that the node's command level is lower than the cluster needs. See
	// Level.
	ErrCommandLevel = sentinel("command_level", "node is too old for this cluster", "upgrade its binary")
	// ErrWentBack means that the node's data directory is older than the state that its peers have
	// seen it in, for example because it was restored from a disk image.
	ErrWentBack = sentinel("went_back", "data directory is older than what peers have seen of this node",
		"it may have forgotten votes and writes: it enters as a new member once most voters run without it, or move the data directory away and let the node join anew")
	// ErrAhead means that the node has applied entries that, according to the leader, the cluster
	// never committed. This happens if the voters' disks were rolled back or lost a write.
	ErrAhead = sentinel("ahead", "node holds what its cluster does not", "ask another node; this one takes a new copy, and keeps what only it holds in a file")
	// ErrStaleEpoch means that the peer is still in an older epoch of the cluster.
	ErrStaleEpoch = sentinel("stale_epoch", "peer is from an older epoch of the cluster", "another site has become home: see holdfast rejoin")
	// ErrTLSRequired means that a node without TLS connected to a cluster that requires it.
	ErrTLSRequired = sentinel("tls_required", "nodes of this cluster speak TLS", "start the node with --tls")
	// ErrWrongCertificate means that a node's certificate does not match its identity, or does not
	// allow its request.
	ErrWrongCertificate = sentinel("wrong_certificate", "certificate does not allow this", "give the node a certificate of its own: see holdfast operator join-token")
	// ErrRemoved means that the cluster has removed this node.
	ErrRemoved = sentinel("removed", "node was removed from the cluster", "use an empty --data-dir to join again")
)

// ErrNotRepaired means that the member that was asked for a repair no longer has the part of
// history that is corrupt on this node. The error is never sent over the network.
var ErrNotRepaired = errors.New("the peer lacks what is damaged here")

var sentinels = map[string]*Error{}

func sentinel(code, message, hint string) *Error {
	e := &Error{Code: code, Message: message, Hint: hint}
	if _, dup := sentinels[code]; dup {
		panic("command: error code declared twice: " + code)
	}
	sentinels[code] = e
	return e
}

// Permanent reports whether an error of joining would occur again on the next attempt, so that the
// node should stop instead of retrying.
func Permanent(err error) bool {
	for _, p := range []error{ErrWrongCluster, ErrNameInUse, ErrNotHome, ErrCommandLevel, ErrWentBack, ErrStaleEpoch, ErrRemoved} {
		if errors.Is(err, p) {
			return true
		}
	}
	return false
}

type wireError struct {
	Code   string `json:"code"`
	Detail string `json:"detail,omitempty"`
}

// EncodeError encodes err for another node. An error without a code is sent as its text.
func EncodeError(err error) []byte {
	var e *Error
	w := wireError{Detail: err.Error()}
	if errors.As(err, &e) {
		w = wireError{Code: e.Code, Detail: e.Detail}
	}
	b, merr := json.Marshal(w)
	if merr != nil {
		panic(merr) // two strings always marshal
	}
	return b
}

// DecodeError is the inverse of EncodeError. An error with no code or an unknown code becomes
// ErrPeer with the error's text. It came from the other node, so the caller must not mistake it for
// a request that was never sent.
func DecodeError(b []byte) error {
	var w wireError
	if err := json.Unmarshal(b, &w); err != nil {
		return ErrPeer.With("its error cannot be read: %v", err)
	}
	if s, ok := sentinels[w.Code]; ok {
		if w.Detail == "" {
			return s
		}
		return s.With("%s", w.Detail)
	}
	if w.Code != "" {
		return ErrPeer.With("%s: %s", w.Code, w.Detail)
	}
	return ErrPeer.With("%s", w.Detail)
}
