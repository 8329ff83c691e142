package clustertests

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// startJournal runs `holdfast backup journal` until kill is called or the test ends. It returns once the
// journal has caught up with the cluster.
func startJournal(c *cluster, n *node, name string, args ...string) (kill func()) {
	c.t.Helper()
	cmd := exec.Command(c.bin, append([]string{"journal", "--name", name, "--http-addr", n.api().URL}, args...)...)
	c.must(cmd.Start())
	kill = sync.OnceFunc(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	c.t.Cleanup(kill)
	awaitJournal(c, n, name)
	return kill
}

func awaitJournal(c *cluster, n *node, name string) {
	c.t.Helper()
	c.wait(2*time.Minute, "journal "+name+" is level", func() bool {
		_, _, h, _ := call(c.t.Context(), n, http.MethodDelete, "/v1/kv/none?wait=1s&journaled="+name, nil)
		return h.Get("X-Holdfast-Journaled") == name
	})
}

func TestBackup_RecoversFromAccidentalDelete(t *testing.T) {
	t.Parallel()
	c, fresh := startCluster(t, threeSites[:1]), startCluster(t, threeSites[:1])
	n, other, dir := c.waitLeader(), fresh.waitLeader(), t.TempDir()
	run := c.expect
	vault, key := dir+"/vault", dir+"/key"
	public := run(n, true, "age1", "journal", "keygen", key)
	run(n, true, "which match the cluster", "backup", "set", "--to", dir+"/backup", "--keep", "7 days", "--wait", "1m")
	kill := startJournal(c, n, "vault", "--to", vault, "--recipient", public)
	for _, key := range []string{"app/a", "app/b", "web/c"} {
		run(n, true, "", "kv", "put", key, "good")
	}
	good, then := exported(t, c, n), time.Now().Format("2006-01-02 15:04:05.000000 -07:00")
	kill()
	run(n, true, "", "kv", "delete", "--recurse", "app/", "--reason", "cleanup")
	for query, want := range map[string]string{"1:vault,backup&wait=9s": "200 backup ", "vault&wait=10ms": "200  timeout", "typo": "404  ", "3:vault": "400  ", "backup&journaled=vault": "400  "} {
		status, _, h, _ := call(t.Context(), n, http.MethodPut, "/v1/kv/app/b?journaled="+query, []byte("later"))
		if got := fmt.Sprint(status, " ", h.Get("X-Holdfast-Journaled"), " ", h.Get("X-Holdfast-Await")); got != want {
			t.Errorf("journaled=%s: %q, want %q", query, got, want)
		}
	}
	if lag, _ := n.metric(`holdfast_journal_lag_revisions{journal="vault"}`); lag == "" || lag == "0" {
		t.Errorf("the lag of a journal that was killed is %q", lag)
	}
	run(n, false, "would be unencrypted", "journal", "--name", "vault", "--to", vault)
	kill = startJournal(c, n, "vault", "--to", vault, "--recipient", public)

	run(n, false, "nothing was changed", "undo", "app/", "--to", then)
	run(n, false, "CONFLICT app/b", "undo", "app/", "--to", then, "--yes")
	run(n, true, "good", "kv", "get", "app/a")
	run(n, true, "later", "kv", "get", "app/b")
	run(n, false, "--identity-file", "restore", "--from", vault, "--at", then, "--yes")
	run(n, true, "1 to revert", "restore", "--from", vault, "--identity-file", key, "--at", then, "--prefix", "app/", "--yes")
	run(other, true, "restored 3 keys", "restore", "--from", dir+"/backup", "--at", then, "--yes")
	run(other, true, "no backup", "backup", "status")
	run(other, false, "needs its own location", "journal", "--name", "vault", "--to", vault, "--recipient", public)
	if exported(t, c, n) != good || exported(t, c, other) != good {
		t.Fatal("the clusters are not as the first one was")
	}

	// Simulate a mistaken restore: dump part of the journal as text, build a new journal from the
	// text, and restore that journal, which discards the cluster's history. `holdfast undo` must
	// then revert the restore by using the backup.
	text := run(n, true, "web/c", "journal", "print", vault, "--identity-file", key, "--json", "--prefix", "web/")
	text = strings.ReplaceAll(text, `,"Prefix":"web/"`, "") // The journal then speaks for all keys.
	c.must(os.WriteFile(dir+"/text", []byte("\ufeff"+text+"\r\n"), 0o600))
	run(n, true, "1 revision", "journal", "write", dir+"/made", dir+"/text")
	run(n, true, "restored 1 key", "restore", "--from", dir+"/made", "--yes")
	run(n, true, "from backup", "undo", "", "--to", then, "--yes")
	if exported(t, c, n) != good {
		t.Fatal("the restore is not undone")
	}

	awaitJournal(c, n, "vault")
	kill()
	segments, _ := filepath.Glob(vault + "/*.segment.age")
	c.must(os.Truncate(segments[len(segments)-1], 20))
	run(n, false, "corrupt or incomplete", "journal", "--name", "vault", "--to", vault, "--recipient", public)
	run(n, false, "would quarantine the segment", "journal", "--repair", "--to", vault)
	run(n, false, "checksum", "journal", "verify", vault)
	run(n, true, "repaired", "journal", "--repair", "--to", vault, "--yes")
	run(n, true, "intact:", "journal", "verify", vault, "--identity-file", key)
}
