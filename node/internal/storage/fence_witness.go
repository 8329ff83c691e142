package storage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// maxReportDelay is the longest delay between the rounds of reportLoss. It is well below command.MinLockPause.
const maxReportDelay = 5 * time.Second

// reportLoss tells the new home site what this node knows of the lost writes, and retries until the
// leader has heard it.
func (fc *Fence) reportLoss() {
	backoff := retry.Backoff{Min: announceRetryDelay, Max: maxReportDelay}
	for logged := false; ; logged = true {
		_, epoch := fc.identity.Cluster()
		common, newest := fc.state.Revision(), epochs.Fork{}
		for _, f := range fc.knownForks() {
			if f.Epoch > epoch {
				common = min(common, f.Committed)
			}
			if f.Epoch > newest.Epoch {
				newest = f
			}
		}
		var failures error
		for addr := range core.LiveFirst(fc.Ctx, fc.transport, fc.reportAddresses(newest)) {
			if last, err := fc.lastEntry(); err == nil && fc.ReadOnly == nil && fc.mayFollow(fc.knownForks(), epoch, last) {
				return // the last attempt has shown that the cluster was reclaimed, so nothing is lost
			}
			err := fc.reportTo(addr, common)
			if err == nil {
				fc.Facts.LossReported.Store(true)
				fc.Log.Info("told the new home site of the revision and the locks in the lost writes")
				return
			}
			failures = errors.Join(failures, err)
		}
		if !logged {
			fc.Log.Warn(command.UnreportedLocks+"; retrying", "error", failures)
		}
		if !backoff.Wait(fc.Ctx) {
			return
		}
	}
}

// SuccessorLeads reports whether any known node responds from the newest epoch, and has a leader there.
func (fc *Fence) SuccessorLeads(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(fc.transport, detachedTimeout))
	defer cancel()
	addresses := fc.reportAddresses(slices.MaxFunc(fc.knownForks(), func(a, b epochs.Fork) int { return cmp.Compare(a.Epoch, b.Epoch) }))
	leads := core.FanOut(addresses, func(addr string) bool {
		var p core.Pong
		b, err := fc.transport.CallNewestEpoch(ctx, addr, peerproto.MethodPing, nil)
		return err == nil && json.Unmarshal(b, &p) == nil && p.Leader != ""
	})
	return slices.ContainsFunc(addresses, func(string) bool { return <-leads })
}

// reportAddresses returns the addresses of all other known nodes, beginning with those at the home site of f.
func (fc *Fence) reportAddresses(f epochs.Fork) []string {
	var first, rest []string
	if f.Contact != "" {
		first = append(first, f.Contact)
	}
	for _, m := range fc.state.Members() {
		if m.Site == f.Site {
			first = append(first, m.RaftAddr)
		} else {
			rest = append(rest, m.RaftAddr)
		}
	}
	return slices.DeleteFunc(slices.Concat(first, fc.Cfg.Join, rest), func(addr string) bool { return addr == fc.Cfg.Self.RaftAddr })
}

// reportTo makes one attempt at addr. It only logs the errors of the local state, which a retry would not fix.
func (fc *Fence) reportTo(addr string, common uint64) (failed error) {
	err := lossreport.ReportLoss(fc.Ctx, fc.state.View, fc.Cfg.Self.Name, common, func(ctx context.Context, w command.Witness) error {
		if w.Restrictions.Mode == "" && w.Records == nil {
			w.Locks = append(w.Locks, fc.unappliedLocks()...)
		}
		_, err := fc.transport.CallNewestEpoch(ctx, addr, peerproto.MethodWitness, bytesutil.MustJSON(w))
		failed = errors.Join(failed, err)
		return err
	})
	if failed == nil && err != nil {
		fc.Log.Warn(command.UnreportedLocks, "error", err)
	}
	return failed
}

// unappliedLocks returns the locks that the readable log entries after the state request. The old leader may
// have granted them just before it failed.
func (fc *Fence) unappliedLocks() (locks []command.WitnessedLock) {
	v, err := fc.state.View()
	if err != nil {
		return nil
	}
	defer v.Close()
	applied, _ := fc.state.Applied()
	var l raft.Log
	for index := applied + 1; fc.LogStore.GetLog(index, &l) == nil; index++ {
		e, err := logentry.DecodeEntry(l.Data)
		if err != nil || l.Type != raft.LogCommand {
			continue
		}
		for _, c := range e.Commands {
			for key, id := range core.AcquiredLocks(c) {
				s, missing := v.Session(id)
				locks = append(locks, command.WitnessedLock{
					Key: []byte(key), Session: command.Session{ID: id, TTL: s.TTL, LockDelay: s.LockDelay}, Unknown: missing != nil, Revision: v.Revision() + 1,
				})
			}
		}
	}
	return locks
}
