//go:build linux

package sim

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// fencingToken acquires a lock at the first voter as soon as it can, and releases it. It ends a pause of locks
// as an operator does, once the holders have had time to stop.
func (s *side) fencingToken() (token uint64) {
	s.t.Helper()
	kv, id := s.only(s.members[0].Name, ""), ""
	s.await(func() string {
		if id == "" {
			id, _, _ = kv.CreateSession(s.ctx, client.Session{})
		}
		ok, meta, err := kv.Put(s.ctx, "lock", nil, client.Acquire(id))
		if command.ReasonOf(err) == command.ReasonLocksPaused {
			time.Sleep(command.MinLockPause)
			s.setPause(0)
		}
		token = meta.Index
		return unless(ok && err == nil, "the lock was not granted: %v", err)
	})
	_, _, err := kv.Put(s.ctx, "lock", nil, client.Release(id))
	s.must(err)
	return token
}

// setPause replaces the pause of all locks. A length of 0 also ends the pauses of single keys.
func (s *side) setPause(length time.Duration) {
	s.t.Helper()
	_, err := s.only(s.members[0].Name, "").SetLockPause(s.ctx, length)
	s.must(err)
	time.Sleep(length + time.Second)
}

// restartVoters kills all voters, calls withDisk for each, and starts them after an outage.
func (s *side) restartVoters(withDisk func(ctx context.Context, name string) error) {
	voters := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return !m.Voter })
	s.must(s.kill(voters...))
	for _, m := range voters {
		s.must(withDisk(s.ctx, m.Name))
	}
	time.Sleep(time.Minute)
	for _, m := range voters {
		s.must(s.Start(s.ctx, m.Name))
	}
}

// lastToken makes some writes, takes a lock, and lets all replicas and journals catch up.
func (s *side) lastToken() uint64 {
	s.must(s.awaitInSync(recoverTime))
	s.write("first-lost=1")
	s.fill("lost/", 20)
	token := s.fencingToken()
	time.Sleep(20 * time.Second)
	return token
}

// startJournalWriter writes a journal to dir. stop ends the writer and waits for it.
func (s *side) startJournalWriter(dir string) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		journal.NewWriter(journal.Config{Name: "j", Source: s.as(""), Store: journal.Dir(dir)}).Run(ctx)
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (s *side) awaitJournal() {
	s.await(func() string {
		all, err := s.kv.Journals(s.ctx)
		return unless(len(all) == 1 && all[0].Lag == 0, "the journal has not caught up: %+v, %v", all, err)
	})
}

func TestFencingTokens_RiseAfterARevertThatAWitnessReveals(t *testing.T) {
	t.Parallel()
	for witness, p := range map[string]plan{
		"learner": {voters: 3, sites: map[string]int{"east": 1}},
		"edge":    {voters: 3, edges: edgePlan{open: 1}},
		"backup":  {voters: 3},
		"journal": {voters: 1},
	} {
		t.Run(witness, func(t *testing.T) {
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				switch dir := filepath.Join(t.TempDir(), witness); witness {
				case "backup":
					a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir}))
				case "journal":
					stop := a.startJournalWriter(dir)
					defer stop()
				}
				isNode := len(a.members) > p.voters
				if !isNode {
					a.awaitJournal()
				}
				a.restartVoters(a.Backup)
				for round := range 2 { // the second rollback loses the first jump
					lost := a.lastToken()
					if round == 0 && lost > 1000 {
						t.Fatalf("revisions have jumped to %d after a plain restart", lost)
					}
					a.restartVoters(a.RevertDisk)
					started := time.Now()
					if token := a.fencingToken(); token <= lost || time.Since(started) < command.MinLockPause {
						t.Fatalf("token %d follows token %d after %v", token, lost, time.Since(started))
					}
					a.must(a.awaitInSync(recoverTime))
					if isNode {
						a.wantSetAside(a.members[p.voters], round+1)
					} else {
						a.awaitJournal()
					}
				}
			})
		})
	}
}

// wantAcquire tries to lock key for a new session at the first voter, and returns the session.
func (s *side) wantAcquire(key, ttl string, want bool) string {
	s.t.Helper()
	kv := s.only(s.members[0].Name, "")
	id, _, err := kv.CreateSession(s.ctx, client.Session{TTL: ttl})
	s.must(err)
	if ok, _, err := kv.Put(s.ctx, key, nil, client.Acquire(id)); ok != want || (err != nil && !errors.Is(err, client.ErrBusy)) {
		s.t.Errorf("the acquire of %s returned %v, %v", key, ok, err)
	}
	return id
}

// lockInQueue takes a lock through /v1/lock.
func (s *side) lockInQueue(key, id string) {
	req, err := http.NewRequestWithContext(s.ctx, http.MethodPut, "http://"+at(s.members[0].Name, httpPort)+"/v1/lock/"+key+"?session="+id, nil)
	s.must(err)
	res, err := s.operator.Do(req)
	s.must(err)
	s.must(res.Body.Close())
}

// wantUsable tries, at each node, the requests that depend on a session's lock.
func (s *side) wantUsable(key, id string, want bool) {
	s.t.Helper()
	op := func(v command.Verb) client.TxnOp { return client.TxnOp{Verb: v, Key: key, Session: id} }
	set := client.TxnOp{Verb: command.VerbSet, Key: "data"}
	txns := [][]client.TxnOp{{op(command.VerbCheckSession)}, {op(command.VerbCheckSession), set}}
	if !want {
		txns = append(txns, []client.TxnOp{op(command.VerbLock)}, []client.TxnOp{op(command.VerbUnlock), set})
	}
	for _, m := range s.members {
		for _, ops := range txns {
			ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
			res, _, err := s.only(m.Name, "").Txn(ctx, ops)
			cancel()
			if (err == nil && len(res.Errors) == 0) != want {
				s.t.Errorf("%v at %s returned %+v, %v", ops, m.Name, res, err)
			}
		}
	}
}

func TestLockPause_CoversTheHoldersThatAWitnessKnows(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	learner, edge := plan{voters: 1, sites: map[string]int{"east": 1}}, plan{voters: 1, edges: edgePlan{open: 1}}
	for witness, p := range map[string]plan{
		"learner": learner, "late learner": learner, "edge": edge, "late edge": edge,
		"backup": {voters: 1}, "encrypted backup": {voters: 1}, "journal": {voters: 1},
	} {
		t.Run(witness, func(t *testing.T) {
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				switch dir := filepath.Join(t.TempDir(), "files"); witness {
				case "backup":
					a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir}))
				case "encrypted backup":
					a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: dir, Recipients: []string{"age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"}}))
				case "journal":
					stop := a.startJournalWriter(dir)
					defer stop()
				}
				kv, late := a.only(a.members[0].Name, ""), strings.HasPrefix(witness, "late")
				release := func(key, id string) {
					_, _, err := kv.Put(a.ctx, key, nil, client.Release(id))
					a.must(err)
				}
				a.lastToken()
				kept, displaced := a.wantAcquire("kept", "", true), a.wantAcquire("disputed", "", true)
				a.restartVoters(a.Backup)
				a.lastToken()
				release("disputed", displaced)
				a.wantAcquire("disputed", "15s", true)
				a.wantAcquire("long", "3m", true)
				endless := a.wantAcquire("endless", "", true)
				time.Sleep(5 * time.Second)
				if late {
					a.must(a.kill(a.members[1]))
				}
				a.restartVoters(a.RevertDisk)
				if late {
					a.fencingToken()
					_, _, err := kv.AdvanceRevision(a.ctx, 0)
					a.must(err)
					time.Sleep(40 * time.Second)
					a.setPause(0)
					a.must(a.Start(a.ctx, a.members[1].Name))
				}
				time.Sleep(90 * time.Second)
				if len(a.members) == 1 {
					for _, want := range []int{1, 0} {
						if b, err := kv.Backup(a.ctx); err != nil || len(b.Unrecovered) != want || len(b.Losses) > 0 {
							t.Errorf("want %d unrecovered timelines and no losses, got %+v, %v", want, b, err)
						}
						_, err := kv.AcknowledgeLosses(a.ctx, "")
						a.must(err)
					}
				}
				if witness == "encrypted backup" {
					a.wantAcquire("long", "", false)
					a.setPause(time.Second)
					a.wantAcquire("unrelated", "", true)
					if s, _, err := kv.ReplicaStatus(a.ctx); err != nil || !s.LocksUnknown {
						t.Errorf("the status does not report unknown locks: %+v, %v", s, err)
					}
					return
				}
				a.wantAcquire("long", "", false)
				a.wantAcquire("unrelated", "", late)
				time.Sleep(3 * time.Minute)
				a.setPause(time.Second)
				a.wantAcquire("long", "", !strings.HasSuffix(witness, "edge")) // an edge does not know the TTL
				a.wantAcquire("endless", "", false)
				release("endless", endless)
				a.wantAcquire("endless", "", true)
				a.wantUsable("kept", kept, true)
				a.wantUsable("disputed", displaced, false)
			})
		})
	}
}

func TestLockPause_CoversLostLocksThatOutlastTheirKeyOrSession(t *testing.T) {
	t.Parallel()
	for witness, p := range witnessPlans() {
		t.Run(witness, func(t *testing.T) {
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				if witness == "backup" {
					a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: filepath.Join(t.TempDir(), "files")}))
				}
				kv := a.only(a.members[0].Name, "")
				a.lastToken()
				endless := a.wantAcquire("kept", "", true)
				a.restartVoters(a.Backup)
				a.lastToken()
				a.lockInQueue("deleted/endless", endless)
				a.lockInQueue("deleted/timed", a.wantAcquire("deleted/timed", "2m", true))
				ended := a.wantAcquire("deleted/ended", "", true)
				_, _, err := kv.Txn(a.ctx, []client.TxnOp{{Verb: command.VerbDeleteTree, Key: "deleted/"}})
				a.must(err)
				_, err = kv.DestroySession(a.ctx, ended)
				a.must(err)
				_, err = kv.RevokeSession(a.ctx, a.wantAcquire("revoked", "4m", true))
				a.must(err)
				time.Sleep(5 * time.Second)
				a.restartVoters(a.RevertDisk)
				time.Sleep(90 * time.Second)
				a.wantAcquire("deleted/timed", "", false)
				time.Sleep(2 * time.Minute)
				a.wantAcquire("revoked", "", false)
				time.Sleep(2 * time.Minute)
				a.setPause(time.Second)
				for key, free := range map[string]bool{"deleted/timed": true, "revoked": true, "deleted/ended": true, "deleted/endless": false} {
					a.wantAcquire(key, "", free)
				}
			})
		})
	}
}

func TestLockPause_NeverConfirmsASessionThatCannotBeRenewed(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}, edges: edgePlan{open: 1}}, plan{}, func(t *testing.T, a, _ *side) {
		a.lastToken()
		kv, id := a.only(a.members[0].Name, ""), a.wantAcquire("k", "1h", true)
		_, _, err := kv.AdvanceRevision(a.ctx, 0)
		a.must(err)
		a.must(a.awaitInSync(recoverTime))
		a.wantUsable("k", id, false)
		_, err = kv.SetLockPause(a.ctx, 0)
		a.must(err)
		a.wantUsable("k", id, false)
		if ok, _, err := kv.Put(a.ctx, "k", nil, client.Release(id)); !ok {
			t.Errorf("a plain release failed: %v", err)
		}
	})
}

func TestLock_IsConfirmedToARetryOnlyWhileItIsHeld(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3, sites: map[string]int{"east": 1}}, plan{}, func(t *testing.T, a, _ *side) {
		a.lastToken()
		kv, id := a.only(a.members[0].Name, ""), a.wantAcquire("k", "1h", true)
		retry := func(want bool) {
			t.Helper()
			for _, m := range a.members {
				at := a.only(m.Name, "")
				if ok, _, err := at.Put(a.ctx, "k", nil, client.Acquire(id), client.IdempotencyKey("put")); ok != want || (err != nil && !errors.Is(err, client.ErrBusy)) {
					t.Errorf("the acquire at %s returned %v, %v", m.Name, ok, err)
				}
				_, _, err := at.Txn(a.ctx, []client.TxnOp{{Verb: command.VerbLock, Key: "k", Session: id}, {Verb: command.VerbSet, Key: "other"}}, client.IdempotencyKey("txn"))
				if want {
					a.must(err)
				} else {
					wantError(t, err, command.ErrLockUnconfirmed, "committed")
				}
				_, _, err = at.Put(a.ctx, "another", nil, client.Acquire(id), client.IdempotencyKey("put"))
				wantError(t, err, command.ErrKeyReused, "")
			}
		}
		retry(true)
		for _, pause := range []time.Duration{time.Hour, 0} {
			_, err := kv.SetLockPause(a.ctx, pause)
			a.must(err)
			retry(pause == 0)
		}
		_, _, err := kv.Put(a.ctx, "k", nil, client.Release(id))
		a.must(err)
		retry(false)
	})
}

// wantSetAside checks that a node has saved the writes of lastToken at least the given number of times.
func (s *side) wantSetAside(m *member, times int) {
	s.t.Helper()
	files, _ := filepath.Glob(filepath.Join(m.cfg.DataDir, "set-aside-*.jsonl"))
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), "first-lost") {
			times--
		}
	}
	if times > 0 {
		s.t.Errorf("%s has not saved the lost writes in %v", m.Name, files)
	}
}

func TestFencingTokens_RiseAfterARestoreIntoAnotherCluster(t *testing.T) {
	t.Parallel()
	withPair(t, plan{}, plan{}, func(t *testing.T, a, b *side) {
		snapshot, err := a.Save(a.ctx)
		a.must(err)
		lost := a.lastToken()
		b.must(b.Restore(b.ctx, snapshot))
		if token := b.fencingToken(); token <= lost {
			t.Errorf("token %d follows token %d", token, lost)
		}
	})
}

func TestLock_WaitsForAbsentWitnessesOnlyAfterAllVotersHaveStarted(t *testing.T) {
	t.Parallel()
	withPair(t, withAllRoles, plan{voters: 3}, func(t *testing.T, a, b *side) {
		wantWait := func(s *side, least, most time.Duration) {
			t.Helper()
			s.await(func() string {
				_, _, err := s.only(s.members[0].Name, "").Put(s.ctx, "k", nil)
				return unless(err == nil, "writes fail: %v", err)
			})
			began := time.Now()
			s.fencingToken()
			if took := time.Since(began); took < least || took > most {
				t.Errorf("the lock took %v of simulated time, want %v to %v", took, least, most)
			}
		}
		b.restartVoters(b.Backup)
		wantWait(b, 0, 100*time.Millisecond)
		a.restartVoters(a.Backup)
		wantWait(a, 0, 6*time.Second)
		a.must(a.kill(a.members[3:]...))
		a.restartVoters(a.Backup)
		wantWait(a, 6*time.Second, 11*time.Second)
		time.Sleep(5 * time.Second)
		a.must(a.Kill(a.ctx, "a-n1"))
		a.must(a.Start(a.ctx, "a-n1"))
		a.await(func() string {
			err := a.Transfer(a.ctx, "a-n1")
			leader, _ := a.Leader(a.ctx)
			return unless(leader == "a-n1", "a-n1 does not lead: %v", err)
		})
		wantWait(a, 0, 100*time.Millisecond)
	})
}

func TestFencingTokens_RiseOnceACutOffWitnessReturns(t *testing.T) {
	t.Parallel()
	for _, newWrites := range []int{0, 60} { // the cluster is behind the witnesses, or has overtaken them
		withPair(t, plan{voters: 3, sites: map[string]int{"east": 1}, edges: edgePlan{open: 2}}, plan{}, func(t *testing.T, a, _ *side) {
			a.restartVoters(a.Backup)
			a.lastToken()
			a.must(a.kill(a.members[3:]...))
			a.restartVoters(a.RevertDisk)
			a.fencingToken()
			a.fill("new/", newWrites)
			a.startAll()
			time.Sleep(time.Minute)
			a.must(a.awaitInSync(recoverTime))
			if token := a.fencingToken(); token>>30 != 1 {
				t.Errorf("after %d writes, token %d is not the result of one jump", newWrites, token)
			}
			for _, m := range a.members[3:] {
				a.wantSetAside(m, 1)
			}
		})
	}
}

func TestDiskRevert_LimitsTheJumpsOfAFaultyWitness(t *testing.T) {
	t.Parallel()
	withPair(t, plan{}, plan{}, func(t *testing.T, a, _ *side) {
		var at command.PointInTime
		a.must(a.kv.JournalBase(a.ctx, command.BaseRequest{}, func(b command.Base) io.Writer { at = b.Moment; return io.Discard }))
		at.Revision = 1 << 62
		for range 10 {
			_, err := a.kv.JournalChanges(a.ctx, at)
			wantError(t, err, command.ErrCompacted, "")
		}
		if token := a.fencingToken(); token>>38 != 3 {
			t.Errorf("token %d is not the result of three limited jumps", token)
		}
	})
}

func TestAdvanceRevision_KeepsHistoryStreamsAndTheBackup(t *testing.T) {
	t.Parallel()
	withPair(t, withAllRoles, plan{}, func(t *testing.T, a, _ *side) {
		a.must(a.kv.SetBackup(a.ctx, &command.BackupSettings{To: filepath.Join(t.TempDir(), "backup")}))
		a.awaitJournal()
		_, before, err := a.kv.Put(a.ctx, "k", []byte("old"))
		a.must(err)
		a.must(a.awaitInSync(recoverTime))
		ctx, cancel := context.WithTimeout(a.ctx, time.Minute)
		defer cancel()
		next := func(m *member, index uint64) string { // the first event of a stream
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at(m.Name, httpPort)+"/v1/changes/k?stream", nil)
			req.Header.Set("Last-Event-ID", fmt.Sprint(index))
			resp, err := a.operator.Do(req)
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
				if line := lines.Text(); strings.Contains(line, "compacted") || strings.Contains(line, `"Value"`) {
					return line
				}
			}
			return resp.Status
		}
		var streams sync.WaitGroup
		for _, m := range a.members {
			streams.Go(func() {
				if event := next(m, before.Index); !strings.Contains(event, "bmV3") {
					t.Errorf("an open stream at %s: %s", m.Name, event)
				}
			})
		}
		time.Sleep(time.Second)
		if _, _, err := a.kv.AdvanceRevision(a.ctx, command.MaxAdvance+1); err == nil {
			t.Error("a revision above the limit was accepted")
		}
		revision, _, err := a.kv.AdvanceRevision(a.ctx, 1<<40)
		if err != nil || revision < 1<<40+1<<29 {
			t.Errorf("advanced to %d: %v", revision, err)
		}
		a.write("k=new")
		streams.Wait()
		for _, m := range a.members {
			if _, err := a.do(a.ctx, m, http.MethodGet, fmt.Sprint("/v1/changes/?from=", revision), nil); err != nil {
				t.Errorf("changes from the first revision after the jump: %v", err)
			}
			if event := next(m, before.Index+1000); !strings.Contains(event, "compacted") {
				t.Errorf("a stream from a skipped revision at %s: %s", m.Name, event)
			}
		}
		a.awaitJournal()
		a.restart(func(*member) {})
		a.awaitJournal()
		if b, err := a.kv.Backup(a.ctx); err != nil || len(b.Losses) > 0 {
			t.Errorf("the backup has losses: %+v, %v", b.Losses, err)
		}
		_, _, err = a.kv.Undo(a.ctx, "k", client.UndoOptions{Revision: before.Index, Force: true})
		if got := a.keys("k")["k"]; err != nil || got != "old" {
			t.Errorf("after an undo across the jump, the value is %q: %v", got, err)
		}
	})
}

func TestJournal_CopiesTheChangesBetweenJumpsThatItMissed(t *testing.T) {
	t.Parallel()
	withPair(t, plan{}, plan{}, func(t *testing.T, a, _ *side) {
		dir := journal.Dir(filepath.Join(t.TempDir(), "j"))
		follow := func() command.Coverage {
			ctx, cancel := context.WithTimeout(a.ctx, 20*time.Second)
			defer cancel()
			w := journal.NewWriter(journal.Config{Name: "j", Source: a.as(""), Store: dir})
			w.Run(ctx)
			ack, _ := w.Status()
			return ack.Coverage
		}
		follow()
		for i := range 3 {
			_, _, err := a.kv.AdvanceRevision(a.ctx, 0)
			a.must(err)
			a.write(fmt.Sprint("k=", i))
		}
		got := follow()
		if len(got) != 4 {
			t.Fatalf("the journal has %s", got.Describe())
		}
		for i, next := range got[1:] {
			if next.Follows != got[i].Last.Revision {
				t.Errorf("the journal has a gap: %s", got.Describe())
			}
		}
	})
}

func TestLockPause_ShowsInTheLeadersStatus(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1}, plan{}, func(t *testing.T, a, _ *side) {
		_, _, err := a.kv.AdvanceRevision(a.ctx, 0)
		a.must(err)
		for _, want := range []bool{true, false} {
			a.await(func() string {
				s, _, err := a.kv.ReplicaStatus(a.ctx)
				return unless(err == nil && (s.LocksPaused > 0) == want, "locks are paused for %d ms: %v", s.LocksPaused, err)
			})
			a.fencingToken()
		}
	})
}

func TestCheckSession_FailsAtAPausedReplica(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}, edges: edgePlan{open: 1}}, plan{}, func(t *testing.T, a, _ *side) {
		a.fencingToken()
		id := a.wantAcquire("k", "", true)
		a.must(a.awaitInSync(recoverTime))
		for _, m := range a.members[1:] {
			_, _, err := a.only(m.Name, "").PauseReplica(a.ctx)
			a.must(err)
			a.wantSessionChecks(m, id, map[string]int{"": http.StatusServiceUnavailable, "?stale": http.StatusServiceUnavailable, "?max_stale=1h": http.StatusOK})
		}
	})
}

func TestCheckSession_FailsAtACutOffReplica(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 1, sites: map[string]int{"east": 1}, edges: edgePlan{open: 1}}, plan{}, func(t *testing.T, a, _ *side) {
		a.fencingToken()
		id := a.wantAcquire("k", "", true)
		a.must(a.awaitInSync(recoverTime))
		a.net.Block(apart(a.members[:1], a.members[1:]))
		for _, m := range a.members[1:] {
			a.wantSessionChecks(m, id, map[string]int{"": http.StatusOK})
		}
		time.Sleep(11 * time.Second)
		for _, m := range a.members[1:] {
			a.wantSessionChecks(m, id, map[string]int{"": http.StatusInternalServerError, "?stale": http.StatusOK, "?max_stale=1h": http.StatusOK})
		}
		a.net.Block(nil)
	})
}

// wantSessionChecks asks a member with each query whether the session holds the key k, and checks the status.
func (s *side) wantSessionChecks(m *member, session string, statuses map[string]int) {
	body := fmt.Sprintf(`[{"KV":{"Verb":"check-session","Key":"k","Session":%q}}]`, session)
	for query, want := range statuses {
		req, err := http.NewRequestWithContext(s.ctx, http.MethodPut, "http://"+at(m.Name, httpPort)+"/v1/txn"+query, strings.NewReader(body))
		s.must(err)
		res, err := s.operator.Do(req)
		s.must(err)
		s.must(res.Body.Close())
		if res.StatusCode != want {
			s.t.Errorf("a check with %q at %s got status %d, want %d", query, m.Name, res.StatusCode, want)
		}
	}
}
