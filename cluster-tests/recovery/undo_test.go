package recovery

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestUndo_RevertsABadDeployFromEachSource(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	for _, source := range []string{"history", "backup", "journal"} {
		t.Run(source, func(t *testing.T) {
			var flags []string
			if source != "history" {
				flags = []string{"--history-age", "1s", "--history-changes", "2"}
			}
			c := harness.StartCluster(t, harness.ThreeSites[:1], harness.WithFlags(flags...))
			n, place := c.WaitLeader(), t.TempDir()+"/backup"
			run := func(ok bool, want string, args ...string) {
				t.Helper()
				out, errs, err := c.Run(2*time.Minute, n, args...)
				if (err == nil) != ok || !strings.Contains(out+errs, want) {
					t.Fatalf("%q: %v, want %q in\n%s%s", args, err, want, out, errs)
				}
			}
			put := func(reason, key, value string) (revision uint64) {
				t.Helper()
				run(true, "", "kv", "put", key, value, "--reason", reason, "--journaled", "backup", "--wait", "1m")
				rec, _, err := n.Client(t).Get(t.Context(), key)
				c.Must(err)
				return rec.ModifyRevision
			}
			run(true, "", "backup", "set", "--to", place, "--wait", "1m")
			harness.AwaitJournal(c, n, "backup")
			put("setup", "app/a", "good")
			put("setup", "app/b", "good")
			since := time.Now().Format(time.RFC3339Nano)
			first := put("deploy", "app/a", "bad")
			put("deploy", "app/b", "bad")
			put("deploy", "app/new", "bad")
			until := time.Now().Format(time.RFC3339Nano)
			put("oncall", "app/b", "fixed")
			last := put("oncall", "app/c", "theirs")
			if source != "history" {
				c.Wait(2*time.Minute, "the deploy has left history", func() bool {
					_, _, _, _ = harness.Call(t.Context(), n, http.MethodPut, "/v1/kv/filler?journaled=backup", []byte(time.Now().String()))
					status, _, _, _ := harness.Call(t.Context(), n, http.MethodGet, fmt.Sprint("/v1/kv/app/a?rev=", last), nil)
					return status == http.StatusGone
				})
			}
			if source == "history" {
				run(false, "in revisions 2 to", "undo", "app/", "--since", "1h ago", "--dry-run")
			}
			undo := func(ok bool, want string, args ...string) {
				t.Helper()
				if source == "journal" {
					args = append(args, "--from", place)
				}
				run(ok, want, append([]string{"undo"}, args...)...)
			}

			undo(false, `"reason:deploy", "reason:oncall"`, "app/", "--since", since, "--author", "reason:deplyo", "--yes")
			undo(false, `no key begins with "ap/"`, "ap/", "--to", since, "--yes")
			undo(false, `no changes under "ap/"`, "ap/", "--since", since, "--yes")
			undo(false, "no such journal", "app/", "--since", since, "--journaled", "typo", "--yes")
			undo(false, "1 to revert, 1 to delete, 1 conflict", "app/", "--since", since, "--until", until, "--dry-run")
			undo(true, "2 to revert, 2 to delete, 0 conflicts", "app/", "--first-rev", fmt.Sprint(first), "--last-rev", fmt.Sprint(last), "--dry-run")
			undo(true, "1 to revert, 0 to delete, 0 conflicts", "app/", "--change", fmt.Sprint(first), "--dry-run")
			undo(false, "from "+source, "app/", "--to", since, "--author", "reason:deploy", "--dry-run")
			undo(false, "kept 1 conflict", "app/", "--since", since, "--author", "reason:deploy", "--reason", "rollback", "--journaled", "backup", "--wait", "1m", "--yes")
			run(true, "app/a:good\napp/b:fixed\napp/c:theirs\n", "kv", "get", "--recurse", "app/")
			c.AwaitLog(n, "undo completed")
			c.AwaitLog(n, "reason:rollback")
			c.AwaitLog(n, "reverted=1 deleted=1 conflicts=1")

			records := c.FileWith("records", `{"key":"in/a","value":"MQ=="}`)
			run(true, "imported 1 record", "kv", "import", records, "--journaled", "backup", "--wait", "1m")
			run(false, "no such journal", "kv", "import", records, "--journaled", "typo")
			run(false, `no key begins with "ap/"`, "restore", "--from", place, "--prefix", "ap/", "--yes")
		})
	}
}
