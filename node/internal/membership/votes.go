package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

// errOutdated means that the configuration has changed since autopilot made its decision.
var errOutdated = errors.New("the Raft configuration has changed in the meantime")

// reconfigure makes one change to the Raft configuration for autopilot. It does so only if this
// node still leads in the pilot's term, and the voters are still those on which autopilot based its
// decision.
//
// change receives the index of the current configuration. It must pass that index to Raft, so that
// it fails if another leader has changed the configuration. It returns a nil future if there is
// nothing to change.
func (p *pilot) reconfigure(ctx context.Context, change func(index uint64) (raft.Future, error)) error {
	unlock, err := p.runner.roster.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if !p.runner.cluster.Leads(p.term) {
		return command.ErrNotLeader
	}
	if !p.upToDate() {
		return errOutdated
	}
	_, index := p.runner.state.Configuration() // Raft's configuration future does not report the index
	f, err := change(index)
	if err != nil || f == nil {
		return err
	}
	return core.RaftError(p.runner.raft.Wait(f))
}

// upToDate reports whether autopilot's last assessment saw the current set of voters.
func (p *pilot) upToDate() bool {
	voters, self := p.runner.cluster.Voters()
	seen := p.auto.GetState().Voters
	return len(seen) == len(voters)+self && !slices.ContainsFunc(voters, func(id string) bool { return !slices.Contains(seen, raft.ServerID(id)) })
}

// Promote makes a member a voter. Once the cluster has been formed, this is the only code that does
// so. Regardless of what autopilot decided, it promotes only members that are at the home site,
// have a role that may vote, and are caught up.
func (p *pilot) Promote(ctx context.Context, id string) error {
	return p.reconfigure(ctx, func(index uint64) (raft.Future, error) {
		s, ok := p.runner.cluster.Server(id)
		if ok && s.Suffrage == raft.Voter {
			return nil, nil
		}
		name, err := p.eligible(id)
		if err != nil || !ok {
			return nil, err
		}
		if err := p.runner.roster.majorityResponds(ctx, id, ""); err != nil {
			return nil, err
		}
		p.runner.Log.Info("promoting a member to voter", "name", name, "id", id)
		return p.runner.raft.AddVoter(s.ID, s.Address, index, p.runner.Cfg.Wait), nil
	})
}

// eligible returns the member's name if it may be promoted now, and command.ErrNoTarget if it may
// not.
func (p *pilot) eligible(id string) (name string, err error) {
	cluster, members, err := p.runner.cluster.ClusterTable()
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id })
	switch {
	case i < 0:
		return "", command.ErrNoTarget.With("%s is not a member", id)
	case !members[i].Role.MayVote(), members[i].Site != cluster.HomeSite:
		return "", command.ErrNoTarget.With("%s is a %s at site %s and cannot become a voter", members[i].Name, members[i].Role, members[i].Site)
	case !p.runner.reports.CaughtUp(id):
		return "", command.ErrNoTarget.With("%s has not caught up", members[i].Name)
	}
	return members[i].Name, nil
}

// Demote makes a voter a non-voter. The node remains a member, and can be promoted again.
func (p *pilot) Demote(ctx context.Context, id string) error {
	return p.reconfigure(ctx, func(index uint64) (raft.Future, error) {
		if !p.runner.cluster.IsVoter(id) {
			return nil, nil
		}
		if id == p.runner.ID {
			return nil, command.ErrNoTarget.With("%s is the leader", id)
		}
		if err := p.runner.roster.checkQuorumWithout(ctx, id); err != nil {
			return nil, err
		}
		p.runner.Log.Info("demoting a voter", "name", p.runner.cluster.NameOf(id), "id", id)
		return p.runner.raft.DemoteVoter(raft.ServerID(id), index, p.runner.Cfg.Wait), nil
	})
}

// removeDead removes a member that has been dead for as long as the autopilot setting requires. The
// removal is not permanent: if the node comes back, it rejoins on its own.
func (p *pilot) removeDead(ctx context.Context, id string) error {
	unlock, err := p.runner.roster.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	pilot, err := p.runner.autopilot()
	if err != nil {
		return err
	}
	srv, known := p.KnownServers()[raft.ServerID(id)]
	others, self := p.runner.cluster.Voters()
	left := self + len(slices.DeleteFunc(others, func(other string) bool { return other == id }))
	if !known || !p.runner.cluster.Leads(p.term) || !promoter.Removable(&pilot, srv, left) {
		return nil // the member is back, or the removal is no longer allowed
	}
	if err := p.runner.roster.checkQuorumWithout(ctx, id); err != nil {
		return err
	}
	st, _ := promoter.HealthOf(srv)
	p.runner.Log.Info("removing a dead member", "name", srv.Name, "id", id, "silent", st.Silent.Round(time.Second))
	if _, err := p.runner.writes.Propose(ctx, &command.MemberRemove{ID: id}); err != nil {
		return err
	}
	return p.runner.roster.removeFormerMembers(ctx)
}
