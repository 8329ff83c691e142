package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestLock_WarnsOfAKeyThatExpires(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l)
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	l.request("PUT", "/v1/kv/held?acquire="+id, "1")
	succeed(t, "kv", "put", "--ttl", "1h", "expiring", "1")
	for _, args := range [][]string{
		{"lock", "expiring", "--", "true"},
		{"kv", "put", "--ttl", "1h", "held", "1"},
		{"kv", "renew", "--ttl", "1h", "held"},
	} {
		for status, strict := range []string{"0", "1"} {
			l.request("PUT", "/v1/kv/held", "1") // removes the TTL
			t.Setenv("HOLDFAST_STRICT", strict)
			if r := cli(t, "", args...); r.status != status || !strings.Contains(r.err, "both a lock and a TTL") {
				t.Errorf("%q with strict=%s: %+v", args, strict, r)
			}
		}
	}
}

func TestLock_DoesNotBlameAHolderForALockDelay(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l)
	id := strings.TrimSpace(succeed(t, "session", "create", "--lock-delay", "60s").out)
	l.request("PUT", "/v1/kv/k?acquire="+id, "1")
	succeed(t, "session", "destroy", id)
	if r := cli(t, "", "lock", "--try", "k", "--", "true"); r.status != cliutil.ExitLockHeld || !strings.Contains(r.err, "has no holder") {
		t.Errorf("%+v", r)
	}
}

func TestLocks_ListsALockWhoseKeyWasDeleted(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	l.request("PUT", "/v1/lock/l/k?session="+id, "")
	l.request("DELETE", "/v1/kv/l/k", "")
	want := func(prefix string, count int) {
		t.Helper()
		if got := l.request("GET", "/v1/locks/"+prefix, ""); strings.Count(got, id) != count {
			t.Errorf("under %q: %s, want %d locks", prefix, got, count)
		}
	}
	want("l/", 1)
	want("other/", 0)
	l.request("PUT", "/v1/lock/l/k?session="+id, "")
	want("", 1)
	l.request("DELETE", "/v1/lock/l/k?session="+id, "")
	want("", 0)
}

func TestLock_NamesAPauseOfLocks(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	if r := cli(t, "", "lock", "--try", "k", "--", "true"); r.status != cliutil.ExitLockHeld || !strings.Contains(r.err, "until an operator ends the pause") {
		t.Errorf("%+v", r)
	}
}

func TestSessionDestroy_WaitsForTheHolderUnlessForced(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	hold := func(flags ...string) string {
		id := strings.TrimSpace(succeed(t, append([]string{"session", "create", "--lock-delay", "0"}, flags...)...).out)
		l.request("PUT", "/v1/kv/k?acquire="+id, "")
		return id
	}
	wantTry := func(status int) {
		t.Helper()
		if r := cli(t, "", "lock", "--try", "k", "--", "true"); r.status != status {
			t.Fatalf("%+v, want the status %d", r, status)
		}
	}
	wantDiagnostic(t, 0, "second holder", "session", "destroy", hold("--ttl", "1h")) // a script may end its own session
	wantTry(0)

	t.Setenv("HOLDFAST_STRICT", "1")
	id := hold("--ttl", "1h")
	succeed(t, "session", "destroy", id)
	wantTry(cliutil.ExitLockHeld)
	l.request("PUT", "/v1/kv/k?release="+id, "")
	wantTry(0)

	succeed(t, "session", "destroy", "--force", hold("--ttl", "1h"))
	wantTry(0)
	cli(t, "", "session", "destroy", hold()).wantError(t)
	wantTry(cliutil.ExitLockHeld)
}

func TestSessionDestroy_ForceEndsOnlyThatSessionsWaits(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	file := filepath.Join(t.TempDir(), "a.snap")
	succeed(t, "snapshot", "save", file)
	ids := map[string]string{}
	for _, key := range []string{"revoked", "restored", "deleted"} {
		ids[key] = strings.TrimSpace(succeed(t, "session", "create", "--ttl", "24h").out)
		l.request("PUT", "/v1/kv/"+key+"?acquire="+ids[key], "")
	}
	t.Setenv("HOLDFAST_STRICT", "1")
	for range 2 { // a repeat without --force must not end the wait
		succeed(t, "session", "destroy", ids["revoked"])
		succeed(t, "session", "destroy", ids["restored"])
	}
	t.Setenv("HOLDFAST_STRICT", "0")
	l.request("DELETE", "/v1/kv/deleted?recurse", "")
	free := func(key string) {
		t.Helper()
		if r := succeed(t, "operator", "lock-pause", "end", "--yes"); strings.Contains(r.out, "granted again") || !strings.Contains(r.err, ids[key]) {
			t.Errorf("%s: %+v", key, r)
		}
		if r := cli(t, "", "lock", "--try", key, "--", "true"); r.status != cliutil.ExitLockHeld || !strings.Contains(r.err, ids[key]) {
			t.Errorf("%s: %+v", key, r)
		}
		succeed(t, "session", "destroy", "--force", ids[key])
		succeed(t, "lock", "--try", key, "--", "true")
	}
	free("revoked")
	succeed(t, "restore", "--from", file, "--all", "--yes")
	free("restored")
	free("deleted")
	cli(t, "", "operator", "lock-pause", "end", "--yes").wantOutput(t, "locks are granted again\n")
}

func TestTxn_GuardsADeleteThatPassesALockToAnotherSession(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	holder, other := strings.TrimSpace(succeed(t, "session", "create").out), strings.TrimSpace(succeed(t, "session", "create").out)
	l.request("PUT", "/v1/kv/k?acquire="+holder, "")
	t.Setenv("HOLDFAST_STRICT", "1")
	for status, id := range []string{holder, other} {
		if r := cli(t, `[{"KV":{"Verb":"delete","Key":"k"}},{"KV":{"Verb":"lock","Key":"k","Session":"`+id+`"}}]`, "txn", "-"); r.status != status {
			t.Errorf("%+v, want the status %d", r, status)
		}
	}
}

func TestLock_ObjectsToADelayThatEndsBeforeTheCommandIsKilled(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	wantGuarded(t, "lock --lock-delay 1s job -- true", "use at least 5s")
	wantNoWarning(t, "lock --lock-delay 5s job -- true")
}
