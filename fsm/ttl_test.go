package fsm

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

func putFor(key, value string, ttl time.Duration) *command.Put {
	return &command.Put{Key: key, Value: []byte(value), TTL: ttl}
}

func renewOf(key string, ttl time.Duration) command.TxnOp {
	return command.TxnOp{Verb: command.VerbRenew, Key: key, TTL: ttl}
}

func (m *machine) deadlines() (all []command.Deadline) {
	m.t.Helper()
	if err := m.s.Deadlines(func(d command.Deadline) bool { all = append(all, d); return true }); err != nil {
		m.t.Fatal(err)
	}
	return all
}

// wantDeadline checks that only the key "k" has a deadline, or that no key has one if at is 0.
func (m *machine) wantDeadline(at time.Duration) {
	m.t.Helper()
	var want []command.Deadline
	if at > 0 {
		want = []command.Deadline{{At: command.Stamp(at), Key: "k"}}
	}
	if got, records := m.deadlines(), m.system("\x00e/"); !slices.Equal(got, want) || records != len(want) {
		m.t.Errorf("got the deadlines %v and %d records, want %v", got, records, want)
	}
}

func TestExpire_DeletesAKeyOnlyAtItsCurrentDeadline(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Minute))
	first := m.deadlines()
	m.now = time.Minute - 1
	m.must(&command.Expire{Deadlines: first})
	if m.record("k").Key == "" {
		t.Fatal("the key has expired early")
	}
	m.must(txnOf(renewOf("k", 0)))
	m.now++
	m.must(&command.Expire{Deadlines: first})
	if m.record("k").Key == "" {
		t.Fatal("the key has expired although it was renewed")
	}
	m.now = 2 * time.Minute
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(0)
	var last command.Change
	err := m.view().KeyHistory("k", func(c command.Change) bool { last = c; return false })
	if author := command.DecodeAuthor(last.Author); err != nil || !last.Deleted || author == nil || !author.Expired {
		t.Errorf("the last change is %+v by %+v, error %v", last, author, err)
	}
}

func TestTTL_DeadlineFollowsEveryKindOfWrite(t *testing.T) {
	const ttl, later = time.Minute, 10 * time.Second
	set := func(ttl time.Duration) command.TxnOp {
		return command.TxnOp{Verb: command.VerbSet, Key: "k", Value: []byte("1"), TTL: ttl}
	}
	incr := command.TxnOp{Verb: command.VerbIncr, Key: "k", Incr: command.NewIncrement(1, nil, nil), TTL: time.Hour}
	remove := command.TxnOp{Verb: command.VerbDelete, Key: "k"}
	for name, c := range map[string]struct {
		write    command.Command
		deadline time.Duration
		changes  bool
	}{
		"equal put":            {putFor("k", "1", ttl), later + ttl, false},
		"other value":          {putFor("k", "2", ttl), later + ttl, true},
		"other TTL":            {putFor("k", "1", time.Second), later + time.Second, true},
		"put without a TTL":    {putOf("k", "1", 0), 0, true},
		"failed check-and-set": {&command.Put{Key: "k", Mode: command.PutCAS, TTL: time.Hour}, ttl, false},
		"import":               {&command.PutMany{KVs: []command.KV{{Key: "k", Value: []byte("1")}}}, 0, true},
		"delete":               {&command.Delete{Key: "k"}, 0, true},
		"recursive delete":     {&command.DeleteTree{}, 0, true},
		"renewal":              {txnOf(renewOf("k", 0)), later + ttl, false},
		"renewal with a TTL":   {txnOf(renewOf("k", time.Hour)), later + time.Hour, true},
		"failed transaction":   {txnOf(renewOf("k", 0), renewOf("missing", 0)), ttl, false},
		"renew and delete":     {txnOf(renewOf("k", 0), remove), 0, true},
		"renew and set":        {txnOf(renewOf("k", 0), set(0)), 0, true},
		"delete and set":       {txnOf(remove, set(ttl)), later + ttl, true},
		"increment":            {txnOf(incr), ttl, true},
		"delete and increment": {txnOf(remove, incr), later + time.Hour, true},
		"queued lock":          {&command.Lock{Key: "k", Session: "s"}, ttl, true},
		"acquire":              {acquireOf("k", "s", "1"), 0, true},
	} {
		for _, flushed := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				m := newMachine(t)
				m.must(session("s", 0, command.BehaviorRelease))
				created := m.must(putFor("k", "1", ttl)).Revision
				if flushed {
					if err := m.s.Flush(context.Background()); err != nil {
						t.Fatal(err)
					}
				}
				m.now = later
				m.do(c.write)
				m.wantDeadline(c.deadline)
				rec := m.record("k")
				if (rec.ModifyRevision != created) != c.changes || (rec.TTL != 0) != (c.deadline != 0) || rec.Expires.IsZero() != (c.deadline == 0) {
					t.Errorf("got %+v; it was created at revision %d", rec, created)
				}
			})
		}
	}
}

func TestRenew_WakesNoWatcherAndMovesTheExpiry(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Minute))
	changed, stop := m.s.Watch(command.Target{Kind: command.TargetPrefix})
	defer stop()
	before := m.view().KVRevision()
	renewed := m.must(txnOf(renewOf("k", 0))).Txn.Records[0]
	select {
	case <-changed:
		t.Error("a watcher was woken")
	default:
	}
	want := time.Unix(int64(m.index), 0).Add(time.Minute) // see entry
	if rec := m.record("k"); !rec.Expires.Equal(want) || !renewed.Expires.Equal(want) || m.view().KVRevision() != before {
		t.Errorf("the renewal returned %+v, and the key is %+v; want it to expire at %v", renewed, rec, want)
	}
}

func TestExpires_MovesWhileClusterTimeStandsStill(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Minute))
	want := m.record("k").Expires.Add(time.Hour)
	m.index += 3599 // the wall clock follows the index; see entry
	m.must(&command.Term{})
	if !m.record("k").Expires.Equal(want) {
		t.Errorf("the key expires at %v, want %v", m.record("k").Expires, want)
	}
}

func TestExpire_ReleasesTheLockOfTheKey(t *testing.T) {
	m := newMachine(t)
	m.must(session("s", 0, command.BehaviorRelease))
	m.must(&command.Put{Key: "k", Mode: command.PutAcquire, Session: "s", TTL: time.Second})
	m.now = time.Second
	m.must(&command.Expire{Deadlines: m.deadlines()})
	checkLockIndex(t, m.view())
	if m.record("k").Key != "" {
		t.Error("the key still exists")
	}
}

func TestExpire_LeavesAMirroredKeyToItsSource(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Second))
	m.must(mirrorOf("m", "k"))
	m.now = time.Second
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(0)
	if string(m.record("k").Value) != "v" {
		t.Errorf("got %+v", m.record("k"))
	}
}

func TestRestore_StartsTTLsAgain(t *testing.T) {
	old := newMachine(t)
	old.must(putFor("k", "v", time.Minute))
	old.must(putOf("lasting", "v", 0))
	pieces, restore := staging("id", archiveOf(t, old.s))

	m := newMachine(t)
	m.now = time.Hour
	for _, c := range append(pieces, restore) {
		m.must(c)
	}
	if protocol := m.s.ProtocolUsed(); protocol != command.ProtocolExpiry {
		t.Errorf("the state needs protocol version %d", protocol)
	}
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(time.Hour + time.Minute)
	if m.record("k").TTL != time.Minute {
		t.Errorf("got %+v", m.record("k"))
	}
}

func TestExpire_WaitsForAWholeTTLAfterARecovery(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Minute))
	m.now = 45 * time.Second
	m.must(&command.AdvanceRevision{})
	m.now = time.Minute
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(105 * time.Second)
	m.now = 105 * time.Second
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(0)
}

func TestExpire_LetsRemoteSitesReconnectAfterARecovery(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", 5*time.Second))
	m.now = time.Second
	m.must(&command.AdvanceRevision{})
	m.now = 10 * time.Second
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(31 * time.Second)
}

func TestTouched_RemembersARenewalAfterItsKeyHasExpired(t *testing.T) {
	m := newMachine(t)
	m.must(putFor("k", "v", time.Minute))
	m.now = time.Second
	m.must(&command.AdvanceRevision{})
	renewed := m.do(putFor("k", "v", time.Minute)).Revision
	m.now = time.Hour
	m.must(&command.Expire{Deadlines: m.deadlines()})
	m.wantDeadline(0)
	v, err := m.s.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if got, err := v.(*store.View).Touched("k"); got != renewed || err != nil {
		t.Errorf("got revision %d, %v; want %d", got, err, renewed)
	}
}

func TestPut_WithATTLRewritesOnlyTheKey(t *testing.T) {
	m := newMachine(t)
	m.must(&command.SetSessionDeadlines{})
	m.must(putFor("k", "1", time.Hour))
	m.must(putFor("k", "2", time.Hour))
	queue := m.deadlines()
	for _, value := range []string{"3", "4"} {
		m.now += time.Second
		m.must(putFor("k", value, time.Hour))
		if got := m.deadlines(); !slices.Equal(got, queue) || m.system("\x00e/") != 0 {
			t.Errorf("a deadline was stored, or the queue has changed from %v to %v", queue, got)
		}
		want := time.Unix(int64(m.index), 0).Add(time.Hour) // see entry
		for range 2 {
			for range 1000 { // enough to use the read cache
				if rec, err := m.s.Get("k"); err != nil || !rec.Expires.Equal(want) {
					t.Fatalf("got %+v, %v; want it to expire at %v", rec, err, want)
				}
			}
			if err := m.s.Flush(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
	}
}
