package remotecopy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// MaxExcept is the maximum number of prefixes that a scope may exclude.
const MaxExcept = 64

// Node is the interface to the cluster member that a Server runs in. Its methods are a subset of
// http.Node.
type Node interface {
	command.ViewReader
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	Watch(t command.Target) (changed <-chan struct{}, stop func())
}

// Server serves the transfer requests of one client from a node's state.
type Server struct {
	Node Node
	// Who returns the client's current identity and permissions. It is nil if ACLs are disabled.
	Who func(context.Context) (*acl.Identity, error)
	// Anonymous returns the identity of a client without a token. It is nil if ACLs are disabled.
	Anonymous func(command.View) (*acl.Identity, error)
	Author    command.Author
	// MaxValue and CheckKey are the node's limits on the values and keys that clients write.
	MaxValue uint64
	CheckKey func(key string) error
	// Schemas, if set, lets the server reject single items that violate a schema, instead of their batch.
	Schemas *valueschema.Cache
	// Slots is a semaphore that limits the number of concurrent page reads.
	Slots *fair.Semaphore
	// Log, if set, records destructive writes and changes of ownership.
	Log hclog.Logger
}

// call holds the state of one request.
type call struct {
	*Server
	who     *acl.Identity // nil if everything is allowed
	scope   command.Scope // includes the token's root prefix
	cluster string
}

// Serve handles one request. The client must be allowed to read its whole scope. If unreadable keys
// were silently omitted, the client would take them for absent and delete them on the other side.
func (s *Server) Serve(ctx context.Context, r *Request) (reply *Reply, err error) {
	c := &call{Server: s, scope: r.Scope, cluster: r.Cluster}
	if err := c.authorize(ctx); err != nil {
		return nil, err
	}
	reply = &Reply{}
	switch {
	case r.Snapshot != nil:
		if reply.At, err = c.position(ctx, *r.Snapshot); err == nil && r.Snapshot.Locks {
			reply.LockInUse, err = c.lockInUse(ctx)
		}
	case r.Query != nil:
		reply.Page, err = c.query(ctx, r.At, r.Query)
		reply.Items = reply.Page.Items
	case r.Changes != nil:
		reply.Changes, err = c.changes(ctx, r.Changes)
		reply.Items = reply.Changes.Items
	case r.Apply != nil:
		reply.Applied, reply.Fenced, err = c.applyValid(ctx, r.Apply, r.Items)
	case r.Validate:
		reply.Applied.Rejected, err = c.validate(ctx, r.Items)
	case r.Own != nil:
		err = c.setMirror(ctx, command.MirrorSet{Mirror: *r.Own})
	case r.Release != "":
		err = c.setMirror(ctx, command.MirrorSet{Mirror: command.Mirror{ID: r.Release}, Release: true})
	default:
		reply.Info, err = c.info(ctx, r.Stale)
	}
	if !r.TTLs {
		reply.Items = withoutTTLs(reply.Items)
	}
	if err == nil && len(reply.Items) > 0 {
		err = c.mayRead(ctx) // the token may have expired while the read waited
	}
	return reply, err
}

func (c *call) authorize(ctx context.Context) (err error) {
	if len(c.scope.Except) > MaxExcept || slices.Contains(c.scope.Except, "") {
		return command.ErrInvalidJob.With("at most %d prefixes can be excluded, and none of them may be empty", MaxExcept)
	}
	if c.Who != nil {
		if c.who, err = c.Who(ctx); err != nil {
			return err
		}
		c.scope.Prefix = c.who.Root + c.scope.Prefix
	}
	if err := c.CheckKey(c.scope.Prefix); err != nil {
		return command.ErrInvalidJob.With("invalid prefix: %v", err)
	}
	if strings.HasPrefix(c.scope.Prefix, "/") {
		return command.ErrInvalidJob.With("the prefix %q starts with a slash, but keys never do: remove the slash", c.scope.Prefix)
	}
	return c.requireAccess(acl.Read, c.scope)
}

func (c *call) mayRead(ctx context.Context) (err error) {
	if c.Who != nil {
		if c.who, err = c.Who(ctx); err != nil {
			return err
		}
	}
	return c.requireAccess(acl.Read, c.scope)
}

// requireAccess returns an error unless the client has the given access to the whole scope. The
// error names the rule that denies it.
func (c *call) requireAccess(access acl.Access, scope command.Scope) error {
	if c.who == nil {
		return nil
	}
	d := c.who.DecideScope(access, scope)
	if d.Allowed {
		return nil
	}
	why := "no rule matches them"
	if d.Rule != nil {
		why = "decided by " + d.Rule.String()
	}
	return Forbidden("token %s may not %v all keys under %q: %s", c.who.Accessor, access, scope.Prefix, why)
}

// Forbidden returns a command.ErrForbidden with a hint for users of transfer jobs.
func Forbidden(format string, args ...any) error {
	err := command.ErrForbidden.With(format, args...)
	err.Hint = "use a token that has this permission, or exclude those keys with --except"
	return err
}

// view calls fn with a view of the node's state. It fails if the request names a different cluster.
func (c *call) view(ctx context.Context, o command.ReadOptions, fn func(command.View) error) error {
	_, err := c.Node.Read(ctx, o, func(v command.View) error {
		if id := v.Cluster().ID; c.cluster != "" && c.cluster != id {
			return command.ErrInvalidJob.With("a different cluster now responds at this address: %s, expected %s", id, c.cluster)
		}
		return fn(v)
	})
	return err
}

var (
	readConsistent = command.ReadOptions{Mode: command.ReadConsistent}
	readStale      = command.ReadOptions{Mode: command.ReadStale}
)

// memberView is implemented by the views of members. Package store describes the methods.
type memberView interface {
	LastRecovery() (revision uint64, at time.Time)
	Outages() command.Outages
}

func (c *call) info(ctx context.Context, stale bool) (info Info, err error) {
	o := readConsistent
	if stale {
		o = readStale
	}
	err = c.view(ctx, o, func(v command.View) error {
		mirrors, err := Mirrors(v)
		mirrors = slices.DeleteFunc(mirrors, func(m Owned) bool { return !m.Overlaps(c.scope) })
		info = Info{Cluster: v.Cluster().ID, Scope: c.scope, Revision: v.Revision(), MaxValue: c.MaxValue, Mirrors: mirrors, TTLs: true}
		released, _, _ := mirrorscope.ReadReleasedMirrors(v) // only a warning depends on them
		info.Released = slices.DeleteFunc(released, func(m mirrorscope.ReleasedMirror) bool { return !m.Overlaps(c.scope) })
		members, membersErr := v.Members()
		info.Deploys = command.LowestProtocol(members) > command.ProtocolDeploys // earlier nodes accept only 8 MiB
		info.Oldest, info.Restored = v.OldestRevision(), v.Restored()
		if member, ok := v.(memberView); ok {
			_, began := member.LastRecovery()
			info.Began, info.Outages = began.UnixNano(), member.Outages()
		}
		if c.Anonymous != nil {
			if who, err := c.Anonymous(v); err == nil { // Otherwise no request without a token succeeds.
				_, uniform := who.Uniform(acl.Read, acl.Key, c.scope.Prefix)
				info.AllPublic = who.DecideScope(acl.Read, c.scope).Allowed
				info.SomePublic = info.AllPublic || !uniform
			}
		}
		schemas, schemaErr := c.schemasIn(v)
		info.Schemas = schemas != nil
		var modeErr error
		info.ACLMode, modeErr = acl.RecordedMode(v)
		return cmp.Or(err, membersErr, schemaErr, modeErr, info.readGuarantees(v))
	})
	return info, err
}

// Mirrors returns the mirrors whose target is this cluster.
func Mirrors(v command.View) (all []Owned, err error) {
	setting, _, err := v.Setting(command.SettingMirrors)
	if err != nil {
		return nil, err
	}
	mirrors, err := command.DecodeMirrors(setting)
	for _, m := range mirrors {
		cursor, err := v.MirrorCursor(m.ID)
		if err != nil {
			return nil, err
		}
		all = append(all, Owned{m, cursor})
	}
	return all, err
}
