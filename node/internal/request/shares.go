package request

import (
	"bytes"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/ledger"
)

const (
	// loginBytes is the capacity of command.ResourceLogins, which is enough for half a million tokens.
	loginBytes = 256 << 20
	// recordOverhead is about the size of a system record's name and fixed fields.
	recordOverhead = 128

	// historyWait is how long the leader holds back a write before the sender must propose it again, and
	// maxHistoryGap the longest pause that one write causes.
	historyWait   = 3 * time.Second
	maxHistoryGap = 5 * time.Second
	// smallWrite is the size up to which a write does not wait behind its owner's larger ones.
	smallWrite = 1 << 10

	// purgeAfter is how long expired results and lock-delays may stay while there is room for them.
	purgeAfter = 10 * time.Minute
)

// ShareGate runs on the leader, and admits a write only if its owner stays within its share of the cluster's resources.
type ShareGate struct {
	*core.Env
	state   core.ChargeState
	cluster *core.ClusterView
	gate    *WriteGate

	Ledger       *ledger.Ledger
	small, large *share.Pacer // for the writes that displace history
	quotas       core.SettingsCache[*ledger.Quotas]
}

func (sg *ShareGate) newLedger() *ledger.Ledger {
	return ledger.New(ledger.Config{
		State: sg.state, History: sg.Cfg.History, Quotas: sg.hourlyQuotas,
		Now: func() command.Stamp { now, _ := sg.cluster.Stamp(); return now },
		Capacity: ledger.Amounts{
			command.ResourceResults: sg.Cfg.OnceBytes, command.ResourceSessions: sg.Cfg.SessionBytes,
			command.ResourceLogins: loginBytes, command.ResourceWrites: groupcommit.MaxQueuedBytes,
		},
	})
}

// hourlyQuotas returns those that can be read. The state machine rejects writes while any cannot.
func (sg *ShareGate) hourlyQuotas() *ledger.Quotas {
	quotas, _ := sg.quotas.Get(sg.state, ledger.ReadQuotas)
	if quotas == nil {
		return &ledger.Quotas{}
	}
	return quotas
}

// submit commits a client's write. A refusal is returned as the write's result, which all releases treat as final.
func (sg *ShareGate) submit(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	if step, ok := w.Command.(*command.RolloutStep); ok && (step.Restores || len(step.Keys.Ops) == 0) {
		return sg.gate.submit(ctx, w) // no share or hourly quota may hold up a halt or a rollback
	}
	quotas := sg.hourlyQuotas()
	claim := sg.estimate(&w, quotas)
	if claim.Owner == 0 && !quotas.Any() || sg.state.Level() < command.LevelFleets {
		return sg.gate.submit(ctx, w)
	}
	lasts := claim.Hourly.Total()+claim.Amounts[command.ResourceResults]+claim.Amounts[command.ResourceSessions] > 0
	if lasts && sg.Ledger.Age() > 3*time.Second { // as at a new leader
		sg.refresh(ctx)
	}
	displaces, refusal := sg.Ledger.Reserve(&claim, quotas)
	if refusal != nil { // it may rest on estimates or old figures, or the write may add nothing
		if sg.refresh(ctx); core.HasResultOf(sg.state, w.Once) {
			claim = ledger.Claim{}
		} else if sg.gate.everyPut(w.Command, keepsOrGivesUp) {
			claim.Hourly = fair.Pool[string]{}
		}
		if displaces, refusal = sg.Ledger.Reserve(&claim, quotas); refusal != nil {
			return command.Result{Err: refusal}, nil
		}
	}
	defer sg.Ledger.Settle(&claim)
	if displaces && w.Adds && !sg.awaitHistory(ctx, &w) {
		return command.Result{Err: command.ErrHistoryShare}, nil
	}
	if p := &sg.Cfg.Meter.Priority; claim.Team != 0 && share.IsLarge(w.Command) {
		defer p.BeginLarge(claim.Team)()
	} else if claim.Team != 0 {
		defer p.EndSmall(claim.Team, p.BeginSmall(claim.Team))
	}
	return sg.gate.submit(ctx, w)
}

// keepsOrGivesUp reports whether op only renews the key of rec, or confirms or releases its lock.
func keepsOrGivesUp(op *command.TxnOp, rec *command.Record) bool {
	if op.Verb == command.VerbRenew {
		return op.TTL == 0 || op.TTL == rec.TTL
	}
	holds := rec.Session != "" && rec.Session == op.Session
	return renewsOrReleases(op, rec) || holds && (op.Verb == command.VerbUnlock && len(op.Value) <= smallWrite || bytes.Equal(op.Value, rec.Value))
}

// refresh updates the ledger, as far as a write can wait for that.
func (sg *ShareGate) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = sg.Ledger.Refresh(ctx)
}

// estimate returns what w will use if it succeeds.
func (sg *ShareGate) estimate(w *groupcommit.Write, quotas *ledger.Quotas) ledger.Claim {
	claim, size := ledger.Claim{User: fair.UserOf(w.Author)}, int64(len(w.Encoded))
	claim.Amounts[command.ResourceWrites] = max(size, groupcommit.MaxQueuedBytes/groupcommit.MaxQueuedWrites)
	if w.Author != nil {
		claim.Team, claim.Amounts[command.ResourceHistory] = w.Author.Team, size
	}
	if w.Once != "" && claim.Owner != 0 {
		claim.Amounts[command.ResourceResults] = recordOverhead + 2*int64(len(w.Once)) + sg.resultSize(w.Command)
	}
	switch c := w.Command.(type) {
	case *command.SessionCreate:
		claim.Amounts[command.ResourceSessions] = size
	case *command.Lock:
		if c.Wait && !c.Resume {
			claim.Amounts[command.ResourceSessions] = size
		}
	case *command.SettingsChange:
		for _, change := range c.Changes {
			if t := command.TokenOf(change.Name, change.Value); t != nil && t.AuthMethod != "" && w.Author == nil {
				claim.Owner, claim.Amounts[command.ResourceLogins] = t.Accessor.Owner(), recordOverhead+int64(len(change.Value))
				claim.Team = claim.Owner.Team(t.Root)
			}
		}
	case *command.RemoteCopy:
		if c.Mirror != "" { // quotas never reject a mirror
			return claim
		}
	}
	if quotas.Any() {
		sg.estimateHourly(&claim, w.Command, quotas)
	}
	return claim
}

// estimateHourly adds to claim the bytes that c writes, including the values that its renewals store again.
func (sg *ShareGate) estimateHourly(claim *ledger.Claim, c command.Command, quotas *ledger.Quotas) {
	mayRewrite := false
	for op := range command.Ops(c) {
		if op.Verb.Writes() && !op.Verb.Deletes() {
			quotas.Add(&claim.Hourly, op.Key, len(op.Key)+len(op.Value))
		}
		mayRewrite = mayRewrite || op.Verb == command.VerbRenew && op.TTL != 0
	}
	if mayRewrite {
		sg.gate.everyPut(c, func(op *command.TxnOp, rec *command.Record) bool {
			if op.Verb == command.VerbRenew && changesTTL(op, rec) {
				quotas.Add(&claim.Hourly, op.Key, len(rec.Value))
			}
			return true
		})
	}
}

// resultSize estimates the records in the stored result of c, which has their keys but not their values.
func (sg *ShareGate) resultSize(c command.Command) (size int64) {
	const fields = 16
	if c.Kind() != command.KindTxn {
		return 0
	}
	for op := range command.Ops(c) {
		if size += fields + int64(len(op.Key)); op.Verb != command.VerbGetTree {
			continue
		}
		if view, err := sg.state.View(); err == nil { // the write gate reports these errors
			_ = view.ScanKeys(op.Key, "", func(key string, _ uint64) bool {
				size += fields + int64(len(key))
				return size <= sg.Cfg.OnceBytes
			})
			view.Close()
		}
	}
	return size
}

// awaitHistory spreads the scarce part of history over the time for which it is protected. It reports whether w may proceed.
func (sg *ShareGate) awaitHistory(ctx context.Context, w *groupcommit.Write) bool {
	size, pacer := uint64(len(w.Encoded)), sg.small
	if space, renews := sg.gate.spaceToRenew(w.Command); renews {
		size = space
	}
	if size > smallWrite {
		pacer = sg.large
	}
	part := float64(size) / (float64(sg.Cfg.History.Bytes) * (1 - command.ScarceAt))
	gap := min(time.Duration(part*float64(min(sg.Cfg.History.Age, ledger.ProtectedHistory))), maxHistoryGap)
	timeout := min(historyWait, sg.Cfg.Wait/2)
	limit, urgent := share.Urgency(w.Command)
	if urgent {
		timeout = min(timeout, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := pacer.Wait(ctx, gap)
	return err == nil || urgent && size <= share.LargestUrgent || sg.isDue(w.Command)
}

// isDue reports whether c writes a key that has used up a third of its TTL.
func (sg *ShareGate) isDue(c command.Command) (due bool) {
	now := sg.Cfg.Clock.Wall()
	sg.gate.everyPut(c, func(_ *command.TxnOp, rec *command.Record) bool {
		left := rec.Expires.Sub(now)
		due = rec.TTL != 0 && (left <= rec.TTL/3*2 || left > rec.TTL) // more is left only if a clock is wrong
		return !due
	})
	return due
}

// PurgeLoop deletes expired results and lock-delays while this node leads, until the node stops.
func (sg *ShareGate) PurgeLoop() {
	retry.Every(sg.Ctx, core.CompactionInterval, func() {
		for sg.needsPurge() && sg.gate.SubmitOwn(&command.Purge{}) == nil && retry.Sleep(sg.Ctx, ExpiryPause) {
			sg.refresh(sg.Ctx)
		}
	})
}

// needsPurge reports whether a purge is due. Only a lack of room justifies the first command that prevents a downgrade.
func (sg *ShareGate) needsPurge() bool {
	clock, scarce := sg.cluster.Tenure(), sg.Ledger.IsHalfFull(command.ResourceResults)
	if clock == nil || sg.state.Level() < command.LevelFleets || !scarce && !sg.state.HasUsedLevel(command.LevelFleets) {
		return false
	}
	first, err := sg.state.FirstExpiry()
	return err == nil && first <= clock.Now() && (scarce || time.Duration(clock.Now()-first) >= purgeAfter)
}
