package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// A node that has lost its disk may go on from an empty directory, as another member, only
// while a majority of the voters has the cluster's data. Storage that is away for all of them
// comes back; data that each of them has left behind does not.

// inquiry is what a ping may ask beside who answers. An older build does not read it.
type inquiry struct {
	// Disk asks whether the answering node has its data and can write.
	Disk bool `json:"disk,omitempty"`
	// Without asks whether a majority of the voters has and can, the one of this name not
	// counted among those that do.
	Without string `json:"without,omitempty"`
}

// DataKept asks the members at the addresses of cfg.Join whether a majority of the voters has
// the cluster's data without this node, and can write. Nil: so one of them says.
func DataKept(ctx context.Context, cfg Config, t Caller) error {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(t, dataKeptTimeout+diskProbeTimeout))
	defer cancel()
	answers := fanOut(cfg.Join, func(addr string) error {
		if addr == cfg.Self.RaftAddr {
			return errors.New("no other member is known")
		}
		p, err := ask[pong](ctx, t, addr, methodPing, inquiry{Without: cfg.Self.Name})
		switch {
		case err != nil:
		case p.Kept == nil && p.Leader == "", p.Kept != nil && !*p.Kept: // nil: by an older build
			err = fmt.Errorf("%s knows of no majority of voters that has the data", addr)
		}
		return err
	})
	problem := errors.New("no --join address is given")
	for range cfg.Join {
		if err := <-answers; err == nil {
			return nil
		} else {
			problem = err
		}
	}
	return problem
}

// answerPing says who this node is, and what the inquiry asks.
func (pe *peers) answerPing(ctx context.Context, q inquiry) pong {
	term, leader := pe.cluster.raftTerm()
	p := pong{ID: pe.id, Incarnation: pe.cfg.Incarnation, Leader: leader, Term: term}
	if q.Disk {
		p.Disk = pe.disk.probeDisk()
	}
	if q.Without != "" {
		kept := pe.keptWithout(ctx, q.Without)
		p.Kept = &kept
	}
	return p
}

// keptWithout reports whether a majority of the voters has its data and can write, without
// one of a name.
func (pe *peers) keptWithout(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, dataKeptTimeout)
	defer cancel()
	_, members, err := pe.cluster.clusterTable()
	if err != nil {
		return false
	}
	asked := pe.cluster.allVoters()
	voters := len(asked)
	asked = slices.DeleteFunc(asked, func(id string) bool {
		return slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id && m.Name == name })
	})
	answers := fanOut(asked, func(id string) bool { return pe.keeps(ctx, id) })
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

// keeps reports whether a voter has its data and can write.
func (pe *peers) keeps(ctx context.Context, id string) bool {
	if id == pe.id {
		return !pe.disk.probeDisk().Down()
	}
	p, err := askMember[pong](ctx, pe.transport, id, methodPing, inquiry{Disk: true})
	return err == nil && !p.Disk.Down() && (p.Disk != "" || p.Leader != "") // empty: by an older build
}
