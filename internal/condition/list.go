package condition

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// identity tells the conditions of a list apart.
type identity struct{ code, subject string }

func identify(c command.Condition) identity { return identity{c.Code, c.Subject} }

var severities = []command.Severity{command.SeverityCritical, command.SeverityWarning, command.SeverityNote}

// Leading returns the conditions that no other one explains, most urgent first. A cause explains a symptom
// if its subject is the symptom's subject, node or site, or the whole cluster. The symptom of a whole site is also
// explained by a cause at one of its nodes. Of several conditions with the
// same code and subject, the first is kept.
func Leading(all []command.Condition) []command.Condition {
	present, list := map[identity]bool{}, []command.Condition{}
	atSite := map[identity]bool{}
	for _, c := range all {
		atSite[identity{c.Code, c.Site}] = true
		if !present[identify(c)] {
			present[identify(c)], list = true, append(list, c)
		}
	}
	list = slices.DeleteFunc(list, func(c command.Condition) bool {
		for _, cause := range KindOf(c).ExplainedBy {
			if c.Node == "" && c.Site != "" && atSite[identity{cause.Code, c.Site}] {
				return true
			}
			for _, subject := range []string{c.Subject, c.Node, c.Site, Cluster.Name} {
				if subject != "" && present[identity{cause.Code, subject}] {
					return true
				}
			}
		}
		return false
	})
	slices.SortFunc(list, func(a, b command.Condition) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
			compareKinds(KindOf(a), KindOf(b)), cmp.Compare(a.Subject, b.Subject))
	})
	return list
}

// Tracker remembers when conditions began. Its zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	since map[identity]time.Time
}

// Stamp sets Since where it is missing, and forgets the conditions that are not in the list.
func (t *Tracker) Stamp(list []command.Condition, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	since := map[identity]time.Time{}
	for i, c := range list {
		list[i].Since = cmp.Or(c.Since, t.since[identify(c)], now.UTC().Truncate(time.Second))
		if known := t.since[identify(c)]; list[i].Since.Sub(known).Abs() <= time.Second { // a start that is derived from an age wavers
			list[i].Since = known
		}
		since[identify(c)] = list[i].Since
	}
	t.since = since
}
