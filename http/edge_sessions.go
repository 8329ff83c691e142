package http

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
)

// checkSessionIsHeld returns an error if this node is an edge, and would report a session as
// missing that may exist at another site.
func (x *Exchange) checkSessionIsHeld(id string) error {
	if !x.s.IsEdge() {
		return nil
	}
	look := func() error {
		_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			_, err := v.Session(id)
			return err
		})
		return err
	}
	if !guard.LacksSession(look()) {
		return nil // the request's own read reports any other error
	}
	// The session may belong to this site, and arrive with the state that the request asks for.
	if err := x.readBarrier(); err != nil || !guard.LacksSession(look()) {
		return err
	}
	return x.s.cfg.Edge.CheckSession(x.Context(), id)
}

// checkNodeIsAtSite returns command.ErrOutsideSubset if this node is an edge, and the named node is
// not an edge of the same site.
func (x *Exchange) checkNodeIsAtSite(name string) error {
	if !x.s.IsEdge() {
		return nil
	}
	edge, _, err := ReadFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (command.EdgeRecord, error) {
		return command.ReadEdge(v, name)
	})
	if site := x.s.status.Status().Site; err == nil && (edge.ID == "" || edge.Site != site) {
		err = command.ErrOutsideSubset.With("it has only the sessions of site %s, and %q is not an edge of that site", site, name)
	}
	return err
}
