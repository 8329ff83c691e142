package command

import "errors"

// Reason tells apart the cases of an error code, or of a key's outcome in a job, that a program may treat
// differently. Its values never change. Most errors have none.
type Reason string

// The reasons of errors.
const (
	ReasonLocksUndecided  Reason = "locks_undecided"  // the leader has yet to hear the witnesses of a possible disk revert
	ReasonLocksPaused     Reason = "locks_paused"     // locks are paused after a recovery
	ReasonOverShare       Reason = "over_share"       // the token has used up its share of a resource
	ReasonHourlyQuota     Reason = "hourly_quota"     // a quota on the bytes per hour is used up
	ReasonCutOff          Reason = "cut_off"          // the node is cut off from the home site
	ReasonUnknownToken    Reason = "unknown_token"    // the request's token does not exist
	ReasonUnverifiedToken Reason = "unverified_token" // only the leader could look up the token
	ReasonNoToken         Reason = "no_token"         // the request has no token, and needs one
	ReasonOtherSite       Reason = "other_site"       // the client uses another site's keys
	ReasonHiddenKeys      Reason = "hidden_keys"      // the token may not read all requested keys
	ReasonLoginDenied     Reason = "login_denied"     // an auth method has rejected the login
	ReasonNoSuchRecord    Reason = "no_such_record"   // the requested ACL record does not exist
	ReasonNoSuchPolicy    Reason = "no_such_policy"   // the request refers to a policy that does not exist
	ReasonNoSuchRole      Reason = "no_such_role"     // the request refers to a role that does not exist
	ReasonTargetNotEmpty  Reason = "target_not_empty" // a mirror's target already has keys
	ReasonNoCA            Reason = "no_ca"            // the cluster issues no certificates
	ReasonMixedList       Reason = "mixed_list"       // a copy would mix the elements of two lists
	ReasonTruncated       Reason = "truncated"        // a snapshot file ends too early
)

// The reasons of a [TxnError].
const (
	ReasonLockDelay      Reason = "lock_delay"
	ReasonInvalidSession Reason = "invalid_session"
)

// The reasons of a [KeyResult]. Their texts in matched_texts.go say what they mean.
const (
	ReasonWouldRevertOwner     Reason = "would_revert_owner"
	ReasonWouldDeleteUncovered Reason = "would_delete_uncovered"
	ReasonWouldDropUndelivered Reason = "would_drop_undelivered"
	ReasonWouldDropForeignCopy Reason = "would_drop_foreign_copy"
	ReasonWouldRevertCopy      Reason = "would_revert_copy"
	ReasonWouldDropEarlierCopy Reason = "would_drop_earlier_copy"
	ReasonWouldDeleteMoved     Reason = "would_delete_moved"
	ReasonEndsWithSession      Reason = "ends_with_session"
	ReasonMayEndWithSession    Reason = "may_end_with_session"
	ReasonWouldMove            Reason = "would_move"
	ReasonWouldOverwriteHeld   Reason = "would_overwrite_held"
)

// Because returns a copy of e with the given reason.
func (e *Error) Because(r Reason) *Error {
	o := *e
	o.Reason = r
	return &o
}

// ReasonOf returns the reason of the first [Error] that err wraps, or "".
func ReasonOf(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}
