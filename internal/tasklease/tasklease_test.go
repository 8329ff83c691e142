package tasklease

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

type fakeLeader struct {
	Leader
	held  bool
	err   error
	delay time.Duration
}

func (f *fakeLeader) Claim(context.Context, string, []byte) (bool, error) {
	time.Sleep(f.delay)
	return f.held, f.err
}

func TestLease_FollowsTheLeadersResponse(t *testing.T) {
	for name, tt := range map[string]struct {
		leader               fakeLeader
		outlasts, ineligible bool
		acquires, continues  bool
	}{
		"granted":             {leader: fakeLeader{held: true}, acquires: true, continues: true},
		"refused":             {outlasts: true},
		"ineligible":          {leader: fakeLeader{held: true}, outlasts: true, ineligible: true},
		"no leader":           {leader: fakeLeader{err: command.ErrNoLeader}},
		"outlasts the leader": {leader: fakeLeader{err: command.ErrNoLeader}, outlasts: true, continues: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader, eligible := fakeLeader{held: true}, true
			task := Task{Leader: &leader, Eligible: func() bool { return eligible }, OutlastsLeader: tt.outlasts}
			lease := task.Acquire(t.Context())
			leader, eligible = tt.leader, !tt.ineligible
			if got := task.Acquire(t.Context()) != nil; got != tt.acquires {
				t.Errorf("%s: acquired = %v", name, got)
			}
			time.Sleep(ClaimEvery)
			if got := lease.Renew(t.Context(), nil); got != tt.continues {
				t.Errorf("%s: Renew = %v", name, got)
			}
			time.Sleep(Duration)
			if extended := !lease.Expired(); extended != tt.acquires {
				t.Errorf("%s: extended = %v", name, extended)
			}
		})
	}
}

func TestLease_CountsFromTheClaimAndStaysExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := Task{Leader: &fakeLeader{held: true, delay: time.Second}, Eligible: func() bool { return true }}
		lease := task.Acquire(t.Context())
		time.Sleep(Duration - time.Second)
		if lease.Expired() {
			t.Error("the lease expired early")
		}
		time.Sleep(time.Nanosecond)
		if !lease.Expired() {
			t.Error("the leader's delay extended the lease")
		}
		if !lease.Renew(t.Context(), nil) || !lease.Expired() {
			t.Error("a late renewal must succeed, but leave the lease expired")
		}
	})
}
