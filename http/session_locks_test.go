package http

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

func (n *fakeNode) LagHistory(context.Context) nodestatus.LagHistory { return nodestatus.LagHistory{} }

// NoteWaiter records a waiter. A waiter with a nonzero linger time is never removed.
func (n *fakeNode) NoteWaiter(key string, w nodestatus.Waiter) func(time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiters == nil {
		n.waiters = map[string][]nodestatus.Waiter{}
	}
	n.waiters[key] = append(n.waiters[key], w)
	return func(linger time.Duration) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.waiters[key] = slices.DeleteFunc(n.waiters[key], func(other nodestatus.Waiter) bool { return linger == 0 && other == w })
	}
}

func (n *fakeNode) Waiters(context.Context) nodestatus.Waiters {
	n.mu.Lock()
	defer n.mu.Unlock()
	return nodestatus.Waiters{ByKey: maps.Clone(n.waiters)}
}

func (v fakeView) Locks(prefix string, fn func(key, session string) bool) error {
	return v.Scan(prefix, "", func(rec command.Record) bool { return rec.Session == "" || fn(rec.Key, rec.Session) })
}

func (fakeView) Unclaimed(string) (bool, error) { return false, nil }

func (fakeView) QueuedValues(func(string, []byte)) error { return nil }

func (fakeView) RetainedLocks(string, func(key, session string) bool) error { return nil }

// hold makes session the holder of the lock on an existing key.
func hold(n *fakeNode, key, session string) {
	rec := n.records[key]
	rec.Session = session
	n.records[key] = rec
}

func TestGetLocks_ListsBlockedAndRejectedSessionsAsWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		s := newTestServer(t, n)
		put(n, "free", "v")
		put(n, "lock", "v")
		hold(n, "lock", "holder")
		n.sessions = []command.Session{{ID: "blocked"}, {ID: "holder"}, {ID: "refused"}}
		n.propose = func(context.Context, command.Command) (command.Result, error) { return command.Result{}, nil }
		ask(t, s, "PUT", "/v1/kv/lock?acquire=refused", "")
		for _, target := range []string{"lock?session=holder", "lock?session=blocked", "lock?session=ended", "free?session=blocked"} {
			go ask(t, s, "GET", fmt.Sprint("/v1/kv/", target, "&wait=1m&index=", n.revision), nil)
		}
		synctest.Wait()
		const answer = `{"Locks":[{"Key":"lock","Session":"holder","Waiters":[{"Session":"refused","Address":"192.0.2.1","Node":""}%s]}],"More":false,"Partial":false}`
		want(t, ask(t, s, "GET", "/v1/locks/", nil), 200, fmt.Sprintf(answer, `,{"Session":"blocked","Address":"192.0.2.1","Node":""}`))
		time.Sleep(2 * time.Minute)
		want(t, ask(t, s, "GET", "/v1/locks/", nil), 200, fmt.Sprintf(answer, ""))
	})
}

func TestRootedToken_ConfinesLocksAndSearch(t *testing.T) {
	s := newGuarded(t)
	for _, key := range []string{"other/b", "team/a"} {
		put(s.n, key, "v")
		hold(s.n, key, "s")
		s.n.NoteWaiter(key, nodestatus.Waiter{Node: key[:4]})
	}
	var token tokenReply
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Root": "team/", "Policies": [{"Name": "global-management"}]}`)
	want(t, ask(t, s, "GET", "/v1/locks/?token="+token.SecretID, nil), 200,
		`{"Locks":[{"Key":"a","Session":"s","Waiters":[{"Address":"","Node":"team"}]}],"More":false,"Partial":false}`)
	if got := searched(t, s.Server, "?q=v&token="+token.SecretID); got != "a 1 of 1" {
		t.Error(got)
	}
}
