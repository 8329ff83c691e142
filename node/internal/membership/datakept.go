package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A node that has lost its disk may start over with an empty data directory, as a new member, only
// while a majority of the voters still has the cluster's data. If the storage of all voters is
// temporarily unavailable, it will come back with the data. If each voter abandoned its data
// instead, the data would be lost.

// dataKeptTimeout is how long majorityHasData waits for the voters to respond.
const dataKeptTimeout = 3 * time.Second

// DataKept asks the members at the addresses in cfg.Join whether a majority of the voters, not
// counting this node, has the cluster's data and can write. It returns nil if at least one member
// confirms that.
func DataKept(ctx context.Context, cfg core.Config, t core.Caller) error {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(t, dataKeptTimeout+core.DiskProbeTimeout))
	defer cancel()
	answers := core.FanOut(cfg.Join, func(addr string) error {
		if addr == cfg.Self.RaftAddr {
			return errors.New("no other member is known")
		}
		p, err := core.Ask[core.Pong](ctx, t, addr, peerproto.MethodPing, core.Inquiry{Without: cfg.Self.Name})
		if err == nil && !p.Kept {
			err = fmt.Errorf("%s cannot confirm that a majority of the voters has the data", addr)
		}
		return err
	})
	problem := errors.New("no --join address is given")
	for range cfg.Join {
		if problem = <-answers; problem == nil {
			return nil
		}
	}
	return problem
}

// AnswerPing returns this node's identity and leader, and the answers to the questions in q.
func (pe *Peers) AnswerPing(ctx context.Context, from command.Hello, q core.Inquiry) core.Pong {
	term, leader := pe.cluster.RaftTerm()
	p := core.Pong{ID: pe.ID, Incarnation: pe.Cfg.Incarnation, Leader: leader, Term: term, WitnessWaitOver: pe.witnesses.IsWaitOver()}
	if q.Detached != nil {
		p.LeaderAddr = pe.noteDetached(from, *q.Detached, leader)
	}
	if q.Disk {
		p.Disk = pe.disk.ProbeDisk()
	}
	if q.Without != "" {
		// The caller may go on to fetch this node's state, or to compare its own with it.
		p.Kept = pe.majorityHasData(ctx, q.Without) && pe.verifier.SharesHistory(ctx)
	}
	return p
}

// noteDetached stores the report of a detached learner, and returns the address of the given leader.
func (pe *Peers) noteDetached(from command.Hello, r core.Report, leader string) string {
	if _, isMember := pe.cluster.Member(from.ID); isMember {
		pe.reports.Detached.Store(from.ID, core.Reported{Report: r, At: pe.Cfg.Clock.Monotonic(), Leader: pe.cluster.CommitIndex()})
	}
	m, _ := pe.cluster.Member(leader)
	return m.RaftAddr
}

// majorityHasData reports whether the voters that have their data and can write form a majority of
// all voters. The voter with the given name is counted as having lost its data.
func (pe *Peers) majorityHasData(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, dataKeptTimeout)
	defer cancel()
	_, members, err := pe.cluster.ClusterTable()
	if err != nil || !pe.awaitOwnAddress(ctx) {
		return false
	}
	asked := pe.cluster.AllVoters()
	voters := len(asked)
	asked = slices.DeleteFunc(asked, func(id string) bool {
		return slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id && m.Name == name })
	})
	answers := core.FanOut(asked, func(id string) bool { return pe.hasData(ctx, id) })
	kept := 0
	for range asked {
		select {
		case keeps := <-answers:
			if keeps {
				kept++
			}
		case <-ctx.Done():
			return kept > voters/2
		}
	}
	return kept > voters/2
}

// awaitOwnAddress reports false if this node's entry in the members table still has no address when ctx ends.
// A rebuilt voter has none at first, and a node that copied such a state could not find the voter again.
func (pe *Peers) awaitOwnAddress(ctx context.Context) bool {
	for {
		if m, listed := pe.cluster.Member(pe.ID); !listed || m.RaftAddr != "" {
			return true
		}
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return false
		}
	}
}

// hasData reports whether a voter has its data and can write to its disk.
func (pe *Peers) hasData(ctx context.Context, id string) bool {
	if id == pe.ID {
		return !pe.disk.ProbeDisk().Down()
	}
	p, err := core.AskMember[core.Pong](ctx, pe.transport, id, peerproto.MethodPing, core.Inquiry{Disk: true})
	return err == nil && p.Disk != "" && !p.Disk.Down()
}
