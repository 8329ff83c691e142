//go:build linux

package sim

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// TestSimBlackouts runs the blackouts alone, because few seeds of TestSimOnDisks draw one. Every second
// cluster has edges.
func TestSimBlackouts(t *testing.T) {
	blackouts, err := fault.Named("blackout")
	if err != nil {
		t.Fatal(err)
	}
	runSeeds(t, (*seeds+59)/60, options{faults: blackouts, ownDisks: true, edgesEvery: 2})
}

// A shop is a cluster of one voter and one learner, which has stopped, is cut off, and has the keys
// "old" and "new". Only its log has the second.
type shop struct {
	*Cluster
	t              *testing.T
	voter, learner *member
	// beforeNew is a time before the write of "new" was acknowledged.
	beforeNew time.Time
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func newShop(t *testing.T) *shop { return newShopOf(t, 1) }

// newShopOf is like newShop, but the site has further learners, which keep running.
func newShopOf(t *testing.T, learners int) *shop {
	c, err := newCluster(plan{
		dir: t.TempDir(), voters: 1, logStore: raftlog.WAL, tls: true, sites: map[string]int{"east": learners},
		links:    func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} },
		hardware: func(string) hardware { return hardware{} },
		edit:     func(c *agent.Config) { c.LogRetention = 4 << 10 },
	})
	if err != nil {
		t.Fatal(err)
	}
	s, ctx := &shop{Cluster: c, t: t, voter: c.member("n1"), learner: c.member("e1")}, t.Context()
	t.Cleanup(func() { s.must(c.close()) })
	c.start(s.voter)
	for i := range 400 { // so that the learner's log cannot rebuild its state
		s.must(c.WriteCanary(ctx, "filler", strconv.Itoa(i)))
	}
	s.must(c.WriteCanary(ctx, "old", "value of old"))
	time.Sleep(15 * time.Second)
	for i := range learners {
		c.start(c.member("e" + strconv.Itoa(i+1)))
	}
	s.must(c.awaitInSync(formTime))
	s.must(c.WriteCanary(ctx, "filler", "newest record"))
	time.Sleep(3 * time.Second)
	s.beforeNew = time.Now()
	s.must(c.WriteCanary(ctx, "new", "value of new"))
	time.Sleep(700 * time.Millisecond) // long enough for a freshness proof, but not for a flush
	s.must(c.Block(ctx, pairs([]*member{s.voter}, s.learner)))
	s.must(c.kill(s.learner))
	return s
}

func (s *shop) path(name string) string {
	found, _ := filepath.Glob(filepath.Join(s.learner.cfg.DataDir, name))
	return found[len(found)-1]
}

// corrupt changes each occurrence of text in one of the learner's files.
func (s *shop) corrupt(name, text string) {
	b, err := os.ReadFile(s.path(name))
	s.must(err)
	if !bytes.Contains(b, []byte(text)) {
		s.t.Fatalf("%s does not contain %q", name, text)
	}
	s.must(os.WriteFile(s.path(name), bytes.ReplaceAll(b, []byte(text), []byte("#"+text[1:])), 0o600))
}

// restart starts the learner, and waits until it has found that it is cut off.
func (s *shop) restart() {
	s.start(s.learner)
	time.Sleep(10 * time.Second)
}

// wantRecovery restores the link, and checks that the learner follows the voter again.
func (s *shop) wantRecovery() {
	s.t.Helper()
	s.must(s.Block(s.t.Context(), nil))
	s.must(s.WriteCanary(s.t.Context(), "later", "x"))
	s.must(s.awaitInSync(recoverTime))
}

func TestLearner_ServesFromUnusableDirectoryAndRecovers(t *testing.T) {
	for _, c := range []struct {
		name     string
		spoil    func(s *shop) (mend func())
		reported string
		losesNew bool
	}{
		{"votes", func(s *shop) func() { s.corrupt("stable.db", `"term"`); return nil }, "stable.db", false},
		{"last log entry", func(s *shop) func() { s.corrupt("log/*.wal", "value of new"); return nil }, "its log ends", true},
		{"newest record", func(s *shop) func() { s.corrupt("state.db", "newest record"); return nil }, "is corrupt", false},
		{"marker", func(s *shop) func() { s.corrupt("marker", "HFMARK"); return nil }, "cut off", true},
		{"identity", func(s *shop) func() { s.corrupt("identity.json", "starts"); return nil }, "identity.json", false},
		{"read-only disk", (*shop).mountReadOnly, "read-only file system", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newShop(t)
				state, err := os.Stat(s.path(datadir.StateFile))
				s.must(err)
				mend := c.spoil(s)
				s.restart()
				old, err := s.ReadCanary(t.Context(), "e1", "old")
				if err != nil || old.Value != "value of old" || old.FreshAsOf.IsZero() || old.FreshAsOf.After(s.beforeNew) == c.losesNew {
					t.Errorf("the old key is %+v, %v; the new key was written at %v", old, err, s.beforeNew)
				}
				if _, err := s.ReadCanary(t.Context(), "e1", "new"); (err != nil) != c.losesNew {
					t.Errorf("reading the new key: %v", err)
				}
				if _, err := s.do(t.Context(), s.learner, http.MethodGet, "/readyz?strict", nil); err == nil || !strings.Contains(err.Error(), c.reported) || !s.Ready(t.Context(), "e1") {
					t.Errorf("want a learner that is ready, but reports %q: %v", c.reported, err)
				}
				if _, err := s.do(t.Context(), s.learner, http.MethodGet, "/metrics", nil); err != nil {
					t.Error(err)
				}
				if now, err := os.Stat(s.path(datadir.StateFile)); err != nil || !os.SameFile(state, now) {
					t.Errorf("the only copy was moved away: %v", err)
				}
				if mend != nil {
					mend()
				}
				s.wantRecovery()
			})
		})
	}
}

func TestLearner_OnAReadOnlyDiskStaysReadyWithALinkOnlyIfItsSiteHasNoOtherMember(t *testing.T) {
	for _, alone := range []bool{true, false} {
		t.Run("alone="+strconv.FormatBool(alone), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				learners := 2
				if alone {
					learners = 1
				}
				s := newShopOf(t, learners)
				s.mountReadOnly()
				s.restart()
				s.must(s.Block(t.Context(), nil))
				time.Sleep(30 * time.Second)
				if _, err := s.do(t.Context(), s.learner, http.MethodGet, "/readyz?strict", nil); err == nil || !strings.Contains(err.Error(), "read-only file system") {
					t.Errorf("the strict check does not name the disk: %v", err)
				}
				if ready := s.Ready(t.Context(), "e1"); ready != alone {
					t.Errorf("ready is %v", ready)
				}
			})
		})
	}
}

// mountReadOnly makes the learner's data directory read-only, until the returned function is called.
func (s *shop) mountReadOnly() (mend func()) {
	dir := s.learner.cfg.DataDir
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		s.t.Skipf("SKIPPED: a mount needs root: %v", err)
	}
	s.t.Cleanup(func() { s.must(errors.Join(s.stop(s.learner), unix.Unmount(dir, unix.MNT_DETACH))) })
	s.must(unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	return func() { s.must(unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT, "")) }
}

// The log needs the corrupt record, so the learner cannot replay it, and must not wait for a repair.
func TestLearner_ServesOtherKeysIfReplayNeedsCorruptRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.restart()
		s.wantRecovery()
		s.must(s.WriteCanary(t.Context(), "count", "1234567890"))
		s.must(s.WriteCanary(t.Context(), "filler", "so that the file's newest record is intact"))
		time.Sleep(3 * time.Second)
		_, err := s.do(t.Context(), s.voter, http.MethodPut, "/v1/kv/canaries/count?incr=1", nil)
		s.must(err)
		time.Sleep(700 * time.Millisecond)
		s.must(errors.Join(s.Block(t.Context(), pairs([]*member{s.voter}, s.learner)), s.kill(s.learner)))
		s.corrupt(datadir.StateFile, "1234567890")
		s.restart()
		if r, err := s.ReadCanary(t.Context(), "e1", "old"); err != nil || r.Value != "value of old" {
			t.Errorf("the intact key is %+v, %v", r, err)
		}
		if _, err := s.ReadCanary(t.Context(), "e1", "count"); !errors.Is(err, fault.ErrCorrupt) {
			t.Errorf("reading the corrupt key: %v", err)
		}
		if status, err := s.status(t.Context(), s.learner); err != nil || status.Status != "failed" {
			t.Errorf("the status is %+v, %v", status, err)
		}
		s.wantRecovery()
	})
}

func TestLearner_DoesNotReplaceItsDirectoryAfterRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.corrupt("stable.db", `"term"`)
		s.restart()
		_, err := s.do(t.Context(), s.voter, http.MethodDelete, "/v1/operator/raft/peer?address="+s.learner.cfg.AdvertiseRaft, nil)
		s.must(err)
		s.learner.run.exitExpected.Store(true)
		s.must(s.Block(t.Context(), nil))
		time.Sleep(30 * time.Second)
		if running, err := s.learner.running(), s.stop(s.learner); running || !errors.Is(err, command.ErrRemoved) {
			t.Errorf("the learner still runs: %v; it ended with %v", running, err)
		}
		s.must(s.Block(t.Context(), pairs([]*member{s.voter}, s.learner)))
		s.startRun(s.learner, true)
		time.Sleep(10 * time.Second)
		if running, err := s.learner.running(), s.stop(s.learner); running || !errors.Is(err, command.ErrRemoved) {
			t.Errorf("after a restart without a link, the learner runs: %v; it ended with %v", running, err)
		}
	})
}

// pause stores a pause in the stopped learner's data directory.
func (s *shop) pause() {
	s.restart()
	_, err := s.do(s.t.Context(), s.learner, http.MethodPut, "/v1/replica/pause", nil)
	s.must(err)
	s.must(s.kill(s.learner))
}

func TestLearner_EndsItsPauseIfItHasLostItsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.pause()
		s.must(os.Truncate(s.path(datadir.StateFile), 0))
		s.restart()
		s.wantRecovery()
	})
}

func TestLearner_NamesTheDiskIfItCannotResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.pause()
		defer s.mountReadOnly()()
		s.restart()
		if _, err := s.do(t.Context(), s.learner, http.MethodPut, "/v1/replica/resume", nil); err == nil || !strings.Contains(err.Error(), "its disk") {
			t.Errorf("got %v, want an error about the disk", err)
		}
	})
}
