package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The leader lends each duty to one of the members that ask for it. It keeps the leases in memory, so that they make no
// revisions; holders tell a new leader what they have.

const (
	// dutyLease is how long a holder may be silent.
	dutyLease = 5 * time.Second
	// dutyGrace is how long a new leader waits for the holders, and a voter for a learner.
	dutyGrace = 3 * time.Second
	// dutyRoundTrip is the longest round trip over which a holder renews its lease in time.
	dutyRoundTrip = 1500 * time.Millisecond
	// dutyMemory is how long the leader keeps the report of a duty that nobody asks for.
	dutyMemory = 10 * time.Minute
)

type duties struct {
	mu     sync.Mutex
	held   map[string]time.Duration // guarded by mu: when this node last renewed each duty that it holds
	term   *clusterTime             // guarded by mu: the leadership that leases are of
	leases map[string]*lease        // guarded by mu
}

// lease is who has a duty. Times are of the steady clock.
type lease struct {
	holder        command.Member
	renewed, ends time.Duration
	report        []byte
	had           map[string]bool // ids of all its holders
}

type dutyClaim struct {
	Duty   string `json:"duty"`
	Holds  bool   `json:"holds"`
	Report []byte `json:"report"`
}

// Claim asks for a duty, or keeps it, and leaves a report with the leader unless that is empty. Every node that could do the
// work calls it about once a second. Learners are preferred. A lease is no fence: a holder that was cut off or paused may
// still be at work when the next one begins. A learner that is too far from the leader gets no duty.
func (n *Node) Claim(ctx context.Context, duty string, report []byte) (held bool, err error) {
	if n.RoundTrip() > dutyRoundTrip {
		n.duties.noteHeld(duty, false, n.cfg.Clock.Steady())
		return false, nil
	}
	held, err = askLeader(ctx, n.atLeader, methodClaimDuty, dutyClaim{duty, n.duties.holds(duty), report}, func(_ context.Context, c dutyClaim) (bool, error) {
		return n.lendDuty(n.id, c)
	})
	if err == nil {
		n.duties.noteHeld(duty, held, n.cfg.Clock.Steady())
	}
	return held, err
}

func (d *duties) holds(duty string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, held := d.held[duty]
	return held
}

// noteHeld records the result of a claim, and forgets the duties that this node no longer claims.
func (d *duties) noteHeld(duty string, held bool, now time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.held, func(name string, renewed time.Duration) bool { return name == duty || now-renewed > dutyMemory })
	if !held {
		return
	}
	if d.held == nil {
		d.held = map[string]time.Duration{}
	}
	d.held[duty] = now
}

// Duties lists the duties that have had a holder under this leader, by name.
func (n *Node) Duties(ctx context.Context) ([]command.Duty, error) {
	return askLeader(ctx, n.atLeader, methodDuties, struct{}{}, n.listDuties)
}

// withLeases calls fn with the leases locked, on the leader.
func (n *Node) withLeases(fn func(now time.Duration)) error {
	term, now := n.tenure(), n.cfg.Clock.Steady()
	d := &n.duties
	if term == nil {
		return command.ErrNotLeader
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.term != term {
		d.term, d.leases = term, map[string]*lease{}
	}
	maps.DeleteFunc(d.leases, func(_ string, l *lease) bool { return now-l.ends > dutyMemory })
	fn(now)
	return nil
}

func (n *Node) lendDuty(id string, c dutyClaim) (lent bool, err error) {
	members := n.parts.State.Members()
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id })
	if i < 0 {
		return false, nil
	}
	if rules, err := n.currentSiteRules(); err != nil || strings.HasPrefix(c.Duty, "job/") && rules.restriction(members[i].Site) != nil {
		return false, err
	}
	learns := func(m command.Member) bool { return m.Role != command.RoleVoter }
	err = n.withLeases(func(now time.Duration) {
		l := n.duties.leases[c.Duty]
		if l == nil {
			l = &lease{ends: now, had: map[string]bool{}}
			n.duties.leases[c.Duty] = l
		}
		switch {
		case l.holder.ID == id, l.holder.ID == "" && c.Holds, len(members) == 1:
			lent = true
		case now-n.duties.term.since < dutyGrace:
		case now < l.ends: // a learner relieves a voter, but not again once it has let the duty go
			lent = learns(members[i]) && !learns(l.holder) && !l.had[id]
		default:
			lent = learns(members[i]) || !slices.ContainsFunc(members, learns) || now-l.ends >= dutyGrace
		}
		if !lent {
			return
		}
		l.holder, l.renewed, l.ends, l.had[id] = members[i], now, now+dutyLease, true
		if len(c.Report) > 0 {
			l.report = c.Report
		}
	})
	return lent, err
}

// hasHeldDuty reports whether this leader has lent a member a duty whose name begins with prefix.
func (n *Node) hasHeldDuty(member, prefix string) (held bool) {
	_ = n.withLeases(func(_ time.Duration) { // a node that does not lead has lent none
		for name, l := range n.duties.leases {
			held = held || strings.HasPrefix(name, prefix) && l.had[member]
		}
	})
	return held
}

func (n *Node) listDuties(context.Context, struct{}) (all []command.Duty, err error) {
	err = n.withLeases(func(now time.Duration) {
		for _, name := range slices.Sorted(maps.Keys(n.duties.leases)) {
			if l := n.duties.leases[name]; l.holder.ID != "" {
				all = append(all, command.Duty{Name: name, Node: l.holder.Name, Site: l.holder.Site, Held: now < l.ends, Silent: now - l.renewed, Report: l.report})
			}
		}
	})
	return all, err
}

// AskJobs puts a question to Config.Jobs of a member, which may be this one.
func (n *Node) AskJobs(ctx context.Context, member string, question []byte) ([]byte, error) {
	return n.callOn(ctx, member, methodJobs, question, n.answerJobs)
}

func (n *Node) answerJobs(ctx context.Context, question []byte) ([]byte, error) {
	if n.cfg.Jobs == nil {
		return nil, errors.New("this node runs no jobs")
	}
	return n.cfg.Jobs(ctx, question)
}
