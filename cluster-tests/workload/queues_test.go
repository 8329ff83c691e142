package workload

import (
	"testing"
	"time"
)

// Session a gets the lock with the token 15. It relies on it for a second, and the lock delay is another second.
func TestQueues_Check(t *testing.T) {
	a, b := LockRequest{"queues/lock/0", "a", "1"}, LockRequest{"queues/lock/0", "b", "2"}
	second := func(at time.Duration, token uint64) func(*testHistory) {
		return func(h *testHistory) { h.op(at, at+1, "acquire", b, LockResult{OK: true, Index: token}) }
	}
	released := func(h *testHistory) { h.unknown(50, "unlock", a) }
	renewed := func(h *testHistory) { h.op(900, 901, "renew", "a", true) }
	gone := func(h *testHistory) { h.op(300, 301, "renew", "a", false) }
	unlocked := func(h *testHistory) { h.op(300, 301, "monitor", a, false) }
	remains := func(e Entry) func(*testHistory) {
		return func(h *testHistory) { h.op(9000, 9001, "last read", nil, []Entry{e}) }
	}
	underWay, disturbed := recovered(Restore), recovered(Restore)
	underWay[0].op.Call, disturbed[0].op.Call, disturbed[0].Disturbed = 0, 0, true
	runAcross(t, NewQueues(), func(h *testHistory) {
		h.op(0, 1, "session", Session{TTL: time.Second, LockDelay: time.Second}, CreatedSession{"a", 14})
		h.op(0, 1, "session", Session{TTL: time.Minute}, CreatedSession{"b", 2})
		h.op(2, 3, "lock", a, LockResult{OK: true, Index: 15})
	}, []acrossCase{
		{"after a release", nil, script{released, second(60, 16)}, ""},
		{"after the lock delay", nil, script{second(2000, 16)}, ""},
		{"while held", nil, script{second(60, 16)}, "two holders"},
		{"while renewed", nil, script{renewed, second(1500, 16)}, "two holders"},
		{"held through a restore", recovered(Restore), script{second(300, 21)}, "two holders"},
		{"held through an undo", recovered(Undo), script{second(300, 21)}, "two holders"},
		{"lost, but still relied on", recovered(Promotion), script{second(300, 21)}, "two holders"},
		{"lost and given up", recovered(Promotion), script{gone, unlocked, second(1000, 21)}, ""},
		{"delay through a restore", recovered(Restore), script{second(1500, 21)}, "lock delay"},
		{"same token", nil, script{released, second(60, 15)}, "fencing token"},
		{"lower token after a promotion", recovered(Promotion), script{second(3000, 11)}, "fencing token"},
		{"unlocked by a restore", recovered(Restore), script{unlocked}, "lock taken away"},
		{"session lost in a restore", recovered(Restore), script{gone}, "session ended early"},
		{"created during a restore", underWay, script{unlocked, gone}, "session ended early"},
		{"acquired during a disturbed restore", disturbed, script{unlocked, gone, second(400, 21)}, "two holders"},
		{"permanent key", nil, script{remains(Entry{Key: presenceFolder + "a"})}, "outlived its session"},
		{"permanent lock", nil, script{remains(Entry{Key: a.Key, Session: "a"})}, "outlived its session"},
		{"stuck queue", nil, script{func(h *testHistory) { h.op(9000, 9001, "free", a.Key, false) }}, "never free"},
	})
}
