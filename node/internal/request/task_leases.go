package request

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// The leader leases each task to one of the members that claim it. It keeps the leases in memory
// only, so that they create no revisions. After a change of leader, the holders report their leases
// to the new one.

const (
	// taskGrace is how long a new leader waits for the previous holders before it grants leases to
	// others. It is also how long a free task is kept for a learner before a voter gets it.
	taskGrace = 3 * time.Second
	// taskMaxRoundTrip is the longest round trip to the leader at which a holder can still renew
	// its lease in time.
	taskMaxRoundTrip = 1500 * time.Millisecond
	// taskMemory is how long a task and its report are remembered after the last claim.
	taskMemory = 10 * time.Minute
)

// TaskLeases grants task leases on the leader, and claims them for this node.
type TaskLeases struct {
	*core.Env
	state      core.StateReader
	cluster    *core.ClusterView
	authorizer *Authorizer
	router     *core.Router

	mu     sync.Mutex
	held   map[string]time.Duration // guarded by mu; when this node last renewed each of its leases
	term   *core.ClusterTime        // guarded by mu; the leadership in which leases were granted
	leases map[string]*lease        // guarded by mu
}

// lease records which member runs a task. Its times are on the monotonic clock.
type lease struct {
	holder        command.Member
	renewed, ends time.Duration
	report        []byte
	had           map[string]bool // IDs of all members that have held the lease
}

// TaskClaim is the request of MethodClaimTask.
type TaskClaim struct {
	Task   string `json:"duty"`
	Holds  bool   `json:"holds"`
	Report []byte `json:"report"`
}

// Claim acquires or renews the lease on a task, and reports whether this node holds it. If report
// is not empty and the lease is granted, the leader stores it for [TaskLeases.TaskLeases]. Every node that
// could run the task calls Claim about once a second. The leader prefers learners, but a learner
// whose round trip to the leader is too long never claims a lease.
//
// A lease does not guarantee mutual exclusion. A holder that was cut off or suspended may still be
// working when the next holder starts.
func (tk *TaskLeases) Claim(ctx context.Context, task string, report []byte) (held bool, err error) {
	// The backup, mirrors and jobs read history, so they would stall until the end of a backfill.
	lacksHistory := tk.Cfg.Self.Role == command.RoleLearner && tk.state.HistoryFrom() > 0
	if lacksHistory || tk.cluster.RoundTrip() > taskMaxRoundTrip {
		tk.noteHeld(task, false, tk.Cfg.Clock.Monotonic())
		return false, nil
	}
	claim := TaskClaim{task, tk.holds(task), report}
	held, err = tk.router.AskLeader(ctx, peerproto.MethodClaimTask, claim, func(_ context.Context, c TaskClaim) (bool, error) {
		return tk.GrantLease(tk.ID, c)
	})
	if err == nil {
		tk.noteHeld(task, held, tk.Cfg.Clock.Monotonic())
	}
	return held, err
}

func (tk *TaskLeases) holds(task string) bool {
	tk.mu.Lock()
	defer tk.mu.Unlock()
	_, held := tk.held[task]
	return held
}

// noteHeld records the result of a claim, and forgets the tasks that this node no longer claims.
func (tk *TaskLeases) noteHeld(task string, held bool, now time.Duration) {
	tk.mu.Lock()
	defer tk.mu.Unlock()
	maps.DeleteFunc(tk.held, func(name string, renewed time.Duration) bool { return name == task || now-renewed > taskMemory })
	if !held {
		return
	}
	if tk.held == nil {
		tk.held = map[string]time.Duration{}
	}
	tk.held[task] = now
}

// TaskLeases implements node.Node.TaskLeases.
func (tk *TaskLeases) TaskLeases(ctx context.Context) ([]command.TaskLease, error) {
	return tk.router.AskLeader(ctx, peerproto.MethodTasks, struct{}{}, tk.ListTasks)
}

// withLeases removes long-expired leases and calls fn while holding mu. It returns
// command.ErrNotLeader if this node is not the leader.
func (tk *TaskLeases) withLeases(fn func(now time.Duration)) error {
	term, now := tk.cluster.Tenure(), tk.Cfg.Clock.Monotonic()
	if term == nil {
		return command.ErrNotLeader
	}
	tk.mu.Lock()
	defer tk.mu.Unlock()
	if tk.term != term {
		tk.term, tk.leases = term, map[string]*lease{}
	}
	maps.DeleteFunc(tk.leases, func(_ string, l *lease) bool { return now-l.ends > taskMemory })
	fn(now)
	return nil
}

// GrantLease serves MethodClaimTask on the leader. It reports whether the member with the given ID now holds the
// lease. Learners are preferred, to keep the work away from the voters.
func (tk *TaskLeases) GrantLease(id string, c TaskClaim) (lent bool, err error) {
	members := tk.state.Members()
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id })
	if i < 0 {
		return false, nil
	}
	if rules, err := tk.authorizer.CurrentSiteRules(); err != nil || (strings.HasPrefix(c.Task, "job/") && rules.Restriction(members[i].Site) != nil) {
		return false, err
	}
	learns := func(m command.Member) bool { return m.Role != command.RoleVoter }
	err = tk.withLeases(func(now time.Duration) {
		l := tk.leases[c.Task]
		if l == nil {
			l = &lease{ends: now, had: map[string]bool{}}
			tk.leases[c.Task] = l
		}
		switch {
		case l.holder.ID == id, l.holder.ID == "" && c.Holds, len(members) == 1:
			lent = true
		case now-tk.term.Since < taskGrace:
		case now < l.ends: // a learner takes over from a voter, unless it has lost this lease before
			lent = learns(members[i]) && !learns(l.holder) && !l.had[id]
		default:
			lent = learns(members[i]) || !slices.ContainsFunc(members, learns) || now-l.ends >= taskGrace
		}
		if !lent {
			return
		}
		l.holder, l.renewed, l.ends, l.had[id] = members[i], now, now+tasklease.Duration, true
		if len(c.Report) > 0 {
			l.report = c.Report
		}
	})
	return lent, err
}

// hasHeldTask reports whether this leader has ever granted the given member a lease on a task whose
// name starts with prefix.
func (tk *TaskLeases) hasHeldTask(member, prefix string) (held bool) {
	_ = tk.withLeases(func(_ time.Duration) { // a non-leader has granted no leases
		for name, l := range tk.leases {
			held = held || (strings.HasPrefix(name, prefix) && l.had[member])
		}
	})
	return held
}

// ListTasks serves MethodTasks on the leader.
func (tk *TaskLeases) ListTasks(context.Context, struct{}) (all []command.TaskLease, err error) {
	err = tk.withLeases(func(now time.Duration) {
		for _, name := range slices.Sorted(maps.Keys(tk.leases)) {
			if l := tk.leases[name]; l.holder.ID != "" {
				all = append(all, command.TaskLease{
					Name:   name,
					Node:   l.holder.Name,
					Site:   l.holder.Site,
					Held:   now < l.ends,
					Silent: now - l.renewed,
					Report: l.report,
				})
			}
		}
	})
	return all, err
}
