package edge

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// A recovery may lose the change that gave a site some of its prefixes. The cluster cannot verify that, so it
// does not feed them. Rather than delete them, the edge keeps serving its replica until an operator chooses
// the site's keys. Meanwhile it applies all of the catalog except edgedb.EntrySubset, whose ModifyRevision is
// that of the last choice. The repair of a corrupt replica waits too, because it would delete the prefixes.

// losesPrefixes reports whether the catalog next withdraws keys that the edge serves only because of a recovery.
func (f *feedReader) losesPrefixes(next *edgedb.Catalog) bool {
	state := f.cfg.Replica.State()
	e, _ := next.Get(edgedb.EntrySubset)
	return e.ModifyRevision <= cmp.Or(f.loss.LostAfter, state.Head.Revision) && !next.Subset().Includes(state.Served()) &&
		f.loss.Loses(state.Head.Revision, next) &&
		f.knowsOutages() // older members record no choices
}

// awaitKeyChoice follows only the catalog for as long as the edge keeps lost prefixes.
func (f *feedReader) awaitKeyChoice(ctx context.Context) error {
	f.status.setCaughtUp(false)
	if f.once {
		return errors.New(f.lostPrefixesReason())
	}
	f.log.Error(f.lostPrefixesReason())
	period := protocol.RemoteWait
	if f.from.link.PeerIsEdge {
		period = protocol.SiblingWait
	}
	for f.keepsLostPrefixes.Load() {
		if !retry.Sleep(ctx, period) {
			return ctx.Err()
		}
		if f.from.link.PeerIsEdge && !f.stillLeadsHome(ctx) {
			return errNoPath
		}
		if err := f.refreshCatalog(ctx, 0); err != nil {
			return err
		}
	}
	return errRestart
}

var plainShellWord = regexp.MustCompile(`^[\w./-]+$`)

// lostPrefixesReason describes an edge while Edge.keepsLostPrefixes is set.
func (e *Edge) lostPrefixesReason() string {
	text := command.EdgeKeepsLostPrefixes + "; repeat the policy change, or run holdfast sites set " + e.cfg.Self.Site
	for _, prefix := range e.cfg.Replica.State().Wanted() {
		if prefix == "" {
			return text + " --allow expose --unrestricted (or --prefix '' to keep its write limits)"
		}
		if !plainShellWord.MatchString(prefix) {
			prefix = "'" + strings.ReplaceAll(prefix, "'", `'\''`) + "'"
		}
		text += " --prefix " + prefix
	}
	return text + " --allow expose"
}
