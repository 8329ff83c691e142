package node

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// leadership follows Raft's state. Raft's notifications can be missed or come
// late, so each one only makes it look at the truth, and so does a ticker.
func (n *Node) leadership() {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	var term uint64 // in which this node leads; 0: it does not
	for {
		now := uint64(0)
		if n.isLeader() {
			now = n.raft.CurrentTerm()
		}
		if now != term {
			if term != 0 {
				n.endLeading()
			}
			if now != 0 && !n.beginLeading(now) {
				now = 0 // lost it again; look once more
			}
			term = now
			n.notify()
		}
		if term != 0 {
			n.prefer()
		}
		select {
		case <-n.raft.LeaderCh():
		case <-tick.C:
		case <-n.ctx.Done():
			if term != 0 {
				n.endLeading()
			}
			return
		}
	}
}

// beginLeading lets writes in behind the term's first command and waits until
// that is applied. It returns false when leadership was lost meanwhile.
func (n *Node) beginLeading(term uint64) bool {
	n.parts.Transport.SetLeading(true)
	n.reports.clear() // one that came in as a former term ended would show who is there as dead
	n.trustOwnContents()
	entry := command.Append(command.NewEntry(0), &command.Term{})
	stamp, wall := n.stamp()
	command.SetTime(entry, stamp, wall)
	command.SetTerm(entry, term)
	f := n.apply(entry)
	n.group.Lead(term)
	n.notify()
	if err := n.wait(f); err != nil || n.parts.FSM.Term() != term {
		n.group.NoteRefusal()
		n.endLeading()
		return false
	}
	base, _ := n.parts.State.Stamp()
	n.setTenure(&clusterTime{base: base, since: n.cfg.Clock.Steady(), steady: n.cfg.Clock.Steady})
	n.timers.Begin(term)
	n.beginPilot(term)
	n.preference.begin(n.cfg.Clock.Steady(), n.cfg.LeaderHoldOff)
	n.log.Info("leading", "term", term)
	return true
}

func (n *Node) endLeading() {
	n.group.End()
	n.timers.End()
	n.endPilot()
	n.setTenure(nil)
	n.dropProof()
	n.parts.Transport.SetLeading(false)
	n.reports.clear()
	n.log.Info("no longer leading")
}
