package recovery_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJournalRecover_RecoversOrReportsEveryStateOfAKey(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	type cell struct{ fork, lost, now clitest.KeyState }
	cells := map[string]cell{}
	for _, fork := range clitest.KeyStates("a") {
		for _, lost := range clitest.KeyStates("a", "b") {
			for _, now := range append(clitest.KeyStates("a", "b", "c"), clitest.UntouchedKey) {
				cells[fmt.Sprint(fork, lost, now)] = cell{fork, lost, now}
			}
		}
	}
	l, backup, saved, abandoned := clitest.NewNode(t), t.TempDir(), t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	clitest.Succeed(t, "backup", "set", "--to", backup)
	start := func() { l.Start(); l.Request("GET", "/v1/kv/k?consistent", "") }
	for key, c := range cells {
		s.Move(key, clitest.AbsentKey, c.fork)
	}
	s.Must(l.Stop(), os.CopyFS(saved, os.DirFS(l.Config.DataDir)))
	start()
	for key, c := range cells {
		s.Move(key, c.fork, c.lost)
	}
	clitest.Succeed(t, "kv", "put", "k", "end", "--journaled", "backup", "--wait", "1m")
	s.Must(l.Stop(), os.CopyFS(abandoned, os.DirFS(backup)), os.RemoveAll(l.Config.DataDir), os.CopyFS(l.Config.DataDir, os.DirFS(saved)))
	start()
	clitest.Succeed(t, "backup", "journal", "recover", abandoned, "--timeline", "1", "--dry-run", "--prefix", "k") // reveals the rollback
	clitest.Succeed(t, "kv", "put", "other", "1", "--journaled", "backup", "--wait", "1m")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	for key, c := range cells {
		s.Move(key, c.fork, c.now)
	}

	recoverAll := func(stage string, force bool) {
		before, conflicts := map[string]clitest.KeyState{}, map[string]string{}
		for key := range cells {
			before[key] = s.State(key)
		}
		r := clitest.Run(t, "", "backup", "journal", "recover", abandoned, "--timeline", "1", "--yes", "--json", fmt.Sprint("--force=", force))
		var keys []lost.Key
		if err := json.Unmarshal([]byte(r.Out), &keys); err != nil || (r.Status == 0) != force {
			t.Fatalf("%s: status %d, %v, %s", stage, r.Status, err, r.Err)
		}
		for _, k := range keys {
			conflicts[k.Key] = k.Conflict
		}
		for key, c := range cells {
			was, is, conflict := before[key], s.State(key), conflicts[key]
			// A release that keeps the value does not count as a change.
			unchanged := c.now == clitest.UntouchedKey || (c.fork.Locked() && c.now == clitest.KeyState{Kind: "permanent", Value: c.fork.Value})
			switch mayWrite := !was.Locked() && (unchanged || force); {
			case is != was && (!mayWrite || conflict != ""):
				t.Errorf("%s: %s was overwritten with %v", stage, key, is)
			case conflict != "" && mayWrite:
				t.Errorf("%s: %s has a needless conflict: %s", stage, key, conflict)
			case conflict == "" && is.AfterSession() != c.lost.AfterSession(),
				conflict == "" && c.now == clitest.UntouchedKey && is.Locked() && is.Kind != c.lost.Kind:
				t.Errorf("%s: %s is silently left as %v", stage, key, is)
			}
		}
	}
	recoverAll("with sessions", false)
	for _, id := range s.Sessions {
		clitest.Succeed(t, "session", "destroy", id)
	}
	recoverAll("after sessions", false)
	recoverAll("forced", true)
}

func TestJournalRecover_DoesNotCountExpiryAsAChange(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	_, fork, err := s.Client.Put(t.Context(), "kept", nil, client.TTL(time.Second))
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	const lines = `{"revision":90,"op":"put","key":"kept","after":%d} {"revision":91,"op":"put","key":"beat","ttl":"1s"}`
	s.Must(err, os.WriteFile(file, fmt.Appendf(nil, lines, fork.Index), 0o600))
	for _, run := range [][2]string{{"kept", "recovered 2 keys"}, {"beat", "recovered 0 keys"}} {
		clitest.Eventually(t, "the key expires", func() bool { return s.State(run[0]) == clitest.AbsentKey })
		if r := clitest.Succeed(t, "backup", "journal", "recover", file, "--yes"); !strings.Contains(r.Out, run[1]) {
			t.Errorf("%+v", r)
		}
	}
}
