package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

// origins is the response to methodOrigins. It holds the responding node's cluster and epoch, and
// the point at which each epoch began.
type origins struct {
	ClusterID string          `json:"cluster_id"`
	Epoch     uint64          `json:"epoch"`
	Forks     []command.Fork  `json:"forks"`
	Outages   command.Outages `json:"outages,omitempty"`
}

func (pm *promotion) origins() origins {
	id, epoch := pm.identity.Cluster()
	return origins{ClusterID: id, Epoch: epoch, Forks: command.AllForks(pm.state.Forks(), pm.identity.Forks()), Outages: pm.state.Outages()}
}

// FindForks asks the member at addr for its current epoch, and for the point at which each epoch
// began. The transport must identify itself as a node that is not in any cluster yet. FindForks
// returns command.ErrWrongCluster if the member is not in the cluster clusterID.
func FindForks(ctx context.Context, t Caller, addr, clusterID string) (forks []command.Fork, epoch uint64, err error) {
	b, err := t.CallAddr(ctx, addr, methodOrigins, nil)
	if err != nil {
		return nil, 0, err
	}
	var o origins
	if err := json.Unmarshal(b, &o); err != nil {
		return nil, 0, fmt.Errorf("decode the response of %s: %w", addr, err)
	}
	if o.ClusterID != clusterID {
		return nil, 0, command.ErrWrongCluster.With("%s is in cluster %s, but the data directory belongs to cluster %s", addr, o.ClusterID, clusterID)
	}
	return o.Forks, o.Epoch, nil
}

// DiffersAt reports whether the member at addr is known to have another lineage at a revision.
func DiffersAt(ctx context.Context, t Caller, addr string, revision uint64, own command.Lineage) (bool, error) {
	theirs, err := t.CallAddr(ctx, addr, methodLineage, binary.BigEndian.AppendUint64(nil, revision))
	if errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway) {
		return false, nil
	}
	return len(theirs) == len(own) && command.Lineage(theirs) != own, err
}

// LastCommon returns the last revision at which the local state equals the state of the member at
// addr. All later local changes are unknown to that member. The own argument is the last local
// revision, and the at argument is a function that returns the local lineage at a revision.
//
// A revision whose lineage is not available on both sides counts as different. Revisions up to
// fork.Committed always count as equal.
func LastCommon(ctx context.Context, t Caller, addr string, fork command.Fork, own uint64, at func(revision uint64) (command.Lineage, error)) (uint64, error) {
	low, high := min(fork.Committed, own), min(fork.Revision, own)
	for low < high {
		mid := high - (high-low)/2
		mine, err := at(mid)
		var theirs []byte
		if err == nil {
			theirs, err = t.CallAddr(ctx, addr, methodLineage, binary.BigEndian.AppendUint64(nil, mid))
		}
		switch {
		case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway), errors.Is(err, command.ErrRevisionNotReached):
			high = mid - 1
		case err != nil:
			return 0, err
		case len(theirs) == len(mine) && command.Lineage(theirs) == mine:
			low = mid
		default:
			high = mid - 1
		}
	}
	return low, nil
}
