package http

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// mayUseSession checks that the token has write access to the session's node. A session that does
// not exist needs no permission.
func (g *guard) mayUseSession(ctx context.Context, id string) error {
	node, foreign, err := g.findSession(ctx, id)
	switch {
	case err != nil:
		return err
	case foreign:
		return command.ErrSessionNotFound.With("no session with that ID belongs to this token")
	case node == "":
		return nil
	}
	return g.need(acl.Write, acl.Session, node)
}

// mayLockWith rejects a lock with a session from outside of the token's root, as if the session did not exist.
func (g *guard) mayLockWith(ctx context.Context, id string) error {
	if g.identity().Root == "" {
		return nil
	}
	_, foreign, err := g.findSession(ctx, id)
	if err == nil && foreign {
		err = command.ErrInvalidSession
	}
	return err
}

// findSession returns the node of a session, or "" if there is no such session. foreign reports
// whether the session was created under a different root prefix than the token's. An edge
// does not find the sessions of other sites, and leaves the decision about those to the leader.
func (g *guard) findSession(ctx context.Context, id string) (node string, foreign bool, err error) {
	look := func(mode command.ReadMode) error {
		_, err := g.store.Read(ctx, command.ReadOptions{Mode: mode}, func(v command.View) error {
			s, err := v.Session(id)
			if node, foreign = s.Node, err == nil && !g.knowsSession(&s); foreign {
				err = command.ErrSessionNotFound
			}
			return err
		})
		return err
	}
	err = look(command.ReadStale)
	// The session may not have reached this replica yet.
	if isNotHeld(err) {
		err = look(command.ReadConsistent)
	}
	if isNotHeld(err) {
		err = nil
	}
	return node, foreign, err
}

// knowsSession reports whether a session is visible under the token's root prefix. A token without
// a root sees all sessions.
func (g *guard) knowsSession(s *command.Session) bool {
	root := g.identity().Root
	return root == "" || s.Root == root
}

// RenewSession implements Store.
func (g *guard) RenewSession(ctx context.Context, id string) (command.Session, error) {
	if err := g.mayUseSession(ctx, id); err != nil {
		return command.Session{}, err
	}
	return g.store.RenewSession(ctx, id)
}

// mayEndSession is like mayUseSession, but also protects the sessions of other teams, which rules for node names
// cannot tell apart. An operator may end any session, and so may a token whose only purpose is to manage sessions.
func (g *guard) mayEndSession(ctx context.Context, id string) error {
	who := g.identity()
	if err := g.mayUseSession(ctx, id); err != nil || who.Root != "" || who.IsAdministrator() || !who.MayUnder(acl.Read, "") {
		return err
	}
	var foreign bool
	_, err := g.store.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		s, err := v.Session(id)
		foreign = !who.MayUnder(acl.Write, s.Root) && s.Root != ""
		locks, ok := v.(sessionDetails)
		if err != nil || foreign || !ok { // an edge leaves the decision to the leader
			return err
		}
		return locks.ClaimsOf(id, func(key string) bool { foreign = !who.May(acl.Write, acl.Key, key); return foreign })
	})
	if foreign {
		return g.deny("key:write' on the keys of the session", "", nil, "the session belongs to another application; check its ID, or use a token with operator:write")
	} else if isNotHeld(err) {
		return nil
	}
	return err
}
