package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/edgedb"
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
	sent *edgedb.Catalog
	head edgedb.Head
	// begun is set once the edge has sent its position.
	begun bool
	// waitingSince is the time at which check first made the edge wait.
	waitingSince time.Time
}

// check returns an error if o has a partial catalog, and the edge at p may have tokens that this lacks.
// The edge would take them to be revoked. It gets no revocations while it waits, so after partialWait
// the error makes it look for another upstream.
func (c *catalogFeed) check(p *protocol.FollowStart, o *Offer) error {
	if !protocol.IsPartial(o.Catalog) || p.Catalog == 0 || p.Catalog == c.sent.Digest() || p.Catalog == o.Catalog.Digest() {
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
func (c *catalogFeed) begin(p *protocol.FollowStart, o *Offer) protocol.Update {
	u := protocol.Update{Head: &o.Head}
	c.begun = true
	switch {
	case p.Catalog == o.Catalog.Digest():
		c.sent = o.Catalog
	case p.Catalog == c.sent.Digest():
	case p.Catalog == 0:
		c.sent, u.NewCatalog = nil, true
	default:
		c.sent, u.Gap = o.Catalog, protocol.GapAny
	}
	var gap protocol.CatalogGap
	u.Catalog, gap = c.advance(o, protocol.InitialPage)
	u.Gap = max(u.Gap, gap)
	return u
}

// advance returns the changes of the catalog since the last call. It leaves out the new entries that
// may wait and exceed maxBytes, and everything if the other changes exceed maxUrgent.
func (c *catalogFeed) advance(o *Offer, maxBytes int) (d edgedb.CatalogDiff, gap protocol.CatalogGap) {
	old := c.sent
	c.sent, c.head = o.Catalog, o.Head
	d = o.Catalog.DiffFrom(old)
	urgent := 0
	for _, name := range d.Delete {
		urgent += len(name)
	}
	d.Put = slices.DeleteFunc(d.Put, func(e edgedb.Entry) (leaveOut bool) {
		switch _, had := old.Get(e.Name); {
		case had || !protocol.MayWait(e):
			urgent += protocol.EntrySize(e)
		case maxBytes > 0:
			maxBytes -= protocol.EntrySize(e)
		default:
			gap, leaveOut = protocol.GapAdditions, true
		}
		return leaveOut
	})
	if urgent > maxUrgent {
		return edgedb.CatalogDiff{}, protocol.GapAny
	}
	return d, gap
}

// page responds to the probes of an edge.
func (c *catalogFeed) page(o *Offer, req protocol.CatalogRequest) protocol.CatalogPage {
	page := protocol.CatalogPage{Head: o.Head, Digest: o.Catalog.Digest(), Findings: make([]protocol.Finding, len(req.Probes))}
	page.Diff, page.Gap = c.advance(o, req.MaxBytes)
	room := req.MaxBytes
	for i, p := range req.Probes {
		found := &page.Findings[i]
		if !p.Lists {
			digest, _ := o.Catalog.Summarize(p.NameRange)
			found.Differs = digest != p.Digest
			continue
		}
		o.Catalog.ScanRange(p.NameRange, func(e edgedb.Entry, digest uint64) bool {
			switch at := slices.IndexFunc(p.Entries, func(f protocol.Fingerprint) bool { return f.Digest == digest }); {
			case at >= 0:
				found.Current |= 1 << at
			case !req.Additions && protocol.MayWait(e) && !listsName(&p, e.Name):
				found.Differs = true
			case room > 0:
				page.Diff.Put, room = append(page.Diff.Put, e), room-protocol.EntrySize(e)
			default:
				found.Rest = e.Name
			}
			return found.Rest == ""
		})
	}
	return page
}

// listsName reports whether the edge has any version of the entry with the given name.
func listsName(p *protocol.Probe, name string) bool {
	if len(p.Entries) == 0 {
		return false
	}
	hash := protocol.HashName(name)
	return slices.ContainsFunc(p.Entries, func(f protocol.Fingerprint) bool { return f.Name == hash })
}

// protocol.CatalogPage serves protocol.MethodCatalog.
func (ss *session) catalogPage(ctx context.Context, b []byte) ([]byte, error) {
	req, err := protocol.DecodeCatalogRequest(b)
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
	defer o.View.Close()
	switch c := &ss.catalog; {
	case !c.begun:
		return nil, fmt.Errorf("%s must send its position before it asks for the catalog", ss.peer.Name)
	case o.Head.Epoch < c.head.Epoch || o.Head.CatalogRevision < c.head.CatalogRevision:
		return nil, errReplaced // an older catalog could bring back a revoked token
	}
	page := ss.catalog.page(o, req)
	return page.Encode(), nil
}
