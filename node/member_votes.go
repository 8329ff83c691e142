package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/promoter"
)

// errOutdated: what autopilot decided was decided of another configuration.
var errOutdated = errors.New("the configuration has changed meanwhile")

// reconfigure makes one change of Raft's configuration for autopilot, if this node still
// leads in its term and the configuration is still the one it decided by. change gets
// the index of the configuration, so that a change of another leader wins; nil: there is
// nothing to change.
func (p *pilot) reconfigure(ctx context.Context, change func(index uint64) (raft.Future, error)) error {
	unlock, err := p.hm.roster.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if !p.hm.cluster.leads(p.term) {
		return command.ErrNotLeader
	}
	if !p.upToDate() {
		return errOutdated
	}
	_, index := p.hm.state.Configuration() // Raft's own future has no index
	f, err := change(index)
	if err != nil || f == nil {
		return err
	}
	return raftError(p.hm.raft.wait(f))
}

// upToDate reports whether autopilot has seen who votes now.
func (p *pilot) upToDate() bool {
	voters, self := p.hm.cluster.voters()
	seen := p.auto.GetState().Voters
	return len(seen) == len(voters)+self && !slices.ContainsFunc(voters, func(id string) bool { return !slices.Contains(seen, raft.ServerID(id)) })
}

// promote makes a member a voter. Nothing else in Holdfast does, after the cluster
// was formed: whoever decides, only members of the home site that asked for it and
// have caught up are made voters here.
func (p *pilot) promote(ctx context.Context, id string) error {
	return p.reconfigure(ctx, func(index uint64) (raft.Future, error) {
		s, ok := p.hm.cluster.server(id)
		if ok && s.Suffrage == raft.Voter {
			return nil, nil
		}
		name, err := p.eligible(id)
		if err != nil || !ok {
			return nil, err
		}
		if err := p.hm.roster.majorityAnswers(ctx, id, ""); err != nil {
			return nil, err
		}
		p.hm.log.Info("member has caught up and becomes a voter", "name", name, "id", id)
		return p.hm.raft.AddVoter(s.ID, s.Address, index, p.hm.cfg.Wait), nil
	})
}

// eligible returns the name of a member that may be made a voter now, and
// command.ErrNoTarget when it may not.
func (p *pilot) eligible(id string) (name string, err error) {
	cluster, members, err := p.hm.cluster.clusterTable()
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id })
	switch {
	case i < 0:
		return "", command.ErrNoTarget.With("%s is not a member", id)
	case !members[i].Role.MayVote(), members[i].Site != cluster.HomeSite:
		return "", command.ErrNoTarget.With("%s is a %s at site %s and never votes", members[i].Name, members[i].Role, members[i].Site)
	case !p.hm.reports.caughtUp(id):
		return "", command.ErrNoTarget.With("%s is not level", members[i].Name)
	}
	return members[i].Name, nil
}

// demote makes a voter a non-voter. It stays a member, and can vote again.
func (p *pilot) demote(ctx context.Context, id string) error {
	return p.reconfigure(ctx, func(index uint64) (raft.Future, error) {
		if !p.hm.cluster.IsVoter(id) {
			return nil, nil
		}
		if id == p.hm.id {
			return nil, command.ErrNoTarget.With("%s leads", id)
		}
		if err := p.hm.roster.canSpare(ctx, id); err != nil {
			return nil, err
		}
		p.hm.log.Info("member votes no longer", "id", id)
		return p.hm.raft.DemoteVoter(raft.ServerID(id), index, p.hm.cfg.Wait), nil
	})
}

// removeDead removes a member that has been dead for as long as the setting of autopilot
// says. It is not barred: should it come back, it enters by itself.
func (p *pilot) removeDead(ctx context.Context, id string) error {
	unlock, err := p.hm.roster.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	pilot, err := p.hm.autopilot()
	if err != nil {
		return err
	}
	srv, known := p.KnownServers()[raft.ServerID(id)]
	others, left := p.hm.cluster.voters()
	for _, other := range others {
		if other != id {
			left++
		}
	}
	if !known || !p.hm.cluster.leads(p.term) || !promoter.Removable(&pilot, srv, left) {
		return nil // it has come back, or something else has changed
	}
	if err := p.hm.roster.canSpare(ctx, id); err != nil {
		return err
	}
	st, _ := promoter.HealthOf(srv)
	p.hm.log.Info("removing a member that has been dead for long", "name", srv.Name, "id", id, "silent", st.Silent.Round(time.Second))
	if _, err := p.hm.writes.Propose(ctx, &command.MemberRemove{ID: id}); err != nil {
		return err
	}
	return p.hm.roster.removeFormerMembers(ctx)
}
