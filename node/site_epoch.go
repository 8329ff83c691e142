package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// An epoch of the cluster begins when a site is made the new home, since the old one
// is lost. Nobody is there to decide it in the log: the seed, one node of that site,
// begins it in its own state, behind the last entry of its log, drops that log, and is
// the only voter. All of that happens at a start, before there is a Raft.
//
// Whoever lives in an earlier epoch learns of it at the first contact, since every
// introduction names the epochs that its sender knows, and stops taking part at once.
// Has it nothing that the new home lacks, it drops its log, too, and enters the epoch
// at a start in the same process; what is left of its state is a prefix of the seed's.
// Else it is fenced: it serves stale reads and waits for its operator.

// levelLimit bounds how long a seed tries to get what the member has whose log goes
// furthest. After that it is again what it was.
const levelLimit = time.Minute

// flushLimit bounds a flush of the state.
const flushLimit = time.Minute

// enterEpoch takes the node into the epoch that it was ordered, or has learned, to enter. It
// is a step of New: the log has been applied up to the commit marker.
func (n *Node) enterEpoch(ctx context.Context) error {
	switch p := n.parts.Identity.Promotion(); {
	case p == nil:
		return n.followEpoch(ctx)
	case !p.Sealed:
		if err := n.catchUpWith(ctx, *p); err != nil {
			n.log.Error("the promotion is given up: this node could not get what goes furthest", "from", p.Source, "error", err)
			return n.parts.Identity.SetPromotion(nil)
		}
		if err := n.sealPromotion(*p); err != nil {
			return err
		}
		return &Restart{Reason: "it has all that the new home is to go on with"}
	default:
		return n.becomeHome(ctx, *p)
	}
}

// sealPromotion makes a promotion one that is completed, whatever happens. The log ends where
// it says.
func (n *Node) sealPromotion(p command.Promotion) error {
	p.Sealed, p.Committed = true, n.parts.State.Revision()
	return n.parts.Identity.SetPromotion(&p)
}

// becomeHome begins the epoch here. After a crash at any point it does the rest. A seed
// that was away when it was to begin, and meets a home that began meanwhile, gives up.
func (n *Node) becomeHome(ctx context.Context, p command.Promotion) error {
	if cluster, members, err := n.clusterTable(); err != nil {
		return err
	} else if cluster.Epoch < p.Epoch {
		if n.isSuperseded(ctx, members) {
			n.log.Error("the promotion is given up: another site has become home meanwhile", "epoch", p.Epoch)
			if err := n.parts.Identity.SetPromotion(nil); err != nil {
				return err
			}
			return &Restart{Reason: "another site has become home meanwhile"}
		}
		if err := n.beginEpoch(ctx, p); err != nil {
			return fmt.Errorf("begin epoch %d: %w", p.Epoch, err)
		}
	}
	if err := n.dropStaleLog(); err != nil {
		return err
	}
	_, term, err := n.lastHeld()
	if err != nil {
		return err
	}
	// No vote was given above it, and none will be below.
	if voted, err := n.parts.Stable.GetUint64(stableTerm); err != nil || voted < term {
		if err := n.parts.Stable.SetUint64(stableTerm, term); err != nil {
			return err
		}
	}
	if err := n.parts.Identity.EnterEpoch(p.Epoch, true); err != nil {
		return err
	}
	n.log.Warn("this node is the seed of a new home", "site", n.cfg.Self.Site, "epoch", p.Epoch, "revision", n.parts.State.Revision())
	return nil
}

// isSuperseded reports whether a member that can be reached lives in a later epoch.
func (n *Node) isSuperseded(ctx context.Context, members []command.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(n.parts.Transport, reachLimit))
	defer cancel()
	later := fanOut(members, func(m command.Member) bool {
		if m.ID == n.id {
			return false
		}
		_, err := n.parts.Transport.CallAddr(ctx, m.RaftAddr, methodPing, nil)
		var refusal interface{ OfPeer() bool }
		refused := errors.As(err, &refusal) && !refusal.OfPeer()
		var unconfirmed *command.UnconfirmedError
		if errors.As(err, &unconfirmed) { // A learner's word is enough to give up, which is safer than a second home.
			err = unconfirmed.Claim
		}
		return refused && errors.Is(err, command.ErrStaleEpoch)
	})
	for range members {
		if <-later {
			return true
		}
	}
	return false
}

// stableTerm is Raft's own name for the current term.
var stableTerm = []byte("CurrentTerm")

// beginEpoch applies all of the log, also what is not known to be committed, since it
// may have been acknowledged, and begins the epoch behind it.
func (n *Node) beginEpoch(ctx context.Context, p command.Promotion) error {
	index, term, err := n.lastHeld()
	if err != nil {
		return err
	}
	if err := n.applyLog(index); err != nil {
		return err
	}
	highest := term
	if voted, err := n.parts.Stable.GetUint64(stableTerm); err == nil {
		highest = max(highest, voted)
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	return n.parts.State.BeginEpoch(ctx, command.EpochStart{
		Fork: command.Fork{
			Epoch: p.Epoch, Site: n.cfg.Self.Site, Index: index, Term: term, Committed: p.Committed, At: n.cfg.Clock.Wall().UTC(),
		},
		Term: highest + 1, Voter: n.id,
	})
}

// lastHeld is the index and the term of the last entry that this node holds, in its
// log or in what its state stands for.
func (n *Node) lastHeld() (index, term uint64, err error) {
	end, err := n.logEnd()
	if err != nil {
		return 0, 0, err
	}
	_, last, err := n.parts.Logs.Bounds()
	if err != nil {
		return 0, 0, fmt.Errorf("read the log's bounds: %w", err)
	}
	if last <= end.index {
		return end.index, end.term, nil
	}
	var l raft.Log
	if err := n.parts.Log.GetLog(last, &l); err != nil {
		return 0, 0, err
	}
	return last, l.Term, nil
}

// followEpoch enters a later epoch that this node has learned of, if it holds nothing that
// the home of that epoch lacks; else it is noted to be fenced.
func (n *Node) followEpoch(ctx context.Context) error {
	_, epoch := n.parts.Identity.Cluster()
	forks := n.parts.Identity.Forks()
	fork, later := command.ForkAfter(forks, epoch)
	if !later {
		return nil
	}
	index, term, err := n.lastHeld()
	if err != nil {
		return err
	}
	if !fork.Has(index, term) {
		n.fencedBecause.Store(&fencing{n.fencedBy(fork)})
		n.left <- struct{}{}
		return nil
	}
	// What was applied was committed, so it is part of what the new home has; the rest
	// of the log was never acknowledged, or is there as well.
	if err := n.dropLog(ctx); err != nil {
		return err
	}
	for _, f := range forks {
		epoch = max(epoch, f.Epoch)
	}
	if err := n.parts.Identity.EnterEpoch(epoch, false); err != nil {
		return err
	}
	n.log.Warn("this node follows a new home", "site", fork.Site, "epoch", epoch)
	return nil
}

// dropLog drops the whole log, once what was applied of it is durable in the state.
func (n *Node) dropLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if err := n.parts.State.Flush(ctx); err != nil {
		return fmt.Errorf("make the state durable: %w", err)
	}
	if err := n.parts.Logs.Reset(); err != nil {
		return fmt.Errorf("drop the log: %w", err)
	}
	return nil
}

// fencing is why a node that learned of a later epoch takes part no longer.
type fencing struct{ err error }

// fencedOff is why this node does not take part in its epoch any more, nil while it does.
func (n *Node) fencedOff() error {
	if p := n.fencedBecause.Load(); p != nil {
		return p.err
	}
	return nil
}

func (n *Node) fencedBy(fork command.Fork) error {
	_, epoch := n.parts.Identity.Cluster()
	return command.ErrFenced.With("%s is home since %s, in epoch %d; %s lives in epoch %d and holds what that home never saw",
		fork.Site, fork.At.Format(time.RFC3339), fork.Epoch, n.cfg.Self.Name, epoch)
}

// Newer is told of the epochs that another node knows. If this node lives in an
// earlier one, that is durable on return, and it votes, leads and writes no more.
func (n *Node) Newer(forks []command.Fork) {
	n.learning.Lock()
	defer n.learning.Unlock()
	_, epoch := n.parts.Identity.Cluster()
	fork, later := command.ForkAfter(forks, epoch)
	if !later || n.fencedBecause.Load() != nil {
		return
	}
	index, term, err := n.lastHeld()
	p := &fencing{n.fencedBy(fork)}
	follows := err == nil && fork.Has(index, term)
	if follows {
		p.err = command.ErrStopping.With("it enters epoch %d, in which %s is home", fork.Epoch, fork.Site)
	}
	n.fencedBecause.Store(p)
	if err := n.parts.Identity.SetForks(command.AllForks(forks, n.parts.Identity.Forks())); err != nil {
		n.log.Error("it is not noted that another site has become home", "error", err)
	}
	n.log.Warn("another site has become home", "site", fork.Site, "epoch", fork.Epoch, "own-epoch", epoch)
	n.left <- struct{}{} // has room: it is sent once
}

// fenceLoop waits until this node takes part no longer, since another site has become
// home. Who follows the new home starts again.
func (n *Node) fenceLoop() {
	select {
	case <-n.left:
	case <-n.ctx.Done():
		return
	}
	n.notify()
	if n.endOutdated() {
		return
	}
	if !errors.Is(n.fencedOff(), command.ErrFenced) {
		_ = n.shutdownRaft() // no vote in an epoch that is over, while it stops
		n.Restart("another site has become home, and this node enters its epoch")
		return
	}
	n.fenceOff()
	n.announceFork()
}

// fenceOff ends this node's part in Raft for good.
func (n *Node) fenceOff() {
	n.Fail(n.fencedOff(), false)
	_ = n.shutdownRaft() // Fail has said why
}

// tellPause is between two tries to reach who has not been told.
const tellPause = time.Second

// announceFork introduces this node to all members it knows, anew, until each has
// heard, so that one contact with the new home fences all of the old one.
func (n *Node) announceFork() {
	_, members, err := n.clusterTable()
	if err != nil {
		n.log.Warn("the other members are not told of the new home", "error", err)
		return
	}
	told := map[string]bool{n.id: true}
	for {
		for _, m := range members {
			if told[m.ID] {
				continue
			}
			n.parts.Transport.Disconnect(m.ID) // an introduction comes first on a connection
			ctx, cancel := context.WithTimeout(n.ctx, tellPause)
			_, err := n.parts.Transport.CallAddr(ctx, m.RaftAddr, methodPing, nil)
			cancel()
			var refused interface{ OfPeer() bool }
			told[m.ID] = err == nil || errors.As(err, &refused)
		}
		if len(told) > len(members) {
			return
		}
		if !retry.Sleep(n.ctx, tellPause) {
			return
		}
	}
}

// catchUpWith makes this node's log end as the one of p's source does. What comes is what
// its leader would have sent, so a node that goes no further is still what it was.
func (n *Node) catchUpWith(ctx context.Context, p command.Promotion) error {
	ctx, cancel := context.WithTimeout(ctx, levelLimit)
	defer cancel()
	index, term, err := n.lastHeld()
	if err != nil || index == p.Index && term == p.Term {
		return err
	}
	for {
		err := n.takeTail(ctx, p)
		if err == nil {
			break
		}
		if errors.Is(err, command.ErrStaleEpoch) {
			return err // the source follows another home
		}
		n.log.Warn("what goes furthest is not here yet", "from", p.Source, "error", err)
		if !retry.Sleep(ctx, time.Second) {
			return err
		}
	}
	index, term, err = n.lastHeld()
	if err == nil && (index != p.Index || term != p.Term) {
		err = fmt.Errorf("%s ended with entry %d of term %d, now this log ends with %d of term %d", p.Source, p.Index, p.Term, index, term)
	}
	return err
}

// committedTail asks a member for its log from an entry on.
type committedTail struct {
	From uint64 `json:"from"`
}

// tailPage answers it, with the first entries.
type tailPage struct {
	// First and Last bound the member's log.
	First   uint64      `json:"first"`
	Last    uint64      `json:"last"`
	Entries []*raft.Log `json:"entries"`
}

const tailBytes = 1 << 20 // of one page

func (n *Node) answerTail(t committedTail) (page tailPage, err error) {
	if page.First, page.Last, err = n.parts.Logs.Bounds(); err != nil || t.From < page.First {
		return page, err
	}
	size := 0
	for i := t.From; i <= page.Last && size < tailBytes; i++ {
		l := new(raft.Log)
		if err := n.parts.Log.GetLog(i, l); err != nil {
			return page, err
		}
		page.Entries = append(page.Entries, l)
		size += len(l.Data)
	}
	return page, nil
}

// takeTail puts the source's log in the place of this node's, behind what the state
// stands for, with a copy first when the source's log does not reach back that far.
func (n *Node) takeTail(ctx context.Context, p command.Promotion) error {
	holds, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	page, err := ask[tailPage](ctx, n.parts.Transport, p.SourceAddr, methodTail, committedTail{From: holds + 1})
	if err != nil {
		return err
	}
	if page.First > holds+1 || page.Last < holds+1 && p.Index > holds {
		if err := n.repairFrom(ctx, p.SourceAddr, false); err != nil {
			return err
		}
		if err := n.dropStaleLog(); err != nil {
			return err
		}
		if holds, err = n.lastHeldIndex(); err != nil {
			return err
		}
		if page, err = ask[tailPage](ctx, n.parts.Transport, p.SourceAddr, methodTail, committedTail{From: holds + 1}); err != nil {
			return err
		}
	}
	// The state alone, which holds nothing that was not committed, is what both logs
	// have in common for certain.
	if err := n.dropLog(ctx); err != nil {
		return err
	}
	for next := holds + 1; next <= p.Index; {
		if len(page.Entries) == 0 || page.Entries[0].Index != next {
			return fmt.Errorf("the log of %s has no entry %d", p.Source, next)
		}
		if err := n.parts.Log.StoreLogs(page.Entries); err != nil {
			return err
		}
		if next = page.Entries[len(page.Entries)-1].Index + 1; next <= p.Index {
			if page, err = ask[tailPage](ctx, n.parts.Transport, p.SourceAddr, methodTail, committedTail{From: next}); err != nil {
				return err
			}
		}
	}
	return nil
}

// fenceAfter calls decide while nothing else can fence this node. If decide succeeds, the node is
// fenced for the reason why, and the caller must restart it.
func (n *Node) fenceAfter(why error, decide func() error) error {
	n.learning.Lock()
	defer n.learning.Unlock()
	err := decide()
	if err == nil {
		n.fencedBecause.Store(&fencing{why})
	}
	return err
}
