package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store"
)

func quotaOf(prefix string, keys, bytes uint64) *command.QuotaSet {
	return &command.QuotaSet{Prefix: prefix, PerSite: siterules.HasSitePlaceholder(prefix), Limits: command.QuotaLimits{MaxKeys: keys, MaxBytes: bytes}}
}

// quotas returns the quotas, after checking their usage against a scan of the keys.
func (m *machine) quotas() []command.Quota {
	m.t.Helper()
	all, err := m.s.Quotas()
	v := m.view()
	defer v.Close()
	for _, q := range all {
		var want command.QuotaUsage
		err = errors.Join(err, v.Scan(q.Prefix, "", func(rec command.Record) bool {
			want.Keys++
			want.Bytes += uint64(len(rec.Key) + len(rec.Value))
			return true
		}))
		if q.QuotaUsage != want {
			m.t.Fatalf("got the quota %+v, but its keys use %+v", q, want)
		}
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return all
}

func TestQuotaSet_ChecksTheModifyIndex(t *testing.T) {
	m := newMachine(t)
	set := func(keys, index uint64, want bool) {
		t.Helper()
		c := quotaOf("a/", keys, 0)
		c.CAS = &index
		if res := m.do(c); res.OK != want || res.Err != nil {
			t.Fatalf("a limit of %d keys at index %d: got %+v", keys, index, res)
		}
	}
	set(1, 0, true)
	set(2, 0, false)
	first := m.quotas()[0].ModifyIndex
	set(2, first, true)
	set(0, first, false)
	set(0, m.quotas()[0].ModifyIndex, true)
	set(3, first, false)
}

func TestQuota_RejectsOnlyWritesThatGrowBeyondIt(t *testing.T) {
	set := func(key string) command.TxnOp { return command.TxnOp{Verb: command.VerbSet, Key: key} }
	long := strings.Repeat("v", 20)
	for name, c := range map[string]struct {
		write    command.Command
		rejected bool
	}{
		"new key":         {putOf("a/3", "", 0), true},
		"larger value":    {putOf("a/1", long, 0), true},
		"value that fits": {putOf("a/1", long[:13], 0), false},
		"other prefix":    {putOf("ab", long, 0), false},
		"inner quota":     {putOf("a/b/1", "", 0), true},
		"key with a TTL":  {putFor("a/3", "", time.Minute), true},
		"idempotent put":  {onceOf("id", putOf("a/3", "", 0)), true},
		"import":          {&command.PutMany{KVs: []command.KV{{Key: "b"}, {Key: "a/3"}}}, true},
		"transfer":        {transferOf("", "", "", "a/3"), true},
		"lock":            {&command.Lock{Key: "a/3", Session: "s"}, true},
		"acquire":         {&command.Put{Key: "a/3", Mode: command.PutAcquire, Session: "s"}, true},
		"counter":         {txnOf(command.TxnOp{Verb: command.VerbIncr, Key: "a/n", Incr: command.NewIncrement(1, nil, nil)}), true},
		"transaction":     {txnOf(set("b"), command.TxnOp{Verb: command.VerbDelete, Key: "a/1"}, set("a/3"), set("a/4")), true},
		"rename":          {txnOf(set("a/0"), command.TxnOp{Verb: command.VerbDelete, Key: "a/2"}), false},
		"replacing all":   {txnOf(command.TxnOp{Verb: command.VerbDeleteTree, Key: "a/"}, set("a/3"), set("a/4")), false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			for _, c := range []command.Command{session("s", 0, command.BehaviorRelease), putOf("a/1", "1", 0), quotaOf("a/", 2, 20), quotaOf("a/b/", 9, 0), putOf("a/2", "2", 0)} {
				m.must(c)
			}
			before := m.view().Lineage()
			res := m.do(c.write)
			m.quotas()
			if !c.rejected && (!res.OK || res.Err != nil) {
				t.Errorf("got %+v", res)
			}
			if c.rejected && (!errors.Is(res.Err, command.ErrQuotaExceeded) || !strings.Contains(res.Err.Error(), `"a/"`) || m.view().Lineage() != before) {
				t.Errorf("got %+v, and the lineage %v after %v", res, m.view().Lineage(), before)
			}
		})
	}
}

func TestQuota_BelowTheUsageStillAllowsShrinkingAndMirrors(t *testing.T) {
	m := newMachine(t)
	for _, c := range []command.Command{
		putOf("a/1", "long", 0), putOf("a/2", "long", 0), putOf("a/3", "long", 0), quotaOf("a/", 1, 1),
		putOf("a/1", "same", 0), putOf("a/1", "", 0), &command.Delete{Key: "a/2"},
		mirrorOf("m", "a/m/"), transferOf("m", "", "cursor", "a/m/k"),
	} {
		m.must(c)
	}
	if q := m.quotas(); q[0].Keys != 3 || m.do(quotaOf("other/", 0, 0)).OK || !m.do(quotaOf("a/", 0, 0)).OK || len(m.quotas()) != 0 {
		t.Errorf("got %+v, and then %+v", q, m.quotas())
	}
}

func TestQuota_GivesEachSiteItsOwnAllowance(t *testing.T) {
	m := newMachine(t)
	for _, c := range []command.Command{
		putOf("shops/a/1", "", 0), quotaOf("shops/{site}/", 1, 20), quotaOf("shops/large/", 2, 0),
		putOf("shops/ab/1", "", 0), putOf("shops/large/1", "", 0), putOf("shops/large/2", "", 0), putOf("shops/a", "", 0),
		session("s", 0, command.BehaviorRelease), session("t", 0, command.BehaviorRelease), &command.Lock{Key: "shops/a/1", Session: "s"},
	} {
		m.must(c)
	}
	for prefix, c := range map[string]command.Command{
		"shops/ab/":    putOf("shops/ab/2", "", 0),
		"shops/large/": putOf("shops/large/3", "", 0),
		"shops/new/":   &command.PutMany{KVs: []command.KV{{Key: "shops/new/1"}, {Key: "shops/new/2"}}},
		"shops/a/":     &command.Lock{Key: "shops/a/1", Session: "t", Wait: true, Value: make([]byte, 20)},
	} {
		if got, _ := command.ExceededQuota(m.do(c).Err); got != prefix {
			t.Errorf("%+v exceeds the quota %q, want %q", c, got, prefix)
		}
	}
	var listed []string
	for _, q := range m.quotas() {
		listed = append(listed, q.Prefix+":"+q.Site)
	}
	if got := strings.Join(listed, " "); got != "shops/a/:a shops/ab/:ab shops/large/: shops/{site}/:" {
		t.Errorf("got the quotas %s", got)
	}
	if protocol := m.s.ProtocolUsed(); protocol != command.ProtocolFleets {
		t.Errorf("the state requires protocol version %d", protocol)
	}
}

// The log of an earlier version must replay with the same results.
func TestQuota_MatchesSiteLiterallyUnlessItIsPerSite(t *testing.T) {
	m := newMachine(t)
	literal := quotaOf("shops/{site}/", 1, 0)
	literal.PerSite = false
	for _, c := range []command.Command{literal, putOf("shops/a/1", "", 0), putOf("shops/a/2", "", 0), putOf("shops/{site}/1", "", 0)} {
		m.must(c)
	}
	if res := m.do(putOf("shops/{site}/2", "", 0)); !errors.Is(res.Err, command.ErrQuotaExceeded) {
		t.Errorf("got %+v", res)
	}
}

func TestQuota_KeepsALargeValueOutOfALockQueue(t *testing.T) {
	m := newMachine(t)
	for _, c := range []command.Command{quotaOf("", 0, 10), session("s", 0, command.BehaviorRelease), session("t", 0, command.BehaviorRelease), &command.Lock{Key: "k", Session: "s"}} {
		m.must(c)
	}
	large, small := m.do(&command.Lock{Key: "k", Session: "t", Wait: true, Value: make([]byte, 10)}), m.do(&command.Lock{Key: "k", Session: "t", Wait: true, Value: make([]byte, 9)})
	if !errors.Is(large.Err, command.ErrQuotaExceeded) || !small.Queued {
		t.Errorf("got %+v and %+v", large, small)
	}
}

func TestQuota_IsCountedAgainAfterARestore(t *testing.T) {
	old, m := newMachine(t), newMachine(t)
	old.must(putOf("a/1", "restored", 0))
	old.must(quotaOf("a/", 1, 0))
	m.must(quotaOf("a/", 5, 0))
	pieces, restore := staging("id", archiveOf(t, old.s))
	for _, c := range append(pieces, restore) {
		m.must(c)
	}
	if res := m.do(putOf("a/2", "", 0)); !errors.Is(res.Err, command.ErrQuotaExceeded) || len(m.quotas()) != 1 {
		t.Errorf("got %+v with the quotas %+v", res, m.quotas())
	}
}

// A rejected command is applied and then reverted. A replica that never sees the rejected commands must
// end in the same state, and so must one that counts the usage again at each restart.
func TestQuota_RevertedCommandsLeaveNoTrace(t *testing.T) {
	seed := seed.Value()
	r := rand.New(rand.NewPCG(seed, 0))
	prefix := func() string { return []string{"", "a", "a/", "a/b/", "b/"}[r.IntN(5)] }
	op := func() command.TxnOp {
		op := command.TxnOp{Verb: command.VerbSet, Key: fmt.Sprint(prefix(), r.IntN(4)), Value: make([]byte, r.IntN(9))}
		switch r.IntN(12) {
		case 0:
			return command.TxnOp{Verb: command.VerbDeleteTree, Key: prefix()}
		case 1, 2, 3:
			return command.TxnOp{Verb: command.VerbDelete, Key: op.Key}
		case 4:
			op.TTL = time.Hour
		}
		return op
	}
	all, accepted, dir := newMachine(t), newMachine(t), t.TempDir()
	restarted, rejections := openState(t, dir), 0
	for index := uint64(1); index <= 200; index++ {
		var commands, applied []command.Command
		for range 8 {
			switch r.IntN(16) {
			case 0:
				limited := []string{prefix(), prefix(), "{site}/", "{site}/b/", "a/{site}/"}[r.IntN(5)]
				commands = append(commands, quotaOf(limited, r.Uint64N(5), r.Uint64N(3)*15))
			case 1:
				commands = append(commands, &command.Compact{Revision: all.s.Revision()})
			default:
				commands = append(commands, txnOf(op(), op(), op()))
			}
		}
		for i, res := range apply(t, all.f, entry(index, 0, commands...)) {
			if errors.Is(res.Err, command.ErrQuotaExceeded) {
				rejections++
			} else {
				applied = append(applied, commands[i])
			}
		}
		apply(t, accepted.f, entry(index, 0, append(applied, &command.Term{})...))
		apply(t, New(restarted, func(err error) { t.Error(err) }), entry(index, 0, commands...))
		if index%20 == 0 {
			if err := errors.Join(all.s.Flush(t.Context()), restarted.Flush(t.Context()), restarted.Close()); err != nil {
				t.Fatal(err)
			}
			restarted = openState(t, dir)
		}
		all.quotas()
		if a, b, c := all.s.Head(), accepted.s.Head(), restarted.Head(); a.Lineage != b.Lineage || a.Lineage != c.Lineage {
			t.Fatalf("seed %d, entry %d: the replicas are at %+v, %+v and %+v", seed, index, a, b, c)
		}
	}
	if rejections == 0 {
		t.Error("no command was rejected")
	}
}

// BenchmarkQuotas measures the time that the state machine takes for one put, in entries of 32 puts.
func BenchmarkQuotas(b *testing.B) {
	for _, quotas := range []int{0, 100, command.MaxQuotas} {
		b.Run(fmt.Sprint(quotas), func(b *testing.B) {
			s, err := store.OpenState(store.StateConfig{Dir: b.TempDir(), MaxData: 1 << 32})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			m := &machine{t: b, f: New(s, func(err error) { b.Error(err) }), s: s}
			for i := range quotas {
				m.must(quotaOf(fmt.Sprintf("team-%d/", i), 1<<30, 0))
			}
			value, puts := make([]byte, 300), make([]command.Command, 0, 32)
			for i := 0; b.Loop(); i++ {
				puts = append(puts, &command.Put{Key: fmt.Sprintf("team-%d/%d", i%100, i%10000), Value: value[:256+i%17]})
				if len(puts) == cap(puts) {
					m.index++
					m.f.Apply(entry(m.index, 0, puts...))
					puts = puts[:0]
				}
			}
		})
	}
}
