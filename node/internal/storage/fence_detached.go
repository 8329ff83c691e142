package storage

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A read-only learner is detached once it has heard of a promotion: it cannot enter the new epoch until
// it has a new copy of the data or a working disk. Its indexes mean nothing in that epoch, so the new
// leader must never prove its freshness or give it a read index. That leader is therefore kept out of
// ClusterView, and gets only the learner's status and the writes that WithDetachedWrite selects.

// detachedTimeout limits one report of a detached learner.
const detachedTimeout = 2 * time.Second

// IsDetached reports whether this is a read-only learner that knows where to reach a promoted site.
func (fc *Fence) IsDetached() bool {
	return fc.ReadOnly != nil && fc.Facts.FencedOff() != nil && len(fc.NewHomeAddresses()) > 0
}

// ReportDetached replaces the freshness probe of a detached learner. It finds the new leader, and sends it
// the parts of r that hold in any epoch. It returns the reason why there is no freshness proof.
func (fc *Fence) ReportDetached(ctx context.Context, r core.Report) error {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(fc.transport, detachedTimeout))
	defer cancel()
	req := bytesutil.MustJSON(core.Inquiry{Detached: &core.Report{
		StalenessMS: r.StalenessMS, Disk: r.Disk, FreeMiB: r.FreeMiB, Problem: r.Problem, Degraded: "it cannot follow the new home site yet",
	}})
	addr := ""
	if l := fc.Facts.NewLeader.Load(); l != nil {
		addr = l.Addr
	} else if all := fc.NewHomeAddresses(); len(all) > 0 {
		addr = all[fc.reportTurn.Add(1)%uint64(len(all))]
	}
	var p core.Pong
	if b, err := fc.transport.CallNewestEpoch(ctx, addr, peerproto.MethodPing, req); err != nil || json.Unmarshal(b, &p) != nil || p.LeaderAddr == "" {
		fc.Facts.NewLeader.Store(nil)
	} else {
		fc.Facts.NewLeader.Store(&core.NewLeader{ID: p.Leader, Term: p.Term, Addr: p.LeaderAddr})
	}
	return fc.Facts.FencedOff()
}

// NewHomeAddresses returns where a learner may reach a promoted site that it cannot follow, because it
// is fenced or read-only. It omits the members at other sites, which must not decide about tokens.
func (fc *Fence) NewHomeAddresses() []string {
	if fc.Cfg.Self.Role != command.RoleLearner || (fc.ReadOnly == nil && fc.Facts.FencedOff() == nil) {
		return nil
	}
	cluster, members, err := fc.cluster.ClusterTable()
	if err != nil {
		return nil
	}
	newest := epochs.Fork{Epoch: cluster.Epoch}
	for _, f := range fc.knownForks() {
		if f.Epoch > newest.Epoch {
			newest = f
		}
	}
	if newest.Epoch == cluster.Epoch {
		return nil
	}
	return slices.DeleteFunc(fc.reportAddresses(newest), func(addr string) bool {
		return slices.ContainsFunc(members, func(m command.Member) bool { return m.RaftAddr == addr && m.Site != newest.Site })
	})
}
