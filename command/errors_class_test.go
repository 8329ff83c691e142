package command

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// A change of class changes what nodes, jobs and clients retry.
func TestClass_OfEveryError(t *testing.T) {
	want := map[string]Class{}
	for class, codes := range map[Class]string{
		ClassLeaderless: `no_leader not_leader stopping`,
		ClassDelayed:    `busy not_ready`,
		ClassUnavailable: `fenced paused wrong_identity wrong_certificate tls_required behind too_stale revision_not_reached
			history_away damaged diverged ahead outside_subset not_on_edge too_many_requests`,
		ClassUncertain:     `outcome_unknown peer_failed`,
		ClassNoSpace:       `data_full disk_full`,
		ClassImpossible:    `compacted invalid_job mirrored`,
		ClassMisconfigured: `name_in_use not_home`,
		ClassExcluded:      `wrong_cluster command_level removed`,
		ClassOutdated:      `went_back stale_epoch`,
		ClassFailed: `invalid_session forbidden issuer_unavailable session_not_found idempotency_key_reused
			idempotency_full no_target home_reachable plan_changed invalid_archive broken_journal not_journaled
			await_timeout lock_unconfirmed unknown_journal no_moment invalid_command answer_too_large not_answered
			quota_exceeded schema_violation not_a_number out_of_bounds no_ttl key_exists key_locked contended job_not_found
			invalid_rollout rollout_not_found rollout_conflict
			remote_failed not_found not_stored not_learner unknown_edge edge_unreachable`,
	} {
		for code := range strings.FieldsSeq(codes) {
			want[code] = class
		}
	}
	if len(want) != len(sentinels) {
		t.Errorf("%d errors are declared, but %d are listed here", len(sentinels), len(want))
	}
	for code, err := range sentinels {
		if class := want[code]; !class.Has(err) || (^class).Has(err) {
			t.Errorf("%s has class %#x, want %#x", code, classes[code], class)
		}
	}
}

func TestClass_HasMatchesLikeErrorsIs(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{errors.New("removed"), false},
		{&Error{Code: "unknown"}, false},
		{ErrNoLeader, false},
		{&Error{Code: ErrRemoved.Code}, true},
		{DecodeError(EncodeError(ErrNameInUse.With("n1"))), true},
		{fmt.Errorf("%w: %w", ErrOutcomeUnknown, ErrWentBack), true},
	} {
		if got := ClassesCannotJoin.Has(tt.err); got != tt.want {
			t.Errorf("Has(%#v) = %v, want %v", tt.err, got, tt.want)
		}
	}
}

func TestClass_HasDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() { ClassLeaderless.Has(ErrBusy) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
