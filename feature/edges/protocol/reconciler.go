package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/store/edgedb"
)

// Reconciler makes a catalog equal to an upstream's, which may change meanwhile. It works in two
// passes. The first finds the entries that were changed or withdrawn, and the new ones that cannot
// wait. The second fetches the new tokens and sessions, however many there are.
type Reconciler struct {
	Catalog *edgedb.Catalog
	// OnlyAdditions is set in the second pass, when the catalog lacks only entries that may wait.
	OnlyAdditions bool
	// Differing lists the ranges that this pass has yet to compare, in ascending order. postponed
	// lists those that it leaves to the next.
	Differing, postponed []edgedb.NameRange
	// repeat is set if the upstream has left out further additions since the second pass was planned.
	repeat bool
}

// NewReconciler returns a Reconciler that closes a gap in c.
func NewReconciler(c *edgedb.Catalog, gap CatalogGap) *Reconciler {
	return &Reconciler{Catalog: c, OnlyAdditions: gap == GapAdditions, Differing: []edgedb.NameRange{{}}}
}

// Done reports whether the catalog equals the upstream's.
func (r *Reconciler) Done() bool { return len(r.Differing) == 0 }

// SafeDiff returns the changes that an edge with the stored catalog can apply before r is done.
func (r *Reconciler) SafeDiff(stored *edgedb.Catalog) edgedb.CatalogDiff {
	d := r.Catalog.DiffFrom(stored)
	if !r.OnlyAdditions {
		return edgedb.CatalogDiff{Delete: slices.DeleteFunc(d.Delete, func(name string) bool { return !standsAlone(name) })}
	}
	d.Delete = slices.DeleteFunc(d.Delete, func(name string) bool { return name == edgedb.EntryLost || name == edgedb.EntryPartial })
	if !IsPartial(stored) {
		d.Put = append(d.Put, edgedb.Entry{Name: edgedb.EntryPartial})
	}
	return d
}

// Request returns the probes for the first of the differing ranges, and removes those. The probes take
// about a quarter of a page, because those that a full page leaves open must be sent again.
func (r *Reconciler) Request(maxBytes int) CatalogRequest {
	req, size := CatalogRequest{MaxBytes: maxBytes, Additions: r.OnlyAdditions}, 0
	add := func(p Probe) { req.Probes, size = append(req.Probes, p), size+len(p.append(nil)) }
	for ; len(r.Differing) > 0 && size < maxBytes/4; r.Differing = r.Differing[1:] {
		names := r.Differing[0]
		if _, n := r.Catalog.Summarize(names); n > MaxListed {
			for _, part := range r.Catalog.Divide(names, min(probeFanOut, (n+MaxListed-1)/MaxListed)) {
				digest, _ := r.Catalog.Summarize(part)
				add(Probe{NameRange: part, Digest: digest})
			}
			continue
		}
		p := Probe{NameRange: names, Lists: true}
		r.Catalog.ScanRange(names, func(e edgedb.Entry, digest uint64) bool {
			p.Entries = append(p.Entries, Fingerprint{HashName(e.Name), digest})
			return true
		})
		add(p)
	}
	return req
}

// Receive applies the response to the last request to r.catalog.
func (r *Reconciler) Receive(req CatalogRequest, page CatalogPage) error {
	if len(page.Findings) != len(req.Probes) {
		return fmt.Errorf("it has responded to %d of %d probes", len(page.Findings), len(req.Probes))
	}
	var differing []edgedb.NameRange
	for i, p := range req.Probes {
		found, compared := page.Findings[i], p.NameRange
		if !p.Lists {
			if found.Differs {
				differing = append(differing, compared)
			}
			continue
		}
		if found.Rest != "" {
			if found.Rest < p.From || (p.To != "" && found.Rest >= p.To) {
				return fmt.Errorf("it has continued the range from %q to %q at %q", p.From, p.To, found.Rest)
			}
			differing, compared.To = append(differing, edgedb.NameRange{From: found.Rest, To: p.To}), found.Rest
		}
		if found.Differs {
			r.postponed = append(r.postponed, compared)
		}
		r.Catalog.ScanRange(compared, func(e edgedb.Entry, _ uint64) bool {
			if found.Current&1 == 0 {
				page.Diff.Delete = append(page.Diff.Delete, e.Name) // a changed entry is put again
			}
			found.Current >>= 1
			return true
		})
	}
	r.Catalog, r.Differing = r.Catalog.With(page.Diff), append(differing, r.Differing...)
	r.planNext(page.Gap)
	if r.Done() && r.Catalog.Digest() != page.Digest {
		return errors.New("its pages do not add up to its catalog")
	}
	return nil
}

// planNext begins the next pass if this one is complete, or starts over if the gap of a page requires it.
func (r *Reconciler) planNext(gap CatalogGap) {
	r.repeat = r.repeat || gap == GapAdditions
	switch {
	case gap == GapAny:
		*r = *NewReconciler(r.Catalog, GapAny)
	case !r.Done():
	case r.repeat:
		*r = *NewReconciler(r.Catalog, GapAdditions)
	default:
		slices.SortFunc(r.postponed, func(a, b edgedb.NameRange) int { return strings.Compare(a.From, b.From) })
		r.OnlyAdditions, r.Differing, r.postponed = true, r.postponed, nil
	}
}
