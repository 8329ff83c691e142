package condition

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// The bounds of a node's report: the length of each list, and the bytes of a cause and of any other text.
const (
	maxReported      = 16
	maxReportedCause = 400
	maxReportedName  = 128
)

// settleTime is how long a general symptom must last before it is reported. Each start and election causes brief ones.
const settleTime = 5 * time.Second

// Sentence joins the causes of a node's conditions, for the Problem fields of the API.
func Sentence(list []command.Condition) string {
	causes := make([]string, len(list))
	for i, c := range list {
		causes[i] = c.Cause
	}
	return strings.Join(causes, "; ")
}

// Merge returns a new list with the first condition of each code and subject.
func Merge(lists ...[]command.Condition) (merged []command.Condition) {
	seen := map[identity]bool{}
	for _, c := range slices.Concat(lists...) {
		if !seen[identify(c)] {
			seen[identify(c)], merged = true, append(merged, c)
		}
	}
	return merged
}

// Outbox prepares a node's reports on itself. Its zero value is ready, and it is safe for concurrent use.
type Outbox struct {
	mu      sync.Mutex
	tracker Tracker
	last    *command.NodeHealth
	gist    string
}

// Report returns h in the form in which it is sent. It returns the same pointer until h changes in more than
// the numbers in its causes, so that a lasting condition causes no traffic.
func (o *Outbox) Report(h command.NodeHealth, now time.Time) *command.NodeHealth {
	o.mu.Lock()
	defer o.mu.Unlock()
	h.Conditions = slices.Clone(h.Conditions)
	o.tracker.Stamp(h.Conditions, now)
	h.Conditions = slices.DeleteFunc(h.Conditions, func(c command.Condition) bool {
		_, ok := reportable[c.Code]
		mustSettle := NotReady.Is(c) || Degraded.Is(c) || ReplicaStale.Is(c)
		return !ok || (mustSettle && now.Sub(c.Since).Abs() < settleTime)
	})
	report := Compact(&h)
	for i, c := range h.Conditions {
		h.Conditions[i].Cause = strings.Join(strings.FieldsFunc(c.Cause, func(r rune) bool { return !unicode.IsLetter(r) }), "")
	}
	if gist, err := json.Marshal(Compact(&h)); err == nil && string(gist) != o.gist {
		o.last, o.gist = report, string(gist)
	}
	return o.last
}

// Compact returns a copy of a report that is bounded in size, and lacks everything that [Accept] restores. h may be nil.
func Compact(h *command.NodeHealth) *command.NodeHealth {
	if h == nil {
		return nil
	}
	out := &command.NodeHealth{}
	for _, c := range firstReported(h.Conditions) {
		short := command.Condition{Code: shorten(c.Code, maxReportedName), Since: c.Since, Cause: shorten(c.Cause, maxReportedCause)}
		if reportable[c.Code] {
			short.Node, short.Site = shorten(c.Node, maxReportedName), shorten(c.Site, maxReportedName)
		}
		out.Conditions = append(out.Conditions, short)
	}
	if h.Safeguards != nil {
		out.Safeguards = map[string]bool{}
		for _, flag := range firstReported(slices.Sorted(maps.Keys(h.Safeguards))) {
			out.Safeguards[shorten(flag, maxReportedName)] = h.Safeguards[flag]
		}
	}
	if t := h.TLS; t != nil {
		out.TLS = &command.TLSState{
			Lifetime: shorten(t.Lifetime, maxReportedName), DefaultLifetime: t.DefaultLifetime, IssuesForHTTPS: t.IssuesForHTTPS,
			Name: shorten(t.Name, maxReportedName), Authorities: shortenAll(t.Authorities), WithRetiredCA: shortenAll(t.WithRetiredCA),
		}
	}
	return out
}

// Accept returns the report of the node from with complete conditions. The sender chooses neither their severity
// nor their remedy, and speaks only for itself, except that a member may name nodes outside the cluster. h may be nil.
func Accept(h *command.NodeHealth, from Subject, isMember bool, now time.Time) *command.NodeHealth {
	if h = Compact(h); h == nil {
		return nil
	}
	clockWrong := slices.ContainsFunc(h.Conditions, ClockWrong.Is)
	for i, c := range h.Conditions {
		peer := Node(c.Node, c.Site)
		if c.Node == "" {
			peer = Site(c.Site)
		}
		switch namesPeer, known := reportable[c.Code]; {
		case known && !namesPeer:
			h.Conditions[i] = kinds[c.Code].At(from, "%s", c.Cause)
		case known && isMember && peer.Name != Cluster.Name && siterules.NamePattern.MatchString(peer.Name):
			h.Conditions[i] = kinds[c.Code].At(peer, "%s", c.Cause)
		default:
			h.Conditions[i] = NodeProblem.At(from, "%s: %s", c.Code, c.Cause)
		}
		if !clockWrong && !c.Since.After(now) {
			h.Conditions[i].Since = c.Since
		}
	}
	return h
}

// Settings returns a report without its conditions, for a node that may no longer have them. h may be nil.
func Settings(h *command.NodeHealth) *command.NodeHealth {
	if h == nil {
		return nil
	}
	return &command.NodeHealth{Safeguards: h.Safeguards, TLS: h.TLS}
}

// SitesWithoutHealth returns a copy of sites without the members' reports, which only the leader needs.
func SitesWithoutHealth(sites []command.Site) []command.Site {
	sites = slices.Clone(sites)
	for i := range sites {
		sites[i].Servers = slices.Clone(sites[i].Servers)
		for j := range sites[i].Servers {
			sites[i].Servers[j].Health = nil
		}
	}
	return sites
}

// EdgesWithoutHealth is like [SitesWithoutHealth], for edges.
func EdgesWithoutHealth(all command.Edges) command.Edges {
	all.Edges = slices.Clone(all.Edges)
	for i := range all.Edges {
		all.Edges[i].Health = nil
	}
	return all
}

func firstReported[T any](list []T) []T { return list[:min(len(list), maxReported)] }

func shortenAll(names []string) (short []string) {
	for _, name := range firstReported(names) {
		short = append(short, shorten(name, maxReportedName))
	}
	return short
}

// shorten returns a copy of the first bytes of text, without the characters that could control a terminal.
func shorten(text string, limit int) string {
	return strings.Clone(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), limit)], "")))
}
