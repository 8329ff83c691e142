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

// duties grants task leases on the leader, and claims them for this node.
type duties struct {
	*env
	state      StateReader
	cluster    *clusterView
	authorizer interface{ currentSiteRules() (*siteRules, error) }
	router     *router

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

// Claim implements [Node.Claim].
func (tk *duties) Claim(ctx context.Context, duty string, report []byte) (held bool, err error) {
	if tk.cluster.RoundTrip() > dutyRoundTrip {
		tk.noteHeld(duty, false, tk.cfg.Clock.Steady())
		return false, nil
	}
	held, err = askLeader(ctx, tk.router.atLeader, methodClaimDuty, dutyClaim{duty, tk.holds(duty), report}, func(_ context.Context, c dutyClaim) (bool, error) {
		return tk.lendDuty(tk.id, c)
	})
	if err == nil {
		tk.noteHeld(duty, held, tk.cfg.Clock.Steady())
	}
	return held, err
}

func (tk *duties) holds(duty string) bool {
	tk.mu.Lock()
	defer tk.mu.Unlock()
	_, held := tk.held[duty]
	return held
}

// noteHeld records the result of a claim, and forgets the duties that this node no longer claims.
func (tk *duties) noteHeld(duty string, held bool, now time.Duration) {
	tk.mu.Lock()
	defer tk.mu.Unlock()
	maps.DeleteFunc(tk.held, func(name string, renewed time.Duration) bool { return name == duty || now-renewed > dutyMemory })
	if !held {
		return
	}
	if tk.held == nil {
		tk.held = map[string]time.Duration{}
	}
	tk.held[duty] = now
}

// Duties implements [Node.Duties].
func (tk *duties) Duties(ctx context.Context) ([]command.Duty, error) {
	return askLeader(ctx, tk.router.atLeader, methodDuties, struct{}{}, tk.listDuties)
}

// withLeases calls fn with the leases locked, on the leader.
func (tk *duties) withLeases(fn func(now time.Duration)) error {
	term, now := tk.cluster.tenure(), tk.cfg.Clock.Steady()
	if term == nil {
		return command.ErrNotLeader
	}
	tk.mu.Lock()
	defer tk.mu.Unlock()
	if tk.term != term {
		tk.term, tk.leases = term, map[string]*lease{}
	}
	maps.DeleteFunc(tk.leases, func(_ string, l *lease) bool { return now-l.ends > dutyMemory })
	fn(now)
	return nil
}

func (tk *duties) lendDuty(id string, c dutyClaim) (lent bool, err error) {
	members := tk.state.Members()
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id })
	if i < 0 {
		return false, nil
	}
	if rules, err := tk.authorizer.currentSiteRules(); err != nil || strings.HasPrefix(c.Duty, "job/") && rules.restriction(members[i].Site) != nil {
		return false, err
	}
	learns := func(m command.Member) bool { return m.Role != command.RoleVoter }
	err = tk.withLeases(func(now time.Duration) {
		l := tk.leases[c.Duty]
		if l == nil {
			l = &lease{ends: now, had: map[string]bool{}}
			tk.leases[c.Duty] = l
		}
		switch {
		case l.holder.ID == id, l.holder.ID == "" && c.Holds, len(members) == 1:
			lent = true
		case now-tk.term.since < dutyGrace:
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
func (tk *duties) hasHeldDuty(member, prefix string) (held bool) {
	_ = tk.withLeases(func(_ time.Duration) { // a node that does not lead has lent none
		for name, l := range tk.leases {
			held = held || strings.HasPrefix(name, prefix) && l.had[member]
		}
	})
	return held
}

func (tk *duties) listDuties(context.Context, struct{}) (all []command.Duty, err error) {
	err = tk.withLeases(func(now time.Duration) {
		for _, name := range slices.Sorted(maps.Keys(tk.leases)) {
			if l := tk.leases[name]; l.holder.ID != "" {
				all = append(all, command.Duty{Name: name, Node: l.holder.Name, Site: l.holder.Site, Held: now < l.ends, Silent: now - l.renewed, Report: l.report})
			}
		}
	})
	return all, err
}

// AskJobs implements [Node.AskJobs].
func (tk *duties) AskJobs(ctx context.Context, member string, question []byte) ([]byte, error) {
	return tk.router.callOn(ctx, member, methodJobs, question, tk.answerJobs)
}

func (tk *duties) answerJobs(ctx context.Context, question []byte) ([]byte, error) {
	if tk.cfg.Jobs == nil {
		return nil, errors.New("this node runs no jobs")
	}
	return tk.cfg.Jobs(ctx, question)
}
