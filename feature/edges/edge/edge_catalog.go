package edge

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

// closeGap reconciles the edge's catalog with the upstream's, if u has a gap. It stores its progress
// as it goes, and changes u to the update that completes the catalog.
func (f *feedReader) closeGap(ctx context.Context, u *protocol.Update) error {
	if u.Gap == protocol.GapNone {
		return nil
	}
	if u.Head == nil {
		return fmt.Errorf("%s sent a part of a catalog without a head", f.from.link.Peer.Name)
	}
	f.status.setCaughtUp(false)
	r, head := protocol.NewReconciler(u.CatalogAfter(f.cfg.Replica.State().Catalog), u.Gap), *u.Head
	for link := f.from.link; !r.Done(); {
		if err := f.storeProgress(ctx, r, head); err != nil {
			return err
		}
		req, began := r.Request(f.pageBytes()), time.Now()
		page, err := protocol.DecodeCatalogPage(link.Call(ctx, protocol.MethodCatalog, req.Encode(), 0))
		if err == nil {
			err = r.Receive(req, page)
		}
		if err != nil {
			return fmt.Errorf("fetch the site's tokens and sessions from %s: %w", link.Peer.Name, err)
		}
		if slices.ContainsFunc(page.Findings, func(f protocol.Finding) bool { return f.Rest != "" }) {
			f.page.note(time.Since(began), link.RoundTrip())
		}
		head = page.Head
	}
	u.Catalog, u.NewCatalog, u.Gap = r.Catalog.DiffFrom(f.cfg.Replica.State().Catalog), false, protocol.GapNone
	u.Head = new(u.Head.WithCatalogOf(head))
	return nil
}

// storeProgress applies as much of an unfinished reconciliation as is safe. upstream is the head of
// the upstream.
func (f *feedReader) storeProgress(ctx context.Context, r *protocol.Reconciler, upstream edgedb.Head) error {
	state := f.cfg.Replica.State()
	head := state.Head
	if r.OnlyAdditions {
		// The edge has every revocation up to this revision, and must not take an older catalog.
		head.CatalogRevision = upstream.CatalogRevision
	}
	// Waiting for the disk would abandon the reconciliation before its lost security changes are reported.
	defer func(was bool) { f.unwritable = was }(f.unwritable)
	f.unwritable = true
	if err := f.store(ctx, step{head: head}, &protocol.Update{Catalog: r.SafeDiff(state.Catalog)}); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil // a corrupt file gets the whole difference with its repair
}
