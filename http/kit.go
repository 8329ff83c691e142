package http

import (
	"context"

	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// Store gives access to keys, sessions and settings.
type Store = guard.Store

// Go adds a background task. Serve starts it, and its context ends when Shutdown begins.
func (s *Server) Go(task func(context.Context)) { s.tasks = append(s.tasks, task) }

// Unguarded returns the store without ACL checks. A handler that uses it must filter what it reveals.
func (s *Server) Unguarded() Store { return s.unguarded }

// Status returns the status of this node.
func (s *Server) Status() nodestatus.NodeStatus { return s.status.Status() }

// Context returns the context of the request.
func (x *Exchange) Context() context.Context { return x.Request.Context() }

// Need returns an error unless the client has a permission, or ACLs are off. The name of a key includes the token's root.
func (x *Exchange) Need(access acl.Access, resource acl.Resource, name string) error {
	if x.guard == nil {
		return nil
	}
	return x.guard.Need(access, resource, name)
}

// NeedTree is like Need for all names with a prefix.
func (x *Exchange) NeedTree(access acl.Access, resource acl.Resource, prefix string) error {
	if x.guard == nil {
		return nil
	}
	return x.guard.NeedTree(access, resource, prefix)
}

// SelfAuthorized returns the client's store for a handler that checks all permissions itself, and a function that
// returns the client's current identity. The function is nil while ACLs are off.
func (x *Exchange) SelfAuthorized() (Store, func(context.Context) (*acl.Identity, error)) {
	g := x.guard
	if g == nil {
		return &requestStore{x: x, next: x.s.unguarded, checks: untilEnforced, dryRun: x.ownStore.dryRun}, nil
	}
	return &requestStore{x: x, next: x.s.unguarded, checks: byHandler, dryRun: x.ownStore.dryRun}, func(context.Context) (*acl.Identity, error) {
		err := x.token.Identify()
		return g.Identity(), err
	}
}

// NoteObject names the object of the request in the audit log.
func (x *Exchange) NoteObject(id, name string) { x.object = &auditObject{ID: id, Name: name} }

// Tokens returns the resolver of tokens, or nil if Config.ACL is nil.
func (s *Server) Tokens() *acl.Resolver { return s.tokens }

// Stopping returns a context that ends when Shutdown begins.
func (s *Server) Stopping() context.Context { return s.stopping }

// Datacenter returns Config.Datacenter, or its default.
func (s *Server) Datacenter() string { return s.cfg.Datacenter }

// MaxValue returns Config.MaxValue, or its default.
func (s *Server) MaxValue() int64 { return s.cfg.MaxValue }
