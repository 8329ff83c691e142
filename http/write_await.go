package http

import (
	"context"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// defaultAwait is how long a request waits for sites if it has no wait parameter.
	defaultAwait = 5 * time.Second
	// sitePollInterval is how often a waiting request checks the applied revisions of the servers.
	// The servers report them twice a second.
	sitePollInterval = 100 * time.Millisecond
)

// awaitedSites describes the sites that must have applied a write before the node responds.
type awaitedSites struct {
	none   bool // do not wait even for this node
	wanted bool
	site   string // empty means all sites
	wait   time.Duration
}

// parseAwait parses the await parameter. It fails for an unknown site, so that the error is
// reported before anything is written.
func (x *exchange) parseAwait() (a awaitedSites, err error) {
	a.none = x.q.get(paramAwait) == "none"
	if a.wanted = x.q.has(paramAwait) && !a.none; !a.wanted {
		return a, nil
	}
	if a.wait, err = x.siteWait(); err != nil {
		return a, err
	}
	v := x.q.get(paramAwait)
	if v == "all" {
		return a, nil
	}
	site, ok := strings.CutPrefix(v, "site:")
	if !ok || site == "" {
		return a, badRequest("Invalid await: " + strconv.Quote(v) + " must be none, all or site:NAME")
	}
	a.site = site
	_, err = x.s.appliedAt(x.r.Context(), site)
	return a, err
}

// siteWait returns how long the request may wait for sites or journals.
func (x *exchange) siteWait() (time.Duration, error) {
	wait, err := x.q.waiting()
	fill(&wait, defaultAwait)
	return wait, err
}

// awaitSites waits until the sites have applied a revision, and reports whether they have. It
// returns no error, because the write is already committed.
func (s *Server) awaitSites(ctx context.Context, a awaitedSites, revision uint64) bool {
	_, err := s.awaitSite(ctx, a.site, revision, a.wait)
	return err == nil
}

// siteApplied holds the applied revisions of the servers of a site.
type siteApplied struct {
	Site    string
	Applied uint64            // minimum over Servers
	Servers map[string]uint64 // by server ID
}

// getApplied serves GET /v1/sites/NAME/applied. It waits until all servers of the site have applied
// a revision.
func (s *Server) getApplied(x *exchange) error {
	site := strings.TrimSuffix(strings.TrimPrefix(x.r.URL.Path, "/v1/sites/"), "/applied")
	index, err := x.q.index()
	var wait time.Duration
	if err == nil {
		wait, err = x.siteWait()
	}
	if err != nil {
		return err
	}
	var a siteApplied
	err = x.whileAuthorized(x.r.Context(), func(ctx context.Context) (err error) {
		a, err = s.awaitSite(ctx, site, index, wait)
		return err
	})
	st := s.status.Status()
	x.statusHeaders(&st)
	if err != nil {
		return err
	}
	return x.replyValue(a)
}

// awaitSite waits until all servers of site have applied revision. An empty site means all sites.
// It returns command.ErrRevisionNotReached if that takes longer than wait.
func (s *Server) awaitSite(ctx context.Context, site string, revision uint64, wait time.Duration) (siteApplied, error) {
	late := time.NewTimer(wait)
	defer late.Stop()
	look := time.NewTicker(sitePollInterval)
	defer look.Stop()
	for {
		a, err := s.appliedAt(ctx, site)
		if err != nil || a.Applied >= revision {
			return a, err
		}
		select {
		case <-look.C:
		case <-late.C:
			return a, command.ErrRevisionNotReached.With("waited for revision %d, but the nodes of %s are at %d", revision, a.name(), a.Applied)
		case <-ctx.Done():
			return a, ctx.Err()
		case <-s.stopping.Done():
			return a, command.ErrStopping
		}
	}
}

func (a *siteApplied) name() string {
	if a.Site == "" {
		return "all sites"
	}
	return "site " + a.Site
}

// appliedAt returns the applied revisions of the servers of site, or of all servers if site is
// empty.
func (s *Server) appliedAt(ctx context.Context, site string) (siteApplied, error) {
	sites, _, err := s.status.Sites(ctx)
	if err != nil {
		return siteApplied{}, err
	}
	a := siteApplied{Site: site, Servers: map[string]uint64{}}
	for i := range sites {
		if site != "" && sites[i].Name != site {
			continue
		}
		for _, server := range sites[i].Servers {
			if len(a.Servers) == 0 || server.Applied < a.Applied {
				a.Applied = server.Applied
			}
			a.Servers[server.ID] = server.Applied
		}
	}
	if len(a.Servers) == 0 {
		return a, &problem{
			status: nethttp.StatusNotFound, code: codeUnknownSite,
			text: "No such site: " + strconv.Quote(site), hint: "list the sites with holdfast sites",
		}
	}
	return a, nil
}
