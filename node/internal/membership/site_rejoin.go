package membership

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Origins serves MethodOrigins. It returns the epochs and outages that this node knows of.
func (pm *Promotion) Origins() core.Origins {
	id, epoch := pm.identity.Cluster()
	return core.Origins{ClusterID: id, Epoch: epoch, Forks: epochs.AllForks(pm.state.Forks(), pm.identity.Forks()), Outages: pm.state.Outages()}
}

// FindForks asks the member at addr for its current epoch, and for the point at which each epoch
// began. The transport must identify itself as a node that is not in any cluster yet. FindForks
// returns command.ErrWrongCluster if the member is not in the cluster clusterID.
func FindForks(ctx context.Context, t core.Caller, addr, clusterID string) (forks []epochs.Fork, epoch uint64, err error) {
	o, err := originsAt(ctx, t, addr)
	if err != nil {
		return nil, 0, err
	}
	if o.ClusterID != clusterID {
		return nil, 0, command.ErrWrongCluster.With("%s is in cluster %s, but the data directory belongs to cluster %s", addr, o.ClusterID, clusterID)
	}
	return o.Forks, o.Epoch, nil
}

// FindOutages asks the member at addr for the outages that it knows.
func FindOutages(ctx context.Context, t core.Caller, addr string) (command.Outages, error) {
	o, err := originsAt(ctx, t, addr)
	return o.Outages, err
}

func originsAt(ctx context.Context, t core.Caller, addr string) (o core.Origins, _ error) {
	b, err := t.CallAddr(ctx, addr, peerproto.MethodOrigins, nil)
	if err != nil {
		return o, err
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return o, fmt.Errorf("decode the response of %s: %w", addr, err)
	}
	return o, nil
}

// DiffersAt reports whether the member at addr is known to have another lineage at a revision.
func DiffersAt(ctx context.Context, t core.Caller, addr string, revision uint64, own command.Lineage) (bool, error) {
	theirs, err := t.CallAddr(ctx, addr, peerproto.MethodLineage, binary.BigEndian.AppendUint64(nil, revision))
	if errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway) {
		return false, nil
	}
	return len(theirs) == len(own) && command.Lineage(theirs) != own, err
}

// LastCommon returns the last revision at which the local state equals the state of the member at
// addr. All later local changes are unknown to that member. The own argument is the last local
// revision, and the at argument is a function that returns the local lineage at a revision.
//
// The result is too low if the lineages around it are compacted or corrupt. Revisions up to
// fork.Committed always count as equal.
func LastCommon(
	ctx context.Context, t core.Caller, addr string, fork epochs.Fork, own uint64, at func(revision uint64) (command.Lineage, error),
) (uint64, error) {
	low, high := min(fork.Committed, own), min(fork.Revision, own)
	common := low
	for low < high {
		mid := high - (high-low)/2
		probe := mid
		mine, err := at(probe)
		for errors.Is(err, command.ErrCorrupt) && probe > low+1 {
			probe--
			mine, err = at(probe)
		}
		var theirs []byte
		if err == nil {
			theirs, err = t.CallAddr(ctx, addr, peerproto.MethodLineage, binary.BigEndian.AppendUint64(nil, probe))
		}
		switch {
		case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway), errors.Is(err, command.ErrCorrupt):
			low = mid // a later revision may still be shown to be equal
		case errors.Is(err, command.ErrRevisionNotReached):
			high = probe - 1
		case err != nil:
			return 0, err
		case len(theirs) == len(mine) && command.Lineage(theirs) == mine:
			low, common = mid, probe
		default:
			high = probe - 1
		}
	}
	return common, nil
}
