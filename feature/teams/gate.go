package teams

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/ledger"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/renewal"
)

const (
	// loginBytes is the capacity of accounting.ResourceLogins, which is enough for half a million tokens.
	loginBytes = 256 << 20
	// recordOverhead is about the size of a system record's name and fixed fields.
	recordOverhead = 128

	// historyWait is how long the leader holds back a write before the sender must propose it again, and
	// maxHistoryGap the longest pause that one write causes.
	historyWait   = 3 * time.Second
	maxHistoryGap = 5 * time.Second
	// smallWrite is the size up to which a write does not wait behind its owner's larger ones.
	smallWrite = 1 << 10
)

// leader is the part of node.Node that a gate uses.
type leader interface {
	Stamp() (command.Stamp, time.Time)
	Tenure() *node.Tenure
	HasResultOf(onceKey string) bool
	SubmitOwn(c command.Command) error
}

// gate runs on the leader, and admits a write only if its owner stays within its share of the cluster's resources.
type gate struct {
	node      leader
	cfg       node.Config
	state     State
	onceBytes int64
	priority  *share.Priority

	ledger       *ledger.Ledger
	small, large *share.Pacer // for the writes that displace history
	quotas       node.SettingsCache[*ledger.Quotas]
}

func newGate(n leader, cfg node.Config, own Config, priority *share.Priority) *gate {
	g := &gate{
		node: n, cfg: cfg, state: own.State, onceBytes: cmp.Or(own.OnceBytes, command.DefaultOnceBytes),
		priority: priority, small: share.NewPacer(), large: share.NewPacer(),
	}
	g.ledger = ledger.New(ledger.Config{
		State: g.state, History: cfg.History, Quotas: g.hourlyQuotas,
		Now: func() command.Stamp { now, _ := n.Stamp(); return now },
		Capacity: ledger.Amounts{
			accounting.ResourceResults: g.onceBytes, accounting.ResourceSessions: cmp.Or(own.SessionBytes, DefaultSessionBytes),
			accounting.ResourceLogins: loginBytes, accounting.ResourceWrites: groupcommit.MaxQueuedBytes,
		},
	})
	return g
}

// hourlyQuotas returns those that can be read. The state machine rejects writes while any cannot.
func (g *gate) hourlyQuotas() *ledger.Quotas {
	quotas, _ := g.quotas.Get(g.state, ledger.ReadQuotas)
	if quotas == nil {
		return &ledger.Quotas{}
	}
	return quotas
}

// Admit implements the step node.Steps.Shares.
func (g *gate) Admit(ctx context.Context, w node.Write) (node.Write, node.Hold, error) {
	h, err := g.reserve(ctx, &w)
	if err != nil {
		err = node.Refuse(err)
	}
	return w, h, err
}

// reserve charges w to its owner, or returns the reason to refuse it. The hold is nil if no share applies to w.
func (g *gate) reserve(ctx context.Context, w *node.Write) (node.Hold, error) {
	if step, ok := w.Command.(*command.RolloutStep); ok && (step.Restores || len(step.Keys.Ops) == 0) {
		return nil, nil // no share or hourly quota may hold up a halt or a rollback
	}
	quotas := g.hourlyQuotas()
	claim := g.estimate(w, quotas)
	claim.DryRun = w.DryRun != nil
	if claim.Owner == 0 && !quotas.Any() {
		return nil, nil
	}
	lasts := claim.Hourly.Total()+claim.Amounts[accounting.ResourceResults]+claim.Amounts[accounting.ResourceSessions] > 0
	if lasts && g.ledger.Age() > 3*time.Second { // as at a new leader
		g.refresh(ctx)
	}
	displaces, refusal := g.ledger.Reserve(&claim, quotas)
	if refusal != nil { // it may rest on estimates or old figures, or the write may add nothing
		g.refresh(ctx)
		if g.node.HasResultOf(w.Once) {
			claim = ledger.Claim{}
		} else if renewal.EveryPut(g.state, w.Command, keepsOrGivesUp) {
			claim.Hourly = fair.Pool[string]{}
		}
		if displaces, refusal = g.ledger.Reserve(&claim, quotas); refusal != nil && !(claim.DryRun && accounting.IsWriteDelayed(refusal)) {
			return nil, refusal
		}
	}
	if claim.DryRun {
		return nil, nil
	}
	if displaces && w.Adds && !g.awaitHistory(ctx, w) {
		g.ledger.Settle(&claim)
		return nil, command.ErrHistoryShare
	}
	h := holds.Get().(*hold)
	h.gate, h.claim = g, claim
	if claim.Team != 0 && share.IsLarge(w.Command) {
		h.endLarge = g.priority.BeginLargeWork(claim.Team)
	} else if claim.Team != 0 {
		h.began = g.priority.BeginSmall(claim.Team)
	}
	return h, nil
}

// hold is the reservation of a write in flight.
type hold struct {
	gate     *gate
	claim    ledger.Claim
	endLarge func()    // set for a team's large write
	began    time.Time // set for a team's small write
}

var holds = sync.Pool{New: func() any { return new(hold) }}

// Release implements node.Hold.
func (h *hold) Release(error) {
	if h.endLarge != nil {
		h.endLarge()
	} else if h.claim.Team != 0 {
		h.gate.priority.EndSmall(h.claim.Team, h.began)
	}
	h.gate.ledger.Settle(&h.claim)
	*h = hold{}
	holds.Put(h)
}

// keepsOrGivesUp reports whether op only renews the key of rec, or confirms or releases its lock.
func keepsOrGivesUp(op *command.TxnOp, rec *command.Record) bool {
	if op.Verb == command.VerbRenew {
		return op.TTL == 0 || op.TTL == rec.TTL
	}
	locked := rec.Session != "" && rec.Session == op.Session
	smallUnlock := op.Verb == command.VerbUnlock && len(op.Value) <= smallWrite
	return renewal.RenewsOrReleases(op, rec) || (locked && (smallUnlock || bytes.Equal(op.Value, rec.Value)))
}

// refresh updates the ledger, as far as a write can wait for that.
func (g *gate) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = g.ledger.Refresh(ctx)
}

// estimate returns what w will use if it succeeds.
func (g *gate) estimate(w *node.Write, quotas *ledger.Quotas) ledger.Claim {
	claim, size := ledger.Claim{User: fair.UserOf(w.Author)}, int64(len(w.Encoded))
	claim.Amounts[accounting.ResourceWrites] = max(size, groupcommit.MaxQueuedBytes/groupcommit.MaxQueuedWrites)
	if w.Author != nil {
		claim.Team, claim.Amounts[accounting.ResourceHistory] = w.Author.Team, size
	}
	if w.Once != "" && claim.Owner != 0 {
		claim.Amounts[accounting.ResourceResults] = recordOverhead + 2*int64(len(w.Once)) + g.resultSize(w.Command)
	}
	switch c := w.Command.(type) {
	case *command.SessionCreate:
		claim.Amounts[accounting.ResourceSessions] = size
	case *command.Lock:
		if c.Wait && !c.Resume {
			claim.Amounts[accounting.ResourceSessions] = size
		} else if c.Create != nil {
			claim.Amounts[accounting.ResourceSessions] = size - int64(len(c.Key)+len(c.Value))
		}
	case *command.SettingsChange:
		for _, change := range c.Changes {
			if t := accounting.TokenOf(change.Name, change.Value); t != nil && t.AuthMethod != "" && w.Author == nil {
				claim.Owner, claim.Amounts[accounting.ResourceLogins] = t.Accessor.Owner(), recordOverhead+int64(len(change.Value))
				claim.Team = claim.Owner.Team(t.Root)
			}
		}
	case *command.RemoteCopy:
		if c.Mirror != "" { // quotas never reject a mirror
			return claim
		}
	}
	if quotas.Any() {
		g.estimateHourly(&claim, w.Command, quotas)
	}
	return claim
}

// estimateHourly adds to claim the bytes that c writes, including the values that its renewals store again.
func (g *gate) estimateHourly(claim *ledger.Claim, c command.Command, quotas *ledger.Quotas) {
	mayRewrite := false
	for op := range command.Ops(c) {
		if op.Verb.Writes() && !op.Verb.Deletes() {
			quotas.Add(&claim.Hourly, op.Key, len(op.Key)+len(op.Value))
		}
		mayRewrite = mayRewrite || (op.Verb == command.VerbRenew && op.TTL != 0)
	}
	if mayRewrite {
		renewal.EveryPut(g.state, c, func(op *command.TxnOp, rec *command.Record) bool {
			if op.Verb == command.VerbRenew && renewal.ChangesTTL(op, rec) {
				quotas.Add(&claim.Hourly, op.Key, len(rec.Value))
			}
			return true
		})
	}
}

// resultSize estimates the records in the stored result of c, which has their keys but not their values.
func (g *gate) resultSize(c command.Command) (size int64) {
	const fields = 16
	if c.Kind() != command.KindTxn {
		return 0
	}
	for op := range command.Ops(c) {
		size += fields + int64(len(op.Key))
		if op.Verb != command.VerbGetTree {
			continue
		}
		if view, err := g.state.View(); err == nil { // the write gate reports these errors
			_ = view.ScanKeys(op.Key, "", func(key string, _ uint64) bool {
				size += fields + int64(len(key))
				return size <= g.onceBytes
			})
			view.Close()
		}
	}
	return size
}

// awaitHistory spreads the scarce part of history over the time for which it is protected. It reports whether w may proceed.
func (g *gate) awaitHistory(ctx context.Context, w *node.Write) bool {
	size, pacer := uint64(len(w.Encoded)), g.small
	if space, renews := renewal.Space(g.state, w.Command); renews {
		size = space
	}
	if size > smallWrite {
		pacer = g.large
	}
	part := float64(size) / (float64(g.cfg.History.Bytes) * (1 - accounting.ScarceAt))
	gap := min(time.Duration(part*float64(min(g.cfg.History.Age, ledger.ProtectedHistory))), maxHistoryGap)
	timeout := min(historyWait, g.cfg.Wait/2)
	limit, urgent := share.Urgency(w.Command)
	if urgent {
		timeout = min(timeout, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := pacer.Wait(ctx, gap)
	return err == nil || (urgent && size <= share.LargestUrgent) || g.isDue(w.Command)
}

// isDue reports whether c writes a key that has used up a third of its TTL.
func (g *gate) isDue(c command.Command) (due bool) {
	now := g.cfg.Clock.Wall()
	renewal.EveryPut(g.state, c, func(_ *command.TxnOp, rec *command.Record) bool {
		left := rec.Expires.Sub(now)
		due = rec.TTL != 0 && (left <= rec.TTL/3*2 || left > rec.TTL) // more is left only if a clock is wrong
		return !due
	})
	return due
}
