package edge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
)

// closeGap reconciles the edge's catalog with the upstream's, if u has a gap. It stores its progress
// as it goes, and changes u to the update that completes the catalog.
func (f *follower) closeGap(ctx context.Context, u *update) error {
	if u.gap == gapNone {
		return nil
	}
	if u.head == nil {
		return fmt.Errorf("%s sent a part of a catalog without a head", f.from.link.Peer.Name)
	}
	f.status.setLevel(false)
	r, head := newReconciler(u.catalogAfter(f.cfg.Replica.State().Catalog), u.gap), *u.head
	for link := f.from.link; !r.done(); {
		if err := f.storeProgress(ctx, r, head); err != nil {
			return err
		}
		req, began := r.request(f.pageBytes()), time.Now()
		page, err := decodeCatalogPage(link.Call(ctx, methodCatalog, req.encode(), 0))
		if err == nil {
			err = r.receive(req, page)
		}
		if err != nil {
			return fmt.Errorf("fetch the site's tokens and sessions from %s: %w", link.Peer.Name, err)
		}
		if slices.ContainsFunc(page.findings, func(f finding) bool { return f.rest != "" }) {
			f.page.note(time.Since(began), link.RoundTrip())
		}
		head = page.head
	}
	u.catalog, u.newCatalog, u.gap = r.catalog.DiffFrom(f.cfg.Replica.State().Catalog), false, gapNone
	u.head = new(u.head.WithCatalogOf(head))
	return nil
}

// storeProgress applies as much of an unfinished reconciliation as is safe. upstream is the head of
// the upstream.
func (f *follower) storeProgress(ctx context.Context, r *reconciler, upstream subset.Head) error {
	state := f.cfg.Replica.State()
	head := state.Head
	if r.onlyAdditions {
		// The edge has every revocation up to this revision, and must not take an older catalog.
		head.CatalogRevision = upstream.CatalogRevision
	}
	// Waiting for the disk would abandon the reconciliation before its lost security changes are reported.
	defer func(was bool) { f.unwritable = was }(f.unwritable)
	f.unwritable = true
	if err := f.store(ctx, head, nil, &update{catalog: r.safeDiff(state.Catalog)}); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil // a corrupt file gets the whole difference with its repair
}

// reconciler makes a catalog equal to an upstream's, which may change meanwhile. It works in two
// passes. The first finds the entries that were changed or withdrawn, and the new ones that cannot
// wait. The second fetches the new tokens and sessions, however many there are.
type reconciler struct {
	catalog *subset.Catalog
	// onlyAdditions is set in the second pass, when the catalog lacks only entries that may wait.
	onlyAdditions bool
	// differing lists the ranges that this pass has yet to compare, in ascending order. postponed
	// lists those that it leaves to the next.
	differing, postponed []subset.NameRange
	// repeat is set if the upstream has left out further additions since the second pass was planned.
	repeat bool
}

func newReconciler(c *subset.Catalog, gap catalogGap) *reconciler {
	return &reconciler{catalog: c, onlyAdditions: gap == gapAdditions, differing: []subset.NameRange{{}}}
}

func (r *reconciler) done() bool { return len(r.differing) == 0 }

// safeDiff returns the changes that an edge with the stored catalog can apply before r is done.
func (r *reconciler) safeDiff(stored *subset.Catalog) subset.CatalogDiff {
	d := r.catalog.DiffFrom(stored)
	if !r.onlyAdditions {
		return subset.CatalogDiff{Delete: slices.DeleteFunc(d.Delete, func(name string) bool { return !standsAlone(name) })}
	}
	d.Delete = slices.DeleteFunc(d.Delete, func(name string) bool { return name == subset.EntryLost || name == subset.EntryPartial })
	if !isPartial(stored) {
		d.Put = append(d.Put, subset.Entry{Name: subset.EntryPartial})
	}
	return d
}

// request returns the probes for the first of the differing ranges, and removes those. The probes take
// about a quarter of a page, because those that a full page leaves open must be sent again.
func (r *reconciler) request(maxBytes int) catalogRequest {
	req, size := catalogRequest{maxBytes: maxBytes, additions: r.onlyAdditions}, 0
	add := func(p probe) { req.probes, size = append(req.probes, p), size+len(p.append(nil)) }
	for ; len(r.differing) > 0 && size < maxBytes/4; r.differing = r.differing[1:] {
		names := r.differing[0]
		if _, n := r.catalog.Summarize(names); n > maxListed {
			for _, part := range r.catalog.Divide(names, min(probeFanOut, (n+maxListed-1)/maxListed)) {
				digest, _ := r.catalog.Summarize(part)
				add(probe{NameRange: part, digest: digest})
			}
			continue
		}
		p := probe{NameRange: names, lists: true}
		r.catalog.ScanRange(names, func(e subset.Entry, digest uint64) bool {
			p.entries = append(p.entries, fingerprint{hashName(e.Name), digest})
			return true
		})
		add(p)
	}
	return req
}

// receive applies the response to the last request to r.catalog.
func (r *reconciler) receive(req catalogRequest, page catalogPage) error {
	if len(page.findings) != len(req.probes) {
		return fmt.Errorf("it has responded to %d of %d probes", len(page.findings), len(req.probes))
	}
	var differing []subset.NameRange
	for i, p := range req.probes {
		found, compared := page.findings[i], p.NameRange
		if !p.lists {
			if found.differs {
				differing = append(differing, compared)
			}
			continue
		}
		if found.rest != "" {
			if found.rest < p.From || p.To != "" && found.rest >= p.To {
				return fmt.Errorf("it has continued the range from %q to %q at %q", p.From, p.To, found.rest)
			}
			differing, compared.To = append(differing, subset.NameRange{From: found.rest, To: p.To}), found.rest
		}
		if found.differs {
			r.postponed = append(r.postponed, compared)
		}
		r.catalog.ScanRange(compared, func(e subset.Entry, _ uint64) bool {
			if found.current&1 == 0 {
				page.diff.Delete = append(page.diff.Delete, e.Name) // a changed entry is put again
			}
			found.current >>= 1
			return true
		})
	}
	r.catalog, r.differing = r.catalog.With(page.diff), append(differing, r.differing...)
	r.planNext(page.gap)
	if r.done() && r.catalog.Digest() != page.digest {
		return errors.New("its pages do not add up to its catalog")
	}
	return nil
}

// planNext begins the next pass if this one is complete, or starts over if the gap of a page requires it.
func (r *reconciler) planNext(gap catalogGap) {
	r.repeat = r.repeat || gap == gapAdditions
	switch {
	case gap == gapAny:
		*r = *newReconciler(r.catalog, gapAny)
	case !r.done():
	case r.repeat:
		*r = *newReconciler(r.catalog, gapAdditions)
	default:
		slices.SortFunc(r.postponed, func(a, b subset.NameRange) int { return strings.Compare(a.From, b.From) })
		r.onlyAdditions, r.differing, r.postponed = true, r.postponed, nil
	}
}
