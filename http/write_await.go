package http

import (
	"context"
	"maps"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

const (
	// defaultAwait is how long a request waits for sites if it has no wait parameter.
	defaultAwait = 5 * time.Second
	// sitePollInterval is how often a waiting request checks the applied revisions of a few nodes.
	// Members report them twice a second. See pollInterval for the other two constants.
	sitePollInterval    = 100 * time.Millisecond
	sitePollPerNode     = 500 * time.Microsecond
	maxSitePollInterval = 2 * time.Second
	// sitePollGrace is how long a poll may continue after the wait is over.
	sitePollGrace = time.Second
	// maxEdgeQueries is the number of patterns above which a poll asks once for all edges, instead
	// of once for each pattern.
	maxEdgeQueries = 4
	// maxMissingSites is the maximum number of sites that a response names as lacking a write.
	maxMissingSites = 20
	// AllSites is the pattern that matches every site.
	AllSites = "*"
)

// siteSet holds site selectors, and has the sites that any of them matches.
type siteSet []string

// parseSiteSet parses a comma-separated list of selectors. It returns nil if any is empty.
func parseSiteSet(list string) (set siteSet, err error) {
	for text := range strings.SplitSeq(list, ",") {
		selector, err := ParseSelector(text)
		if selector == "" {
			return nil, err
		}
		set = append(set, selector)
	}
	return set, nil
}

func (set siteSet) has(site string, labels command.Labels) bool {
	return slices.ContainsFunc(set, func(selector string) bool { return siterules.SelectsSite(selector, site, labels) })
}

// awaitedSites describes the sites that must have applied a write before the node responds.
type awaitedSites struct {
	none     bool // do not wait even for this node
	wanted   bool
	sites    siteSet
	wait     time.Duration
	excluded *excludedSites
}

// parseAwait parses the await parameter. It fails for a selector that matches no site, so
// that the error is reported before anything is written.
func (x *Exchange) parseAwait() (a awaitedSites, err error) {
	v := x.Query.Get(ParamAwait)
	a.none = v == "none"
	a.wanted = x.Query.Has(ParamAwait) && !a.none
	if !a.wanted {
		return a, nil
	}
	if a.wait, err = x.siteWait(); err != nil {
		return a, err
	}
	if v == "all" {
		a.sites = siteSet{AllSites}
		a.excluded = x.newExcludedSites(a.sites)
		return a, nil
	}
	list, ok := strings.CutPrefix(v, "site:")
	if a.sites, err = parseSiteSet(list); ok && err != nil {
		return a, err
	}
	if !ok || a.sites == nil {
		return a, BadRequest("Invalid await: " + strconv.Quote(v) + " must be none, all or site:NAME").
			Advise("NAME may be a pattern, a label or a list, as in site:shop-*,region=north,east")
	}
	a.excluded = x.newExcludedSites(a.sites)
	return a, x.s.checkSitesExist(x.Context(), a.sites)
}

// siteWait returns how long the request may wait for sites or journals.
func (x *Exchange) siteWait() (time.Duration, error) {
	wait, err := x.Query.waiting()
	fill(&wait, defaultAwait)
	return wait, err
}

// checkSitesExist returns an error unless each selector matches a site. It asks for the
// edges only if the members leave a doubt.
func (s *Server) checkSitesExist(ctx context.Context, set siteSet) error {
	p := newSiteProgress()
	err := s.addMembers(ctx, set, p)
	if rest := p.unmatched(set); err == nil && len(rest) > 0 {
		err = s.addEdges(ctx, rest, p)
	}
	if err != nil {
		return err
	}
	return p.checkMatches(set)
}

// getApplied serves GET /v1/sites/NAME/applied. It waits until all nodes of the sites have applied
// a revision.
func (s *Server) getApplied(x *Exchange) error {
	name := strings.TrimSuffix(strings.TrimPrefix(x.Request.URL.Path, "/v1/sites/"), "/applied")
	index, err := x.Query.Index()
	var wait time.Duration
	if err == nil {
		wait, err = x.siteWait()
	}
	var set siteSet
	if err == nil {
		set, err = parseSiteSet(name)
	}
	if err == nil && set == nil {
		err = BadRequest("Invalid site: " + strconv.Quote(name) + " contains an empty name")
	}
	if err != nil {
		return err
	}
	var p siteProgress
	err = x.WhileAuthorized(x.Context(), func(ctx context.Context) (err error) {
		p, err = s.awaitSites(ctx, set, index, wait)
		return err
	})
	st := s.status.Status()
	x.statusHeaders(&st)
	if err != nil {
		var a command.Awaited
		p.noteMissing(&a, index)
		x.missingHeaders(a)
		return err
	}
	return x.ReplyValue(struct {
		Site    string
		Applied uint64
		Servers map[string]uint64
	}{name, p.applied(), p.byNode})
}

// missingHeaders sets the headers that name and count the sites that lack a revision.
func (x *Exchange) missingHeaders(a command.Awaited) {
	if a.MissingCount > 0 {
		x.SetHeader("X-Holdfast-Missing-Sites", a.MissingSites)
		x.SetHeader("X-Holdfast-Missing-Count", strconv.Itoa(a.MissingCount))
	}
	if a.ClonedEdges != "" {
		x.SetHeader("X-Holdfast-Cloned-Edges", a.ClonedEdges)
	}
}

// awaitSites waits until all nodes of the sites have applied revision. It returns
// command.ErrRevisionNotReached if that takes longer than wait. With an error, it also returns the
// last progress that it has seen.
func (s *Server) awaitSites(ctx context.Context, set siteSet, revision uint64, wait time.Duration) (last siteProgress, err error) {
	deadline := time.Now().Add(wait)
	polls, cancel := context.WithDeadline(ctx, deadline.Add(sitePollGrace))
	defer cancel()
	for {
		began := time.Now()
		p, err := s.progressOf(polls, set)
		// A poll that fails is repeated, because it may only have lost its connection to a member.
		if _, noSuchSite := AsProblem(err); noSuchSite || (err == nil && p.applied() >= revision) {
			return p, err
		}
		if err == nil {
			last = p
		}
		switch late := time.Until(deadline) <= 0; {
		case late && last.byNode != nil:
			return last, command.ErrRevisionNotReached.With("waited for revision %d, but the nodes of site %s are at %d",
				revision, strings.Join(set, ","), last.applied())
		case late:
			return last, command.ErrRevisionNotReached.With("waited for revision %d, but the progress of the nodes is unknown: %v", revision, err)
		}
		select {
		case <-time.After(min(pollInterval(time.Since(began), len(last.byNode)), time.Until(deadline))):
		case <-ctx.Done():
			return last, ctx.Err()
		case <-s.stopping.Done():
			return last, command.ErrStopping
		}
	}
}

// pollInterval returns the pause after a poll that took the given time and covered the given number
// of nodes. It grows with both, so that waiting writers do not keep the members busy.
func pollInterval(took time.Duration, nodes int) time.Duration {
	return min(max(sitePollInterval, 4*took, time.Duration(nodes)*sitePollPerNode), maxSitePollInterval)
}

// siteProgress holds the applied revisions of the members and edges of some sites.
type siteProgress struct {
	byNode    map[string]uint64 // by ID
	bySite    map[string]uint64 // the minimum over the site's nodes
	labels    command.SiteLabels
	cloned    map[string]bool // the names of the cloned edges
	withEdges map[string]bool // the sites that have an edge
}

func newSiteProgress() siteProgress {
	return siteProgress{
		byNode:    map[string]uint64{},
		bySite:    map[string]uint64{},
		labels:    command.SiteLabels{},
		cloned:    map[string]bool{},
		withEdges: map[string]bool{},
	}
}

func (p siteProgress) add(site string, labels command.Labels, id string, applied uint64) {
	p.byNode[id], p.labels[site] = applied, labels
	if lowest, ok := p.bySite[site]; !ok || applied < lowest {
		p.bySite[site] = applied
	}
}

// applied returns the revision that all sites have applied. There must be at least one site.
func (p siteProgress) applied() uint64 { return slices.Min(slices.Collect(maps.Values(p.bySite))) }

// behind returns the sites that lack a revision, in order.
func (p siteProgress) behind(revision uint64) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.bySite)), func(site string) bool { return p.bySite[site] >= revision })
}

// noteMissing sets the fields of a that describe the sites that lack a revision.
func (p siteProgress) noteMissing(a *command.Awaited, revision uint64) {
	sites := p.behind(revision)
	a.MissingSites, a.MissingCount, a.ClonedEdges = joinFirst(sites), len(sites), joinFirst(slices.Sorted(maps.Keys(p.cloned)))
}

// joinFirst returns a comma-separated list of at most maxMissingSites names.
func joinFirst(names []string) string {
	return strings.Join(names[:min(len(names), maxMissingSites)], ",")
}

// unmatched returns the selectors in set that match none of the sites.
func (p siteProgress) unmatched(set siteSet) siteSet {
	return slices.DeleteFunc(slices.Clone(set), func(pattern string) bool {
		if _, ok := p.bySite[pattern]; ok {
			return true
		}
		for site := range p.bySite {
			if siterules.SelectsSite(pattern, site, p.labels[site]) {
				return true
			}
		}
		return false
	})
}

// checkMatches returns an error if a selector in set matches none of the sites.
func (p siteProgress) checkMatches(set siteSet) error {
	if rest := p.unmatched(set); len(rest) > 0 {
		return &Problem{
			Status: nethttp.StatusNotFound, Code: codeUnknownSite,
			Text: "No such site: " + strconv.Quote(rest[0]), Hint: "list the sites with holdfast nodes",
		}
	}
	return nil
}

// progressOf returns the progress of the sites in set, each of which must exist.
func (s *Server) progressOf(ctx context.Context, set siteSet) (siteProgress, error) {
	p := newSiteProgress()
	if err := s.addMembers(ctx, set, p); err != nil {
		return p, err
	}
	if err := s.addEdges(ctx, set, p); err != nil {
		return p, err
	}
	return p, p.checkMatches(set)
}

func (s *Server) addMembers(ctx context.Context, set siteSet, p siteProgress) error {
	sites, _, err := s.status.Sites(ctx)
	for _, site := range sites {
		if set.has(site.Name, site.Labels) {
			for _, server := range site.Servers {
				p.add(site.Name, site.Labels, server.ID, server.Applied)
			}
		}
		if err == nil && len(site.DroppedNodes) > 0 {
			err = s.addDropped(ctx, set, site.DroppedNodes, p)
		}
	}
	return err
}

// addDropped adds the learners that still serve although they are no longer members. They get no writes.
func (s *Server) addDropped(ctx context.Context, set siteSet, nodes []string, p siteProgress) error {
	_, err := s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		labels, err := command.ReadSiteLabels(v)
		for _, node := range nodes {
			if site, _, _ := strings.Cut(node, "/"); set.has(site, labels[site]) {
				p.add(site, labels[site], node, 0)
			}
		}
		return err
	})
	return err
}

func (s *Server) addEdges(ctx context.Context, set siteSet, p siteProgress) error {
	queries := set
	if len(set) > maxEdgeQueries {
		queries = siteSet{AllSites}
	}
	for _, pattern := range queries {
		all, err := s.cfg.Edges.Edges(ctx, pattern)
		if err != nil {
			return err
		}
		for _, e := range all.Edges {
			if set.has(e.Site, e.Labels) {
				p.add(e.Site, e.Labels, e.ID, e.Applied)
				p.withEdges[e.Site] = true
				if e.Cloned {
					p.cloned[e.Name] = true
				}
			}
		}
	}
	return nil
}
