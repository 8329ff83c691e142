package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// keyState is a key's value and lifetime. The kind of a locked key is the behavior of its session.
type keyState struct{ kind, value string }

var absentKey, untouchedKey = keyState{kind: "absent"}, keyState{kind: "untouched"}

func keyStates(values ...string) []keyState {
	all := []keyState{absentKey}
	for _, kind := range []string{"permanent", "ttl", "release", "delete"} {
		for _, value := range values {
			all = append(all, keyState{kind, value})
		}
	}
	return all
}

func (s keyState) locked() bool { return s.kind == "release" || s.kind == "delete" }

// afterSession returns the state of the key once its session has ended.
func (s keyState) afterSession() keyState {
	switch s.kind {
	case "release":
		s.kind = "permanent"
	case "delete":
		return absentKey
	}
	return s
}

// keyStager takes keys from one keyState to another.
type keyStager struct {
	*testing.T
	c        *client.Client
	sessions map[string]string // by behavior
}

func newKeyStager(t *testing.T, address string) keyStager {
	c, err := client.New(client.Config{Addresses: []string{address}})
	s := keyStager{t, c, map[string]string{}}
	s.must(err)
	t.Cleanup(func() { c.Close() })
	for _, behavior := range []string{"release", "delete"} {
		s.sessions[behavior] = strings.TrimSpace(succeed(t, "session", "create", "--behavior", behavior).out)
	}
	return s
}

func (s keyStager) must(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

func (s keyStager) move(key string, from, to keyState) {
	s.Helper()
	check := func(done bool, _ client.Meta, err error) {
		if !done || err != nil {
			s.Fatalf("%s from %v to %v: %v, %v", key, from, to, done, err)
		}
	}
	put := func(opts ...client.WriteOption) { check(s.c.Put(s.Context(), key, []byte(to.value), opts...)) }
	switch to {
	case untouchedKey:
		return
	case absentKey:
		if from == absentKey {
			put()
		}
		check(s.c.Delete(s.Context(), key))
		return
	}
	if from.locked() && from.kind != to.kind {
		put(client.Release(s.sessions[from.kind]))
	} else if !to.locked() || from == to {
		put(client.Flags(1)) // an identical write would be no change
	}
	switch {
	case to.locked():
		put(client.Acquire(s.sessions[to.kind]))
	case to.kind == "ttl":
		put(client.TTL(time.Hour))
	default:
		put()
	}
}

func (s keyStager) state(key string) keyState {
	rec, _, err := s.c.Get(s.Context(), key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return absentKey
	}
	s.must(err)
	is := keyState{"permanent", string(rec.Value)}
	if rec.TTL > 0 {
		is.kind = "ttl"
	}
	for behavior, id := range s.sessions {
		if rec.Session == id {
			is.kind = behavior
		}
	}
	return is
}

func TestJournalRecover_RecoversOrReportsEveryStateOfAKey(t *testing.T) {
	type cell struct{ fork, lost, now keyState }
	cells := map[string]cell{}
	for _, fork := range keyStates("a") {
		for _, lost := range keyStates("a", "b") {
			for _, now := range append(keyStates("a", "b", "c"), untouchedKey) {
				cells[fmt.Sprint(fork, lost, now)] = cell{fork, lost, now}
			}
		}
	}
	l, backup, saved, abandoned := newSingleNode(t), t.TempDir(), t.TempDir(), t.TempDir()
	startNodeWithKeys(t, l, "k")
	s := newKeyStager(t, l.cfg.HTTP)
	succeed(t, "backup", "set", "--to", backup)
	start := func() { l.start(); l.request("GET", "/v1/kv/k?consistent", "") }
	for key, c := range cells {
		s.move(key, absentKey, c.fork)
	}
	s.must(l.stop(), os.CopyFS(saved, os.DirFS(l.cfg.DataDir)))
	start()
	for key, c := range cells {
		s.move(key, c.fork, c.lost)
	}
	succeed(t, "kv", "put", "k", "end", "--journaled", "backup", "--wait", "1m")
	s.must(l.stop(), os.CopyFS(abandoned, os.DirFS(backup)), os.RemoveAll(l.cfg.DataDir), os.CopyFS(l.cfg.DataDir, os.DirFS(saved)))
	start()
	succeed(t, "journal", "recover", abandoned, "--timeline", "1", "--dry-run", "--prefix", "k") // reveals the rollback
	succeed(t, "kv", "put", "other", "1", "--journaled", "backup", "--wait", "1m")
	succeed(t, "operator", "lock-pause", "end", "--yes")
	for key, c := range cells {
		s.move(key, c.fork, c.now)
	}

	recoverAll := func(stage string, force bool) {
		before, conflicts := map[string]keyState{}, map[string]string{}
		for key := range cells {
			before[key] = s.state(key)
		}
		r := cli(t, "", "journal", "recover", abandoned, "--timeline", "1", "--yes", "--json", fmt.Sprint("--force=", force))
		var keys []lostKey
		if err := json.Unmarshal([]byte(r.out), &keys); err != nil || (r.status == 0) != force {
			t.Fatalf("%s: status %d, %v, %s", stage, r.status, err, r.err)
		}
		for _, k := range keys {
			conflicts[k.Key] = k.Conflict
		}
		for key, c := range cells {
			was, is, conflict := before[key], s.state(key), conflicts[key]
			// A release that keeps the value does not count as a change.
			unchanged := c.now == untouchedKey || c.fork.locked() && c.now == keyState{"permanent", c.fork.value}
			switch mayWrite := !was.locked() && (unchanged || force); {
			case is != was && (!mayWrite || conflict != ""):
				t.Errorf("%s: %s was overwritten with %v", stage, key, is)
			case conflict != "" && mayWrite:
				t.Errorf("%s: %s has a needless conflict: %s", stage, key, conflict)
			case conflict == "" && is.afterSession() != c.lost.afterSession(),
				conflict == "" && c.now == untouchedKey && is.locked() && is.kind != c.lost.kind:
				t.Errorf("%s: %s is silently left as %v", stage, key, is)
			}
		}
	}
	recoverAll("with sessions", false)
	for _, id := range s.sessions {
		succeed(t, "session", "destroy", id)
	}
	recoverAll("after sessions", false)
	recoverAll("forced", true)
}

func TestJournalRecover_DoesNotCountExpiryAsAChange(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "k")
	s := newKeyStager(t, l.cfg.HTTP)
	_, fork, err := s.c.Put(t.Context(), "kept", nil, client.TTL(time.Second))
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	const lines = `{"revision":90,"op":"put","key":"kept","after":%d} {"revision":91,"op":"put","key":"beat","ttl":"1s"}`
	s.must(err, os.WriteFile(file, fmt.Appendf(nil, lines, fork.Index), 0o600))
	for _, run := range [][2]string{{"kept", "recovered 2 keys"}, {"beat", "recovered 0 keys"}} {
		eventually(t, "the key expires", func() bool { return s.state(run[0]) == absentKey })
		if r := succeed(t, "journal", "recover", file, "--yes"); !strings.Contains(r.out, run[1]) {
			t.Errorf("%+v", r)
		}
	}
}
