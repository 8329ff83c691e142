package restorecmd

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// heldLocks lists the kinds of locks. SESSION stands for the ID of the holder, which has no TTL.
var heldLocks = []struct {
	key, route, query string
	name              string // if it differs from key
	deleted           bool
}{
	{key: "l/queued", route: "lock", query: "session=SESSION"},
	{key: "l/deleted", route: "lock", query: "session=SESSION", deleted: true},
	{key: "l/consul", route: "kv", query: "acquire=SESSION&flags=3304740253564472344"},
	{key: "l/sem/SESSION", route: "kv", query: "acquire=SESSION&flags=16210313421097356768", name: "l/sem/.lock"},
}

// savedState returns the revision and the pause of locks of a running node.
func savedState(t *testing.T, l *clitest.Node) (revision uint64, pause command.LockPause) {
	t.Helper()
	info, err := snapfile.Replay(strings.NewReader(l.Request("GET", "/v1/snapshot", "")), func(c *command.Change) error {
		if c.Record.Key == store.SpaceSettings+command.SettingLockPause {
			pause = command.DecodeLockPause(c.Record.Value, "")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return info.Revision, pause
}

func TestRestore_ProtectsHoldersFromEverySourceInEveryTarget(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, source := range []string{"snapshot", "newest", "newest after a restore", "earlier", "output", "output of output"} {
		t.Run(source, func(t *testing.T) {
			old := clitest.NewNode(t)
			clitest.StartNodeWithKeys(t, old, "a")
			dir := filepath.Dir(old.Config.DataDir)
			backup, file := filepath.Join(dir, "backup"), filepath.Join(dir, "file")
			clitest.Succeed(t, "backup", "set", "--to", backup)
			clitest.PutNow(old, "a", "early")
			clitest.Succeed(t, "operator", "advance-revision", "--yes", "--after-rev", fmt.Sprint(uint64(1<<48))) // ahead of a rebuild's clock
			clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
			session := func(args ...string) string {
				return strings.TrimSpace(clitest.Succeed(t, append([]string{"session", "create", "--lock-delay", "1m"}, args...)...).Out)
			}
			old.Request("PUT", "/v1/lock/l/timed?session="+session("--ttl", "1h"), "")
			var keys []string
			for _, l := range heldLocks {
				own := strings.NewReplacer("SESSION", session()).Replace
				keys = append(keys, own(l.key))
				old.Request("PUT", own("/v1/"+l.route+"/"+l.key+"?"+l.query), "")
				if l.deleted {
					old.Request("DELETE", "/v1/kv/"+l.key, "")
				} else if l.name != "" {
					old.Request("PUT", "/v1/kv/"+l.name, own("SESSION"))
				}
			}
			token, _ := savedState(t, old)
			clitest.PutNow(old, "a", "late")

			from := []string{file}
			switch source {
			case "snapshot":
				clitest.Succeed(t, "snapshot", "save", file)
			case "newest after a restore":
				clitest.Succeed(t, "restore", "--from", backup, "--yes")
				clitest.PutNow(old, "a", "restored")
				fallthrough
			case "newest":
				from = []string{backup}
			case "earlier":
				from = []string{backup, "--timeline", "1"}
			case "output":
				clitest.Succeed(t, "restore", "--from", backup, "--timeline", "1", "-o", file)
			case "output of output":
				clitest.Succeed(t, "restore", "--from", backup, "--timeline", "1", "-o", file+"0")
				clitest.Succeed(t, "restore", "--from", file+"0", "-o", file)
			}
			restore := func(t *testing.T, args ...string) {
				clitest.Succeed(t, append(append([]string{"restore", "--allow", "mismatch,overwrite,mass-delete", "--from"}, from...), args...)...)
			}
			wantPaused := func(t *testing.T, rebuilt *clitest.Node) {
				revision, pause := savedState(t, rebuilt)
				if revision <= token || pause.End("l/free") < command.Never {
					t.Errorf("revision %d after the token %d, with the pause %+v", revision, token, pause)
				}
			}
			t.Run("new cluster", func(t *testing.T) {
				l := clitest.NewNode(t)
				clitest.StartNodeWithKeys(t, l, "a")
				restore(t, "--yes")
				wantPaused(t, l)
			})
			t.Run("data directory", func(t *testing.T) {
				l := clitest.NewNode(t)
				restore(t, "--data-dir", l.Config.DataDir, "--node", "n1", "--site", "home")
				clitest.StartNodeWithKeys(t, l, "a")
				wantPaused(t, l)
			})
			t.Run("same cluster", func(t *testing.T) {
				restore(t, "--yes")
				rival := session()
				for _, key := range append(keys, "l/timed", "l/free") {
					if key == "l/queued" {
						old.Request("DELETE", "/v1/kv/"+key, "")
					}
					if got := old.Request("PUT", "/v1/kv/"+key+"?acquire="+rival, ""); strings.Contains(got, "true") != (key == "l/free") {
						t.Errorf("acquiring %s returned %s", key, got)
					}
				}
			})
		})
	}
}
