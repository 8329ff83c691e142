package sitereport

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// grace is how long after two missed repetitions a report becomes silent.
const grace = 10 * time.Second

// Table holds the reports of all sites at the leader. It is safe for concurrent use.
type Table struct {
	id      uint64
	now     func() time.Duration
	changed wake.Signal

	mu     sync.Mutex
	serial uint64               // guarded by mu; that of the last ticket
	sites  map[string]*siteRows // guarded by mu
}

// siteRows holds the reports of one site.
type siteRows struct {
	rows map[rowKey]*row
	last map[string]lastMessage // by node
}

type rowKey struct {
	node string
	program
}

type row struct {
	Entry
	// heard is when the report was last known to hold, and expires when it becomes silent.
	heard, expires time.Duration
	// received is when its node last sent it, and first when it first did.
	received, first time.Duration
}

// lastMessage describes the newest message of a node.
type lastMessage struct {
	serial, sequence uint64
	arrived          time.Duration
}

// NewTable returns an empty table that reads a monotonic clock with now.
func NewTable(now func() time.Duration) *Table {
	return &Table{id: rand.Uint64() | 1, now: now, sites: map[string]*siteRows{}}
}

// Changed returns a channel that is closed at the next change of a report's state or index.
func (t *Table) Changed() <-chan struct{} { return t.changed.Wait() }

// Receive stores a message whose Site and Node the caller has verified. urgent asks the node for frequent repetitions.
func (t *Table) Receive(m Message, urgent bool) (Response, error) {
	if err := m.validate(); err != nil {
		return Response{}, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	t.serial++
	res := Response{Ticket: Ticket{t.id, t.serial, now}}
	if m.Ticket.Table != t.id {
		return res, nil
	}

	s := t.sites[m.Site]
	if s == nil {
		s = &siteRows{rows: map[rowKey]*row{}, last: map[string]lastMessage{}}
		t.sites[m.Site] = s
	}
	if last := s.last[m.Node]; cmp.Or(cmp.Compare(m.Ticket.Serial, last.serial), cmp.Compare(m.Sequence, last.sequence)) < 0 {
		return res, nil
	}
	s.last[m.Node] = lastMessage{m.Ticket.Serial, m.Sequence, now}

	res.Interval = idleInterval
	if urgent {
		res.Interval = urgentInterval
	}

	sent := min(now, m.Ticket.Issued+m.Held-m.Held/driftShare)
	changed := s.silenceMissing(&m, now)
	for i, e := range m.Entries {
		key, r := rowKey{m.Node, e.program()}, &row{e, sent - e.Age - e.Age/driftShare, sent + 2*res.Interval + grace, now, now}
		old := s.rows[key]
		if old != nil {
			r.first = old.first
			r.inheritFailure(&old.Entry)
		} else if !s.makeRoom(e.FailedIndex > 0) {
			res.Refused = append(res.Refused, i)
			continue
		}
		if e.State == command.SiteSilent {
			r.expires = r.heard
		}
		r.expire(now)
		s.rows[key] = r
		differs := old == nil || old.State != r.State || old.Index != r.Index || old.FailedIndex != r.FailedIndex
		changed = changed || differs
	}

	if changed {
		t.changed.Notify()
	}
	return res, nil
}

// expire makes the report silent if that is due, and reports whether its state has changed.
func (r *row) expire(now time.Duration) bool {
	if now < r.expires || r.State == command.SiteSilent {
		return false
	}
	r.State = command.SiteSilent
	return true
}

// silenceMissing silences the reports that the sender of m has forgotten in a restart.
func (s *siteRows) silenceMissing(m *Message, now time.Duration) (changed bool) {
	for key, r := range s.rows {
		if key.node == m.Node && !slices.ContainsFunc(m.Entries, func(e Entry) bool { return e.program() == key.program }) {
			r.expires = min(r.expires, now)
			changed = r.expire(now) || changed
		}
	}
	return changed
}

// makeRoom reports whether another report fits. It may evict a silent report, or for a failure a
// current one, but never one with a failure.
func (s *siteRows) makeRoom(forFailure bool) bool {
	if len(s.rows) < maxPerSite {
		return true
	}
	var victim rowKey
	var oldest *row
	for key, r := range s.rows {
		evictable := r.FailedIndex == 0 && (forFailure || r.State == command.SiteSilent)
		if evictable && (oldest == nil || r.expires < oldest.expires) {
			victim, oldest = key, r
		}
	}
	if oldest != nil {
		delete(s.rows, victim)
	}
	return oldest != nil
}

// Sweep signals the reports that have become silent, and drops those that have long been silent.
func (t *Table) Sweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for site, s := range t.sites {
		for key, r := range s.rows {
			if r.expire(now) {
				t.changed.Notify()
			}
			if now-r.received > retention {
				delete(s.rows, key)
			}
		}
		maps.DeleteFunc(s.last, func(_ string, m lastMessage) bool { return now-m.arrived > retention })
		if len(s.last) == 0 {
			delete(t.sites, site)
		}
	}
}

// Sites returns the sorted names of the sites that have reported.
func (t *Table) Sites() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.sites))
}

// History is the part of a command.View that tells which revisions belong to the cluster.
type History interface {
	Revision() uint64
	Given(revision uint64) error
	Restored() uint64
	Advanced() uint64
}

// Of returns the reports of a site, ordered by prefix, node and name. An index that may not be from
// the history h is omitted, which makes its report silent.
func (t *Table) Of(site string, h History) []command.SiteReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, now := t.sites[site], t.now()
	if s == nil {
		return nil
	}
	lost := func(index uint64) bool { return index > h.Revision() || h.Given(index) != nil }
	all := make([]command.SiteReport, 0, len(s.rows))
	for key, r := range s.rows {
		if r.expire(now) {
			t.changed.Notify()
		}
		report := command.SiteReport{
			Site:      site,
			Node:      key.node,
			Prefix:    r.Prefix,
			Report:    r.Report,
			Age:       now - r.heard,
			Known:     now - r.first,
			Partial:   r.Partial,
			Recurring: r.Recurring,
		}
		// Before a restore or a recovery from a rollback, the same index may have meant other values.
		if lost(r.Index) || r.Revision < max(h.Restored(), h.Advanced()) {
			report.State, report.Index = command.SiteSilent, 0
		}
		if !lost(r.FailedIndex) {
			report.FailedIndex, report.Failure = r.FailedIndex, r.Failure
		}
		all = append(all, report)
	}
	slices.SortFunc(all, func(a, b command.SiteReport) int {
		return cmp.Or(cmp.Compare(a.Prefix, b.Prefix), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Index, b.Index))
	})
	return all
}
