package jobs

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// checkConflicts rejects a move or a mirror that would lose keys together with another job. A target that is
// reached as Consul or etcd does not know its mirror, so only the job records reveal this. Each run repeats
// the check, because two jobs may be created at once.
func (m *Manager) checkConflicts(ctx context.Context, r *record) error {
	if r.Spec.Kind != command.JobMirror && r.Spec.Mode != command.ModeMove {
		return nil
	}
	all, err := command.ReadWith(ctx, m.Node, command.ReadConsistent, readRecords)
	if err != nil {
		return err
	}
	return r.conflictWith(all)
}

func (r *record) conflictWith(all []*record) error {
	for _, o := range all {
		switch {
		case o.outcome.State != command.JobDone && r.movesInto(o): // a failed mirror can be resumed
			return command.ErrInvalidJob.With("mirror %s writes to %v, and could delete the moved keys there too: switch or end that mirror first",
				o.Spec.ID, o.Spec.To[0])
		case o.Spec.Kind == command.JobSend && !o.outcome.State.Over() && o.movesInto(r):
			return command.ErrInvalidJob.With("job %s is moving keys to %v, and the mirror could delete their only copy: choose another target prefix",
				o.Spec.ID, o.Spec.To)
		}
	}
	return nil
}

// movesInto reports whether r moves keys into the target of a mirror. If both jobs read the same keys,
// it is enough that the targets cannot be told apart.
func (r *record) movesInto(mirror *record) bool {
	if r.Spec.Mode != command.ModeMove || mirror.Spec.Kind != command.JobMirror || len(r.Stores) == 0 || len(mirror.Stores) == 0 {
		return false
	}
	mayOverlap := func(own, other remotecopy.Identity) bool {
		scope := command.Scope{Prefix: own.Prefix, Except: r.Spec.Except}
		return remotecopy.MayBeSameCluster(own.Cluster, other.Cluster) && scope.Overlaps(command.Scope{Prefix: other.Prefix, Except: mirror.Spec.Except})
	}
	source, target := mirror.Stores[0], mirror.Stores[1]
	return slices.ContainsFunc(r.Stores[1:], func(to remotecopy.Identity) bool {
		return mayOverlap(to, target) && (to.Cluster == target.Cluster || mayOverlap(r.Stores[0], source))
	})
}
