// Package share measures and paces the work of the tokens and login subjects that share a cluster.
//
// [Priority] pauses large work that holds up other teams, and a [Pacer] rations scarce history. A [Meter]
// records the requests of each owner at one node.
package share

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// Cost measures work for reports.
type Cost int64

// Request is the Cost of an ordinary request.
const Request Cost = 1 << 16

const (
	// accountLife is the number of calls of Meter.Sample after which an unused account is forgotten. It
	// outlasts the longest blocking query.
	accountLife = 70
	// maxClients is the number of owners whose requests a report lists.
	maxClients = 100
)

// Meter records which owners use one node. The zero value is ready to use.
type Meter struct {
	Priority Priority

	mu        sync.Mutex
	accounts  map[command.Owner]*Account
	sampled   [2]time.Time // when the current and the previous interval began
	resources []resource
}

type resource struct {
	name, unit string
	parts      []fair.Holdings
}

// Account holds the recent use that one owner has made of a node.
type Account struct {
	meter *Meter

	// These fields are guarded by Meter.mu.
	info      command.OwnerInfo
	intervals [2]counts // like Meter.sampled
	idle      int
	delayedAt time.Time
}

type counts struct {
	requests, delayed, rejected int64
	cost                        Cost // beyond that of ordinary requests
}

// Register adds a resource to the meter's reports.
func (m *Meter) Register(name, unit string, parts ...fair.Holdings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.resources = append(m.resources, resource{name, unit, parts})
}

// Begin counts a request, and returns the account of its owner.
func (m *Meter) Begin(info command.OwnerInfo) *Account {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.account(info)
	a.intervals[0].requests++
	return a
}

func (m *Meter) account(info command.OwnerInfo) *Account {
	owner := info.AccessorID.Owner()
	a := m.accounts[owner]
	if a == nil {
		if m.accounts == nil {
			m.accounts, m.sampled = map[command.Owner]*Account{}, [2]time.Time{time.Now(), time.Now()}
		}
		a = &Account{meter: m}
		m.accounts[owner] = a
	}
	a.info, a.idle = info, 0
	return a
}

// Charge records work beyond that of an ordinary request.
func (a *Account) Charge(cost Cost) {
	a.meter.mu.Lock()
	defer a.meter.mu.Unlock()
	a.intervals[0].cost, a.idle = a.intervals[0].cost+cost, 0
}

// Reject records a request that has exceeded a limit.
func (a *Account) Reject() {
	a.meter.mu.Lock()
	defer a.meter.mu.Unlock()
	a.intervals[0].rejected++
}

// Delay records that an operation of an owner was held back.
func (m *Meter) Delay(info command.OwnerInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.account(info)
	a.intervals[0].delayed, a.delayedAt = a.intervals[0].delayed+1, time.Now()
}

// DelayedWithin reports whether Meter.Delay was called within the last d.
func (a *Account) DelayedWithin(d time.Duration) bool {
	a.meter.mu.Lock()
	defer a.meter.mu.Unlock()
	return time.Since(a.delayedAt) < d
}

// Sample begins a new interval. Reports cover that interval and the previous one.
func (m *Meter) Sample(now time.Time) {
	holders, named := m.holdings(), map[command.Owner]bool{}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sampled = [2]time.Time{now, m.sampled[0]}
	for owner, a := range m.accounts {
		a.intervals = [2]counts{{}, a.intervals[0]}
		a.idle++
		if a.idle <= accountLife {
			continue
		}
		team := owner.Team(a.info.Root) // one account must remain to name a team that holds anything
		if named[team] || !slices.ContainsFunc(holders, func(h holding) bool { return h.held.Of(team) > 0 }) {
			delete(m.accounts, owner)
		}
		named[team] = true
	}
}

type holding struct {
	command.ResourceUsage
	held fair.Pool[command.Owner]
}

func (m *Meter) holdings() (all []holding) {
	m.mu.Lock()
	resources := m.resources
	m.mu.Unlock()
	for _, r := range resources {
		h := holding{Name: r.name, Unit: r.unit}
		for _, part := range r.parts {
			held, capacity := part.InUse()
			h.held.Merge(&held, 1)
			h.Capacity += capacity
		}
		all = append(all, h)
	}
	return all
}

// Describe returns what the meter knows about an owner, which may be nothing.
func (m *Meter) Describe(owner command.Owner) command.OwnerInfo {
	m.mu.Lock()
	defer m.mu.Unlock()
	if a := m.accounts[owner]; a != nil {
		return a.info
	}
	return command.OwnerInfo{}
}

// Report returns the use of the node with the given name.
func (m *Meter) Report(node string) command.Usage {
	var u command.Usage
	names := map[command.Owner]command.OwnerInfo{}
	m.mu.Lock()
	seconds := max(time.Since(m.sampled[1]).Seconds(), 1)
	for owner, a := range m.accounts {
		if team := owner.Team(a.info.Root); team == owner {
			names[owner] = a.info
		} else {
			names[team] = command.OwnerInfo{Root: a.info.Root}
		}
		for _, c := range a.intervals {
			if c != (counts{}) {
				u.Clients = append(u.Clients, command.ClientUsage{
					OwnerInfo: a.info, Requests: float64(c.requests) / seconds, Cost: (float64(c.requests) + float64(c.cost)/float64(Request)) / seconds,
					Delayed: float64(c.delayed) / seconds, Rejected: float64(c.rejected) / seconds,
				})
			}
		}
	}
	m.mu.Unlock()
	for _, h := range m.holdings() {
		h.Node = node
		u.Resources = append(u.Resources, Report(h.ResourceUsage, &h.held, func(o command.Owner) command.OwnerUsage {
			return command.OwnerUsage{OwnerInfo: names[o]}
		}))
	}
	return Combine(u)
}

// Combine merges reports, and adds up the rates of each owner.
func Combine(reports ...command.Usage) command.Usage {
	all := command.Usage{Resources: []command.ResourceUsage{}}
	clients := map[command.Owner]command.ClientUsage{}
	for _, u := range reports {
		all.Resources, all.Missing = append(all.Resources, u.Resources...), append(all.Missing, u.Missing...)
		for _, c := range u.Clients {
			sum := clients[c.AccessorID.Owner()]
			c.Requests, c.Cost, c.Delayed, c.Rejected = c.Requests+sum.Requests, c.Cost+sum.Cost, c.Delayed+sum.Delayed, c.Rejected+sum.Rejected
			clients[c.AccessorID.Owner()] = c
		}
	}
	all.Clients = slices.AppendSeq([]command.ClientUsage{}, maps.Values(clients))
	slices.SortFunc(all.Clients, func(a, b command.ClientUsage) int {
		return cmp.Or(cmp.Compare(b.Cost, a.Cost), cmp.Compare(a.AccessorID.Owner(), b.AccessorID.Owner()))
	})
	all.Clients = all.Clients[:min(len(all.Clients), maxClients)]
	slices.SortStableFunc(all.Resources, func(a, b command.ResourceUsage) int { return cmp.Compare(a.Node, b.Node) })
	slices.Sort(all.Missing)
	return all
}

// maxListed is the number of owners that a report lists for one resource.
const maxListed = 10

// Report completes r with the total and the largest users of p.
func Report(r command.ResourceUsage, p *fair.Pool[command.Owner], describe func(command.Owner) command.OwnerUsage) command.ResourceUsage {
	used := maps.Collect(p.All())
	owners := slices.SortedFunc(maps.Keys(used), func(a, b command.Owner) int {
		return cmp.Or(cmp.Compare(used[b], used[a]), cmp.Compare(a, b))
	})
	r.Used, r.Owners = p.Total(), []command.OwnerUsage{}
	for _, o := range owners[:min(len(owners), maxListed)] {
		u := describe(o)
		u.Used = used[o]
		r.Owners = append(r.Owners, u)
	}
	return r
}
