package restore

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// succeed gives the directory the identity of the source's cluster, in a new epoch.
func (d *Rebuild) succeed(source *snapfile.Info, now time.Time) error {
	r := &d.Result
	switch {
	case source.Cluster == "":
		return command.ErrSnapshotFile.With("it was not written by a cluster, so it has none to succeed")
	case source.Datacenter != "" && source.Datacenter != r.NewCluster.Datacenter:
		return command.ErrWrongCluster.With("the lost cluster's datacenter is %s, not %s", source.Datacenter, r.NewCluster.Datacenter)
	}
	d.Origin = source.Origin
	f := epochs.Fork{
		Succeeds: max(d.Origin.Epoch, 1), Site: d.to.Site, At: now.UTC(),
		Revision: source.Revision, Committed: source.Revision, Lineage: command.Lineage(d.Origin.Lineage),
	}
	f.Epoch = max(f.Succeeds, d.to.AfterEpoch) + 1
	// Pass each epoch that the source lacks, which may have been a successor too. As in a promotion, the jump is
	// a multiple of schema.EpochGap, and competing home sites should begin in different ranges.
	floor := RebuiltRevision(source.Reached(), source.Wall, now) + (f.Epoch-f.Succeeds-1)*2*rebuildGap
	f.Begins = f.Revision + ((floor-f.Revision)/schema.EpochGap+1+rand.Uint64N(schema.EpochRanges))*schema.EpochGap
	for _, m := range d.Origin.Members {
		if m.Role.MayVote() {
			f.Voters = append(f.Voters, m.RaftAddr)
		}
	}
	r.Fork, r.NewCluster.ID, r.NewCluster.Epoch = &f, source.Cluster, f.Epoch
	d.Identity.ClusterID, d.Identity.Epoch = source.Cluster, f.Epoch
	return nil
}
