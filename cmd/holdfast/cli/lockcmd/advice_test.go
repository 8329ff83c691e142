package lockcmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLock_RefusesAKeyThatExpires(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	clitest.Succeed(t, "kv", "put", "--ttl", "1h", "expiring", "1")
	clitest.WantLine(t, "lock expiring -- true", 1, "both a lock and a TTL")
}

func TestLock_DoesNotBlameAHolderForALockDelay(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--lock-delay", "60s").Out)
	l.Request("PUT", "/v1/kv/k?acquire="+id, "1")
	clitest.Succeed(t, "session", "destroy", id)
	if r := clitest.Run(t, "", "lock", "--try", "k", "--", "true"); r.Status != cliutil.ExitLockHeld || !strings.Contains(r.Err, "has no holder") {
		t.Errorf("%+v", r)
	}
}

func TestLocks_ListsALockWhoseKeyWasDeleted(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	l.Request("PUT", "/v1/lock/l/k?session="+id, "")
	l.Request("DELETE", "/v1/kv/l/k", "")
	want := func(prefix string, count int) {
		t.Helper()
		if got := l.Request("GET", "/v1/locks/"+prefix, ""); strings.Count(got, id) != count {
			t.Errorf("under %q: %s, want %d locks", prefix, got, count)
		}
	}
	want("l/", 1)
	want("other/", 0)
	l.Request("PUT", "/v1/lock/l/k?session="+id, "")
	want("", 1)
	l.Request("DELETE", "/v1/lock/l/k?session="+id, "")
	want("", 0)
}

func TestLock_NamesAPauseOfLocks(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.Succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	if r := clitest.Run(t, "", "lock", "--try", "k", "--", "true"); r.Status != 1 || !strings.Contains(r.Err, "until an operator ends the pause") {
		t.Errorf("%+v", r)
	}
}

func TestSessionDestroy_WaitsForAQueuedHolderUnlessForced(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	route := "/v1/lock/k?session="
	hold := func(flags ...string) string {
		id := strings.TrimSpace(clitest.Succeed(t, append([]string{"session", "create", "--lock-delay", "0"}, flags...)...).Out)
		l.Request("PUT", route+id, "")
		return id
	}
	wantTry := func(status int) {
		t.Helper()
		if r := clitest.Run(t, "", "lock", "--try", "k", "--", "true"); r.Status != status {
			t.Fatalf("%+v, want the status %d", r, status)
		}
	}
	id := hold("--ttl", "1h")
	clitest.Succeed(t, "session", "destroy", id)
	wantTry(cliutil.ExitLockHeld)
	l.Request("PUT", "/v1/kv/k?release="+id, "")
	wantTry(0)

	clitest.Succeed(t, "session", "destroy", "--force", hold("--ttl", "1h"))
	wantTry(0)

	route = "/v1/kv/k?acquire="
	clitest.Succeed(t, "session", "destroy", hold("--ttl", "1h"))
	wantTry(0)
}

func TestSessionDestroy_ForceEndsOnlyThatSessionsWaits(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	file := filepath.Join(t.TempDir(), "a.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	ids := map[string]string{}
	for _, key := range []string{"revoked", "restored", "deleted"} {
		ids[key] = strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "24h").Out)
		l.Request("PUT", "/v1/lock/"+key+"?session="+ids[key], "")
	}
	for range 2 { // a repeat without --force must not end the wait
		clitest.Succeed(t, "session", "destroy", ids["revoked"])
		clitest.Succeed(t, "session", "destroy", ids["restored"])
	}
	l.Request("DELETE", "/v1/kv/deleted?recurse", "")
	free := func(key string) {
		t.Helper()
		if r := clitest.Succeed(t, "operator", "lock-pause", "end", "--yes"); strings.Contains(r.Out, "granted again") || !strings.Contains(r.Err, ids[key]) {
			t.Errorf("%s: %+v", key, r)
		}
		if r := clitest.Run(t, "", "lock", "--try", key, "--", "true"); r.Status != cliutil.ExitLockHeld || !strings.Contains(r.Err, ids[key]) {
			t.Errorf("%s: %+v", key, r)
		}
		clitest.Succeed(t, "session", "destroy", "--force", ids[key])
		clitest.Succeed(t, "lock", "--try", key, "--", "true")
	}
	free("revoked")
	clitest.Succeed(t, "restore", "--from", file, "--all", "--yes")
	free("restored")
	free("deleted")
	clitest.Run(t, "", "operator", "lock-pause", "end", "--yes").WantOutput(t, "locks are granted again\n")
}

func TestTxn_GuardsADeleteThatPassesALockToAnotherSession(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	holder, other := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	l.Request("PUT", "/v1/kv/k?acquire="+holder, "")
	for status, id := range []string{holder, other} {
		if r := clitest.Run(t, `[{"KV":{"Verb":"delete","Key":"k"}},{"KV":{"Verb":"lock","Key":"k","Session":"`+id+`"}}]`, "txn", "-"); r.Status != status {
			t.Errorf("%+v, want the status %d", r, status)
		}
	}
}

func TestLock_AcceptsAShortLockDelay(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.WantNoWarning(t, "lock --lock-delay 0s job -- true", "lock --lock-delay 5s job -- true")
}
