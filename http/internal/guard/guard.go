// Package guard enforces the permissions of an ACL token on a [Store]. A [Guard] checks every read and
// write, and [WithRoot] applies a token's root prefix.
//
// The package knows nothing about HTTP. Its caller resolves the token, and turns a [Denial] into a response.
package guard

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// Guard is a Store that enforces the permissions of one client. It rejects operations that the
// client's token does not allow, and omits unreadable keys and sessions from lists. Handlers get it
// in place of the node, so no handler can forget a check. It must not embed Store, or a new method
// would be unchecked.
//
// SetIdentity must be called before the first check. The goroutines of a bulk upload use one Guard
// concurrently.
type Guard struct {
	// Unguarded is the store that the guard protects.
	Unguarded Store
	// Client may be nil if the guard only checks permissions, and is not used as a Store.
	Client Client
	// Visit is set if the token's policies use {site}, and the client belongs to another site.
	// WrongSite is then the error for a request that has another result there.
	Visit     *acl.Visit
	WrongSite error

	identity atomic.Pointer[acl.Identity]
}

// Client is the request on whose behalf a Guard acts.
type Client interface {
	// Identify updates the guard's identity if the token may have changed. It returns an error if the
	// token is no longer valid.
	Identify() error
	// Submit proposes a command that the guard has allowed, with the client as its author.
	Submit(ctx context.Context, c command.Command) (command.Result, error)
}

// Denial is the error for an operation that the token does not allow.
type Denial struct {
	Text   string // the cause, in the wording that Consul's clients match
	Hint   string // the deciding rule, and a rule that would allow the operation
	Local  bool   // another site may decide differently
	Reason command.Reason
}

// Error implements error.
func (d *Denial) Error() string { return d.Text }

// Identity returns the client's most recently resolved identity.
func (g *Guard) Identity() *acl.Identity { return g.identity.Load() }

// SetIdentity replaces the identity whose permissions the guard enforces.
func (g *Guard) SetIdentity(who *acl.Identity) { g.identity.Store(who) }

// MayRead reports whether the token may read a key.
func (g *Guard) MayRead(key string) bool { return g.Identity().May(acl.Read, acl.Key, key) }

// Need returns an error unless the token has the given access to the named resource.
func (g *Guard) Need(access acl.Access, r acl.Resource, name string) error {
	if root := g.Identity().Root; root != "" && !acl.AllowedWithRoot(access, r) {
		return g.Deny(fmt.Sprintf("%v:%v'", r, access), "", nil, "the token is restricted to the prefix "+root)
	}
	return g.enforce(g.Identity().Decide(access, r, name), access, r, name, "")
}

// NeedTree returns an error unless the token has the given access to all names under prefix.
func (g *Guard) NeedTree(access acl.Access, r acl.Resource, prefix string) error {
	return g.enforce(g.Identity().DecideTree(access, r, prefix), access, r, prefix, "_prefix")
}

func (g *Guard) enforce(d acl.Decision, access acl.Access, r acl.Resource, name, kind string) error {
	if v := g.Visit; v != nil {
		decide := v.Decide
		if kind != "" {
			decide = v.DecideTree
		}
		if v.Differs(r, name) && decide(access, r, name).Allowed != d.Allowed {
			return g.WrongSite
		}
	}
	if d.Allowed {
		return nil
	}
	missing := &acl.Rule{Resource: r, Name: name, Prefix: kind != "", Access: access}
	on := ""
	if r < acl.Operator {
		on = fmt.Sprintf(" on %q", name)
	}
	if d.Rule != nil && kind != "" && d.Rule.Name != name && strings.HasPrefix(d.Rule.Name, name) {
		// A more specific rule denies access, so suggesting a rule for the whole prefix would not
		// help.
		return g.Deny(fmt.Sprintf("%v:%v", r, access)+"'"+on, "", d.Rule, "")
	}
	return g.Deny(fmt.Sprintf("%v:%v", r, access)+"'"+on, missing.String(), d.Rule, "")
}

// Deny returns the Denial for a permission that the token lacks. Its hint names the ACL rule that
// decided, or else gives the reason why, and suggests the missing rule. Any of these may be empty.
func (g *Guard) Deny(permission, missing string, decided *acl.Rule, why string) error {
	text, implicit := "token with AccessorID '"+g.Identity().Accessor+"'", ""
	var reason command.Reason
	if g.Identity().Accessor == acl.Anonymous {
		reason = command.ReasonNoToken
		text, implicit = "anonymous token", ". The anonymous token is used implicitly when a request does not specify a token."
	}
	if decided != nil {
		why = "decided by " + decided.String()
	}
	why = cmp.Or(why, "no rule matches")
	if missing != "" {
		why += "; this rule would allow it: " + missing
	}
	return &Denial{
		Text:   "Permission denied: " + text + " lacks permission '" + permission + implicit,
		Hint:   why,
		Reason: reason,
		Local:  g.Identity().DependsOnSite(),
	}
}

// MayPropose returns an error unless the token may propose c. It checks the access to each key of
// c, and then the additional permission that the command requires (see command.Traits).
func (g *Guard) MayPropose(ctx context.Context, c command.Command) error {
	t := command.TraitsOf(c)
	dry, _ := c.(*command.DryRun)
	for op := range command.Ops(c) {
		if dry != nil && dry.OnlySchemas && !op.Verb.IsTree() {
			op.Verb = command.VerbGet
		}
		if err := g.mayOperate(&op); err != nil {
			return err
		}
		if op.Verb == command.VerbLock && t.CreatesSession == nil { // a new session belongs to the token's root
			if err := g.mayLockWith(ctx, op.Session); err != nil {
				return err
			}
		}
	}
	switch t.Right {
	case command.RightKeys:
		return nil
	case command.RightCreateSession:
		return g.Need(acl.Write, acl.Session, t.CreatesSession.Node)
	case command.RightEndSession:
		return g.mayEndSession(ctx, t.EndsSession)
	case command.RightMirror:
		if m := &t.SetsMirror.Mirror; !m.Forward {
			return g.enforce(g.Identity().DecideScope(acl.Write, m.Scope), acl.Write, acl.Key, m.Prefix, "_prefix")
		}
		return g.Need(acl.Write, acl.Operator, "")
	case command.RightACL:
		return g.Need(acl.Write, acl.ACL, "")
	case command.RightOperator:
		return g.Need(acl.Write, acl.Operator, "")
	default:
		return command.ErrInvalidCommand.With("unknown right %d", t.Right)
	}
}

// mayOperate checks the token's access to one operation of a transaction. Reading a prefix requires
// access to all keys under it. The result is not filtered, because the client would then act on an
// incomplete result.
func (g *Guard) mayOperate(op *command.TxnOp) error {
	access := acl.Read
	if op.Verb.Writes() {
		access = acl.Write
	}
	if op.Verb.IsTree() {
		return g.NeedTree(access, acl.Key, op.Key)
	}
	return g.Need(access, acl.Key, op.Key)
}
