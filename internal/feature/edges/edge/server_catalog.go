package edge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
)

const (
	// maxUrgent limits the size of the changes in a difference that cannot wait. They must arrive
	// together, so the limit is above the usual page.
	maxUrgent = 1 << 20
	// partialWait is how long an edge waits for a relay to complete its catalog.
	partialWait = 3 * time.Second
)

// catalogFeed is the upstream's record of an edge's catalog.
type catalogFeed struct {
	// sent is the catalog that the edge has once it has applied all that it was sent, and has closed
	// any gaps. head is the upstream's head at that time.
	sent *subset.Catalog
	head subset.Head
	// reconciles is false for an older edge, which needs each difference in one piece.
	reconciles bool
	// waitingSince is the time at which check first made the edge wait.
	waitingSince time.Time
}

// check returns an error if o has a partial catalog, and the edge at p may have tokens that this lacks.
// The edge would take them to be revoked. It gets no revocations while it waits, so after partialWait
// the error makes it look for another upstream.
func (c *catalogFeed) check(p *position, o *offer) error {
	if !isPartial(o.catalog) || p.Catalog == 0 || p.Catalog == c.sent.Digest() || p.Catalog == o.catalog.Digest() {
		c.waitingSince = time.Time{}
		return nil
	}
	const problem = "the relay is still fetching the site's tokens and sessions"
	if c.waitingSince.IsZero() {
		c.waitingSince = time.Now()
	} else if time.Since(c.waitingSince) >= partialWait {
		return errors.New(problem)
	}
	return command.ErrNotReady.With(problem)
}

// begin returns the part of a plan that takes an edge at p to the catalog of o.
func (c *catalogFeed) begin(p *position, o *offer) update {
	u := update{head: &o.head}
	c.reconciles = p.Reconciles
	switch {
	case p.Catalog == o.catalog.Digest():
		c.sent = o.catalog
	case p.Catalog == c.sent.Digest():
	case p.Catalog == 0 || !c.reconciles:
		c.sent, u.newCatalog = nil, true
	default:
		c.sent, u.gap = o.catalog, gapAny
	}
	var gap catalogGap
	u.catalog, gap = c.advance(o, initialPage)
	u.gap = max(u.gap, gap)
	return u
}

// advance returns the changes of the catalog since the last call. It leaves out the new entries that
// may wait and exceed maxBytes, and everything if the other changes exceed maxUrgent.
func (c *catalogFeed) advance(o *offer, maxBytes int) (d subset.CatalogDiff, gap catalogGap) {
	old := c.sent
	c.sent, c.head = o.catalog, o.head
	if d = o.catalog.DiffFrom(old); !c.reconciles {
		return d, gapNone
	}
	urgent := 0
	for _, name := range d.Delete {
		urgent += len(name)
	}
	d.Put = slices.DeleteFunc(d.Put, func(e subset.Entry) (leaveOut bool) {
		switch _, had := old.Get(e.Name); {
		case had || !mayWait(e):
			urgent += entrySize(e)
		case maxBytes > 0:
			maxBytes -= entrySize(e)
		default:
			gap, leaveOut = gapAdditions, true
		}
		return leaveOut
	})
	if urgent > maxUrgent {
		return subset.CatalogDiff{}, gapAny
	}
	return d, gap
}

// page responds to the probes of an edge.
func (c *catalogFeed) page(o *offer, req catalogRequest) catalogPage {
	page := catalogPage{head: o.head, digest: o.catalog.Digest(), findings: make([]finding, len(req.probes))}
	page.diff, page.gap = c.advance(o, req.maxBytes)
	room := req.maxBytes
	for i, p := range req.probes {
		found := &page.findings[i]
		if !p.lists {
			digest, _ := o.catalog.Summarize(p.NameRange)
			found.differs = digest != p.digest
			continue
		}
		o.catalog.ScanRange(p.NameRange, func(e subset.Entry, digest uint64) bool {
			switch at := slices.IndexFunc(p.entries, func(f fingerprint) bool { return f.digest == digest }); {
			case at >= 0:
				found.current |= 1 << at
			case !req.additions && mayWait(e) && !p.listsName(e.Name):
				found.differs = true
			case room > 0:
				page.diff.Put, room = append(page.diff.Put, e), room-entrySize(e)
			default:
				found.rest = e.Name
			}
			return found.rest == ""
		})
	}
	return page
}

// listsName reports whether the edge has any version of the entry with the given name.
func (p *probe) listsName(name string) bool {
	if len(p.entries) == 0 {
		return false
	}
	hash := hashName(name)
	return slices.ContainsFunc(p.entries, func(f fingerprint) bool { return f.name == hash })
}

// catalogPage serves methodCatalog.
func (ss *session) catalogPage(ctx context.Context, b []byte) ([]byte, error) {
	req, err := decodeCatalogRequest(b)
	if err != nil {
		return nil, err
	}
	done, err := ss.scanning(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	o, err := ss.open()
	if err != nil {
		return nil, err
	}
	defer o.view.Close()
	switch c := &ss.catalog; {
	case !c.reconciles:
		return nil, fmt.Errorf("%s must send its position before it asks for the catalog", ss.peer.Name)
	case o.head.Epoch < c.head.Epoch || o.head.CatalogRevision < c.head.CatalogRevision:
		return nil, errReplaced // an older catalog could bring back a revoked token
	}
	page := ss.catalog.page(o, req)
	return page.encode(), nil
}
