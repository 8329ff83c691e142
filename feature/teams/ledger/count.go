package ledger

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// ProtectedHistory is the age up to which a heavy writer is slowed down instead of displacing the changes of
// others. Protecting all of Retention.Age would hold a busy cluster to a small part of its throughput.
const ProtectedHistory = 5 * time.Minute

// count follows the state, and knows who uses what as of one revision.
type count struct {
	// stored is the revision at which held was last counted from scratch, or 0 if that must be done.
	stored, reached uint64
	held            [accounting.ResourceWrites]fair.Pool[command.Owner]
	// history covers Retention.Age, and protected at most ProtectedHistory. undoable is its part that changes keys.
	history, protected, undoable window[command.Owner]
	hourly                       window[string]
	// tokens holds the size of each owner's tokens, and names describes the owners that have any or use anything.
	tokens fair.Pool[command.Owner]
	names  map[command.Owner]command.OwnerInfo
	// changed lists the owners whose root has changed since the ledger last copied the teams.
	changed []command.Owner
}

func newCount(keep command.Retention) count {
	all := window[command.Owner]{length: keep.Age, size: int64(min(keep.Bytes, math.MaxInt64/2))}
	recent := window[command.Owner]{length: min(keep.Age, ProtectedHistory), size: all.size}
	return count{history: all, protected: recent, undoable: recent, hourly: window[string]{length: time.Hour}, names: map[command.Owner]command.OwnerInfo{}}
}

// catchUp reads the revisions that the state has now.
func (n *count) catchUp(ctx context.Context, state State, quotas *Quotas) (err error) {
	add := func(c accounting.Charge) { n.add(&c, quotas) }
	if n.reached == 0 {
		n.reached, _ = state.HistoryStart(command.Retention{Age: max(n.history.length, time.Hour), Bytes: math.MaxUint64}) // otherwise read all of it
	}
	for target := state.Revision(); n.reached < min(target, state.Revision()) || (n.stored == 0 && target > 0); {
		if n.stored == 0 {
			clear(n.held[:])
			n.tokens = fair.Pool[command.Owner]{}
			if n.stored, err = state.StoredCharges(add); err != nil {
				return err
			}
		}
		if n.reached, err = state.Charges(n.reached, n.stored, add); err != nil {
			n.stored = 0
		}
		if err = cmp.Or(ctx.Err(), err); err != nil && !errors.Is(err, command.ErrCompacted) {
			return err
		}
	}
	return nil
}

func (n *count) add(c *accounting.Charge, quotas *Quotas) {
	if c.Token != nil {
		n.addToken(c.Token, c.Bytes)
		return
	}
	owner := accounting.OwnerOf(c.Author)
	if _, known := n.names[owner]; !known && owner != 0 {
		a := command.DecodeAuthor(c.Author)
		n.names[owner] = command.OwnerInfo{AccessorID: a.Accessor, Description: strings.Clone(a.Token)}
	}
	if c.Root != "" && owner != 0 && n.names[owner].Root == "" {
		info := n.names[owner]
		info.Root = c.Root
		n.names[owner], n.changed = info, append(n.changed, owner)
	}
	if c.Resource != accounting.ResourceHistory {
		n.held[c.Resource].Add(owner, c.Bytes)
		return
	}
	n.history.add(owner, c.Bytes, c)
	n.protected.add(owner, c.Bytes, c)
	if c.Key != "" {
		n.undoable.add(owner, c.Bytes, c)
		for prefix := range quotas.containing(c.Key) {
			n.hourly.add(prefix, c.Written, c)
		}
	}
}

func (n *count) addToken(t *accounting.StoredToken, size int64) {
	owner := t.Accessor.Owner()
	n.tokens.Add(owner, size)
	if t.AuthMethod != "" {
		n.held[accounting.ResourceLogins].Add(owner, size)
	}
	if size > 0 || n.tokens.Of(owner) == 0 {
		if n.names[owner].Root != t.Root {
			n.changed = append(n.changed, owner)
		}
		n.names[owner] = command.OwnerInfo{AccessorID: t.Accessor, Description: t.Description, Root: t.Root}
	}
}

func (n *count) teamOf(o command.Owner) command.Owner { return o.Team(n.names[o].Root) }

// byTeam returns the amounts in p by team.
func (n *count) byTeam(p *fair.Pool[command.Owner]) (teams fair.Pool[command.Owner]) {
	for owner, used := range p.All() {
		teams.Add(n.teamOf(owner), used)
	}
	return teams
}

// report completes r with the largest teams in p, and with their members.
func (n *count) report(r command.ResourceUsage, p *fair.Pool[command.Owner]) command.ResourceUsage {
	teams := n.byTeam(p)
	return share.Report(r, &teams, func(team command.Owner) command.OwnerUsage {
		var own fair.Pool[command.Owner]
		for owner, used := range p.All() {
			if n.teamOf(owner) == team {
				own.Add(owner, used)
			}
		}
		members := share.Report(r, &own, func(o command.Owner) command.OwnerUsage { return command.OwnerUsage{OwnerInfo: n.names[o]} }).Owners
		if len(members) == 1 {
			return members[0]
		}
		return command.OwnerUsage{Root: members[0].Root, Members: members}
	})
}

// forget drops the changes that are too old at the time now, or that precede the compaction point.
func (n *count) forget(now command.Stamp, oldest uint64) {
	parts := len(n.history.parts)
	for _, w := range []*window[command.Owner]{&n.history, &n.protected, &n.undoable} {
		w.forget(now, oldest)
	}
	n.hourly.forget(now, 0)
	if len(n.history.parts) == parts {
		return
	}
	for o := range n.names {
		if n.history.Of(o) == 0 && n.tokens.Of(o) == 0 && !slices.ContainsFunc(n.held[:], func(p fair.Pool[command.Owner]) bool { return p.Of(o) != 0 }) {
			delete(n.names, o)
			n.changed = append(n.changed, o)
		}
	}
}
