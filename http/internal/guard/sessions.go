package guard

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// MayUseSession checks that the token has write access to the session's node. A session that does
// not exist needs no permission.
func (g *Guard) MayUseSession(ctx context.Context, id string) error {
	node, foreign, err := g.findSession(ctx, id)
	switch {
	case err != nil:
		return err
	case foreign:
		return command.ErrSessionNotFound.With("no session with that ID belongs to this token")
	case node == "":
		return nil
	}
	return g.Need(acl.Write, acl.Session, node)
}

// mayLockWith rejects a lock with a session from outside of the token's root, as if the session did not exist.
func (g *Guard) mayLockWith(ctx context.Context, id string) error {
	if g.Identity().Root == "" {
		return nil
	}
	_, foreign, err := g.findSession(ctx, id)
	if err == nil && foreign {
		err = command.ErrInvalidSession
	}
	return err
}

// findSession returns the node of a session, or "" if there is no such session. foreign reports
// whether the session was created under a different root prefix than the token's.
func (g *Guard) findSession(ctx context.Context, id string) (node string, foreign bool, err error) {
	err = g.readSession(ctx, id, func(_ command.View, s *command.Session) error {
		if node, foreign = s.Node, !g.KnowsSession(s); foreign {
			return command.ErrSessionNotFound
		}
		return nil
	})
	return node, foreign, err
}

// readSession calls fn if a session exists. An edge does not find the sessions of other sites, and
// leaves the decision about those to the leader.
func (g *Guard) readSession(ctx context.Context, id string, fn func(command.View, *command.Session) error) error {
	for _, mode := range [...]command.ReadMode{command.ReadStale, command.ReadConsistent} { // it may not have reached this replica yet
		_, err := g.Unguarded.Read(ctx, command.ReadOptions{Mode: mode}, func(v command.View) error {
			s, err := v.Session(id)
			if err != nil {
				return err
			}
			return fn(v, &s)
		})
		if !LacksSession(err) {
			return err
		}
	}
	return nil
}

// KnowsSession reports whether a session is visible under the token's root prefix. A token without
// a root sees all sessions.
func (g *Guard) KnowsSession(s *command.Session) bool {
	root := g.Identity().Root
	return root == "" || s.Root == root
}

// RenewSession implements Store.
func (g *Guard) RenewSession(ctx context.Context, id string) (command.Session, error) {
	if err := g.MayUseSession(ctx, id); err != nil {
		return command.Session{}, err
	}
	return g.Unguarded.RenewSession(ctx, id)
}

// mayEndSession is like MayUseSession, but also protects the sessions of other teams, which rules for node names
// cannot tell apart. An administrator may end any session.
func (g *Guard) mayEndSession(ctx context.Context, id string) error {
	who := g.Identity()
	if who.Root != "" || who.IsAdministrator() {
		return g.MayUseSession(ctx, id)
	}
	var node string
	var foreign bool
	err := g.readSession(ctx, id, func(v command.View, s *command.Session) error {
		node, foreign = s.Node, !who.MayUnder(acl.Write, s.Root) && s.Root != ""
		details, ok := v.(acl.SessionDetails)
		if foreign || !ok { // an edge leaves the decision to the leader
			return nil
		}
		if creator := details.SessionCreator(id); creator != nil && creator.Accessor.Owner() == who.ID.Owner() {
			return nil
		}
		return details.ClaimsOf(id, func(key string) bool { foreign = !who.May(acl.Write, acl.Key, key); return !foreign })
	})
	if err == nil && node != "" {
		err = g.Need(acl.Write, acl.Session, node)
	}
	if err == nil && foreign {
		return g.Deny("key:write' on the keys of the session", "", nil,
			"the session belongs to another application; check its ID, or use a token with operator:write")
	}
	return err
}

// LacksSession reports whether err means that this node's replica lacks a session. An edge has only
// the sessions of its own site.
func LacksSession(err error) bool {
	return errors.Is(err, command.ErrSessionNotFound) || errors.Is(err, command.ErrOutsideSubset)
}
