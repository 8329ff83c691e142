package ledger

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
)

// fakeState has one charge in each revision.
type fakeState struct {
	charges []accounting.Charge
	oldest  uint64
}

func (s *fakeState) Revision() uint64                               { return uint64(len(s.charges)) }
func (s *fakeState) OldestRevision() uint64                         { return s.oldest }
func (s *fakeState) HistoryStart(command.Retention) (uint64, error) { return s.oldest, nil }

func (s *fakeState) StoredCharges(fn func(accounting.Charge)) (uint64, error) {
	for _, c := range s.charges {
		if c.Resource != accounting.ResourceHistory {
			fn(c)
		}
	}
	return s.Revision(), nil
}

func (s *fakeState) Charges(after, stored uint64, fn func(accounting.Charge)) (uint64, error) {
	if s.oldest > max(after, stored) {
		return after, command.ErrCompacted
	}
	for i, c := range s.charges {
		c.Revision = uint64(i + 1)
		if c.Revision > max(after, s.oldest) && (c.Resource == accounting.ResourceHistory || c.Revision > stored) {
			fn(c)
		}
	}
	return s.Revision(), nil
}

type testLedger struct {
	*Ledger
	fakeState
	now    command.Stamp
	quotas Quotas
}

func newTestLedger() *testLedger {
	l := &testLedger{}
	l.quotas.limited = []command.Quota{{Prefix: "a/", MaxBytesPerHour: 100}}
	l.Ledger = New(Config{
		State: &l.fakeState, Capacity: Amounts{1000, 1000, 1000, 1 << 20}, History: command.Retention{Age: time.Hour, Bytes: 1 << 30},
		Now: func() command.Stamp { return l.now }, Quotas: func() *Quotas { return &l.quotas },
	})
	return l
}

func (l *testLedger) want(t *testing.T, c *Claim, admitted bool) {
	t.Helper()
	if err := l.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, refusal := l.Reserve(c, &l.quotas); (refusal == nil) != admitted {
		t.Errorf("the refusal is %v", refusal)
	}
}

func TestLedger_CountsAWriteOnceFromItsAdmission(t *testing.T) {
	l := newTestLedger()
	claim := func(n int64) *Claim { return &Claim{Owner: 1, Amounts: Amounts{n}} }
	l.charges = make([]accounting.Charge, 1)
	first := claim(500)
	l.want(t, first, true)
	l.want(t, claim(500), false)
	l.charges = append(l.charges, accounting.Charge{Author: (&command.Author{Accessor: command.UUID{15: 1}}).Encode(), Bytes: 500})
	l.oldest = l.Revision() // the ledger must count again
	l.Settle(first)
	l.want(t, claim(500), false)
	l.want(t, claim(300), true)
	l.want(t, &Claim{Owner: 2, Administrator: true, Amounts: Amounts{500}}, true)
}

func TestLedger_IsStaleUntilARefreshHasFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLedger()
		var during time.Duration
		l.cfg.Now = func() command.Stamp { during = l.Age(); return 0 }
		l.want(t, &Claim{}, true)
		if during < time.Hour || l.Age() != 0 {
			t.Errorf("the age is %v during the first refresh, and %v after it", during, l.Age())
		}
	})
}

func TestLedger_FreesAnHourlyQuotaByTimeAndNotByCompaction(t *testing.T) {
	l := newTestLedger()
	l.charges = []accounting.Charge{{Resource: accounting.ResourceHistory, Key: "a/k", Written: 60}}
	var c Claim
	l.quotas.Add(&c.Hourly, "a/k", 60)
	l.want(t, &c, false)
	l.oldest, l.now = 1, command.Stamp(59*time.Minute)
	l.want(t, &c, false)
	l.now = command.Stamp(time.Hour)
	l.want(t, &c, true)
}

// BenchmarkAccounting measures the ledger's work for one write, apart from reading its change.
func BenchmarkAccounting(b *testing.B) {
	l := newTestLedger()
	change := accounting.Charge{Resource: accounting.ResourceHistory, Author: (&command.Author{Accessor: command.UUID{15: 1}}).Encode(), Key: "k", Bytes: 300}
	for b.Loop() {
		c := Claim{Owner: 1, Amounts: Amounts{accounting.ResourceWrites: 4096}}
		if _, refusal := l.Reserve(&c, &l.quotas); refusal != nil {
			b.Fatal(refusal)
		}
		l.Settle(&c)
		l.count.add(&change, &l.quotas)
	}
}
