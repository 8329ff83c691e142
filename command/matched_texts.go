package command

import (
	"strings"
)

// Some texts are matched by programs, or stored without a reason. This file has those texts, which must never change, and
// turns them into data. Other code decides by codes and reasons.

const (
	// ACLNotFound is the error for an unknown token, as in Consul.
	ACLNotFound = "ACL not found"
	// DueToLockDelay ends the TxnError with ReasonLockDelay, as in Consul.
	DueToLockDelay = "due to lock delay"
	// OverShare begins the Detail of the errors with ReasonOverShare.
	OverShare = "this token or its team has used up its share"
	// RetiredSecret is part of TLSState.Problem while the node is configured with such a secret.
	RetiredSecret = "a cluster secret is ignored, because a locked-out host held it and it has been replaced"
	// CertificateNotSaved is part of TLSState.Problem if the node has its certificate only in memory.
	CertificateNotSaved = "cannot save the certificate, so it would be lost at a restart"
)

// LocksPaused begins the detail of the [ErrBusy] with which the leader rejects a lock during a pause.
const LocksPaused = "no locks are granted"

// WithStoredReason returns the error of a stored result, which may be nil, with the reason that its text states.
func WithStoredReason(err error) error {
	if e, ok := err.(*Error); ok && strings.HasPrefix(e.Detail, LocksPaused) {
		return e.Because(ReasonLocksPaused)
	}
	return err
}

// MayHaveLostChanges is part of each problem of a member or an edge that names a set-aside file.
const MayHaveLostChanges = "may have changes that the cluster lost"

// MayAcceptDeletedToken is part of each ReplicaStatus.Problem that concerns a learner's revocations.
const MayAcceptDeletedToken = "may accept a deleted token until it has a link"

// NoRoom is part of each problem of a learner or an edge whose disk is too small, but not yet full.
const NoRoom = "too little disk space"

// NoRoomForPrefixes is part of the problem of an edge whose disk cannot take the prefixes that its site has gained.
const NoRoomForPrefixes = NoRoom + " for the added prefixes"

// NoRoomForCopy is the problem of a learner or an edge that may be unable to repair or replace its replica.
// It has no numbers, so that the node's report does not change.
const NoRoomForCopy = NoRoom + " for a new copy of the data, which a repair or a long outage requires"

// GetsNoUpdates begins the Server.Problem of a learner that cannot use its data directory. The cause follows.
const GetsNoUpdates = "the learner gets no updates: "

// A voter from holdfast init reports these at the end of its ReplicaStatus.Problem.
const (
	BackupNotResumed = "no backup runs, because initial-backup does not apply to a rebuilt cluster"
	BackupOnDataDisk = "the backup is on the same file system as the only member's data, and would be lost with it"
)

// StartedWithoutData begins the reason why a voter that may only join is not ready. It names no paths,
// because /readyz needs no token.
const StartedWithoutData = "this voter has started without its data, and a cluster has already formed, so it forms no new one"

// AwaitsNewCopy is part of the ReplicaStatus.Degraded of a learner that is replacing its data directory.
// Such a learner reports DiskFailed, although its disk accepts writes.
const AwaitsNewCopy = "this learner keeps its data until it has fetched a new copy from the cluster"

// EdgeCannotWrite is part of each EdgeReport.Problem that concerns a full or failed disk.
const EdgeCannotWrite = "cannot write to the data directory"

// EdgeKeepsLostPrefixes is part of the problem of an edge that serves prefixes whose grant a recovery has lost.
const EdgeKeepsLostPrefixes = "stale, because a recovery lost prefixes of this site"

// CannotWrite reports whether the edge's disk is full or has failed.
func (r EdgeReport) CannotWrite() bool { return strings.Contains(r.Problem, EdgeCannotWrite) }

// CheckFailed is part of the reason in a site's report if the --check of kv pull or kv render has rejected the keys.
const CheckFailed = "--check failed"

// MirrorReleased is part of the stored problem of a mirror whose target has been made writable.
const MirrorReleased = "the mirror was released at its target, so it can no longer write there"

// InsideDataDir is part of the problem of a journal whose files would be lost with a node's data.
const InsideDataDir = "is inside the data directory of node"

// The parts of the reasons for which an operation fails that TxnError.Err recognizes. Reasons are
// replicated state, and must never be reworded.
const (
	failedIncr  = "failed to increment key "
	notANumber  = ", value is not a 64-bit decimal integer"
	failedRenew = "failed to renew key "
	keyMissing  = " doesn't exist"
)

// Err returns the error that stands for a failed VerbIncr or VerbRenew.
func (e TxnError) Err() *Error {
	kind := ErrOutOfBounds
	switch {
	case strings.HasSuffix(e.What, keyMissing):
		kind = ErrKeyNotFound
	case strings.HasPrefix(e.What, failedRenew):
		kind = ErrNoTTL
	case strings.HasSuffix(e.What, notANumber):
		kind = ErrNotANumber
	}
	return kind.With("%s", e.What)
}

// Reason returns the reason of a failed operation, or "". Its text is replicated state, and Consul's format has nothing else.
func (e TxnError) Reason() Reason {
	switch {
	case strings.HasSuffix(e.What, DueToLockDelay):
		return ReasonLockDelay
	case strings.HasPrefix(e.What, ErrInvalidSession.Message):
		return ReasonInvalidSession
	}
	return ""
}

// Releases below ProtocolPurposes state the purpose of a change only in its reason, with these texts.
const (
	// MoveReasonSuffix ends the default reason of a job that deletes its source.
	MoveReasonSuffix = " (move)"
	// RecoveryReason precedes the lost revision in the reason of a recovered write.
	RecoveryReason = "lost writes up to revision "
	// RolloutReason and RollbackReason begin the reasons of a rollout's writes, and are followed by its ID.
	RolloutReason, RollbackReason = "rollout ", "rollback of rollout "
)

// releasedPurpose returns the purpose that a reason states, or "".
func releasedPurpose(reason string) Purpose {
	if id, ok := strings.CutPrefix(reason, RollbackReason); ok {
		return PurposeRollback.Of(id)
	}
	if _, revision, ok := strings.Cut(reason, RecoveryReason); ok {
		return PurposeRecovery.Of(revision)
	}
	if rest, ok := strings.CutPrefix(reason, RolloutReason); ok {
		id, _, _ := strings.Cut(rest, ": ")
		return PurposeRollout.Of(id)
	}
	if job, ok := strings.CutSuffix(reason, MoveReasonSuffix); ok {
		_, id, _ := strings.Cut(job, " ")
		return PurposeMove.Of(id)
	}
	return ""
}

// keyDetails holds the beginning of KeyResult.Detail for each reason.
var keyDetails = map[Reason]string{
	ReasonWouldRevertOwner:     "would be overwritten or deleted, although the source is a mirror of the target, and may be partial or out of date",
	ReasonWouldDeleteUncovered: "would be deleted, although the source is a mirror that may never have received it",
	ReasonWouldDropUndelivered: "would be overwritten or deleted, although it was written after an earlier mirror had stopped",
	ReasonWouldDropForeignCopy: "would be overwritten or deleted, although the target was a mirror of another cluster, and may have writes that a rebuild has lost",
	ReasonWouldRevertCopy:      "would be overwritten or deleted, although it is a copy of a write that the source may have lost",
	ReasonWouldDropEarlierCopy: "would be overwritten or deleted, although it is a copy from before the source was created or restored",
	ReasonWouldDeleteMoved:     "would be deleted, although a job has moved it to the target",
	ReasonEndsWithSession:      "ends with its session, so a copy would be permanent",
	ReasonMayEndWithSession:    "may end with its session, but a copy does not",
	ReasonWouldMove:            "would be deleted at the source",
	ReasonWouldOverwriteHeld:   "would be overwritten, although it is locked or expires there",
}

// Explain sets the result's Reason and the Detail that goes with it. It does nothing if reason is empty.
func (r *KeyResult) Explain(reason Reason) {
	if reason != "" {
		r.Reason, r.Detail = reason, keyDetails[reason]
	}
}

// Is reports whether the result has the given reason, even if it comes from a release that sends none.
func (r *KeyResult) Is(reason Reason) bool {
	detail, known := keyDetails[reason]
	return r.Reason == reason || (r.Reason == "" && known && strings.HasPrefix(r.Detail, detail))
}
