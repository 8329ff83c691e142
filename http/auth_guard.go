package http

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	nethttp "net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// guard is a Store that enforces the permissions of one client. It rejects operations that the
// client's token does not allow, and omits unreadable keys and sessions from lists. Handlers get it
// in place of the node, so no handler can forget a check. It must not embed Store, or a new method
// would be unchecked.
//
// The goroutines of a bulk upload use one guard concurrently.
type guard struct {
	strict bool // see Config.Strict
	store  Store
	x      *exchange
	found  atomic.Pointer[acl.Identity]
	// admitted holds the same identity as the field found, but is set only after the token has
	// passed the checks of its site and address restrictions.
	admitted atomic.Pointer[acl.Identity]
	// route is the permission that the request's route requires. It is set once the token has
	// passed that check, so that the check can be repeated when tokens change.
	route rule
	// visit is set if the token's policies use {site}, and the client belongs to another site.
	// wrongSite is then the error for a request that has another result there.
	visit     *acl.Visit
	wrongSite error
}

// identity returns the client's most recently resolved identity.
func (g *guard) identity() *acl.Identity { return g.found.Load() }

// ACL configures token-based authorization.
type ACL struct {
	// Now returns the time by which tokens expire. If it is nil, the host's clock is used.
	Now func() time.Time
	// Expired, if set, is acl.Resolver.Expired.
	Expired func(time.Time)
	// Records, if set, is acl.Resolver.Records.
	Records func(v command.View, hash string) (acl.Records, error)
	// Default is the access to resources that no rule matches, unless the cluster's mode is stricter.
	Default acl.Access
	// Optional is set if the node enforces ACLs only while the cluster does. Default is then ignored.
	Optional bool
	// View, if set, returns the local state, from which the node learns the cluster's mode. Enforcing
	// must then be set too. It is called before the node checks its first token, and may be called again.
	View      func() (command.View, error)
	Enforcing func()
	// Notes, if set, keeps a command.ACLNote across restarts.
	Notes interface {
		ACLNote() command.ACLNote
		SetACLNote(command.ACLNote) error
	}
	// Reset reports whether an operator on this host has requested a second bootstrap. It returns
	// an error if this node cannot allow one. Done clears the request after the bootstrap.
	Reset func() (wanted bool, err error)
	Done  func()
}

// rule is the permission that a route requires of a token. The guard separately checks every read
// and write that the handler makes.
type rule uint8

const (
	ruleNone     rule = iota // always denied, so every route must declare a rule
	ruleOpen                 // no token; the route reveals no data and no membership details
	ruleToken                // any token except the anonymous one
	ruleData                 // the guard checks each key and session
	ruleEdgeRead             // agent read for the edge that the path names
	ruleAgentRead
	ruleAgentWrite
	ruleOperatorRead
	ruleOperatorWrite
	ruleACLRead
	ruleACLWrite
)

// ruleRights maps the rules that require a single permission to that permission.
var ruleRights = map[rule]struct {
	resource acl.Resource
	access   acl.Access
}{
	ruleAgentRead:     {acl.Agent, acl.Read},
	ruleAgentWrite:    {acl.Agent, acl.Write},
	ruleOperatorRead:  {acl.Operator, acl.Read},
	ruleOperatorWrite: {acl.Operator, acl.Write},
	ruleACLRead:       {acl.ACL, acl.Read},
	ruleACLWrite:      {acl.ACL, acl.Write},
}

// authorize identifies the client, puts the store behind a guard, and rejects the request if the
// token does not satisfy the route's rule.
func (x *exchange) authorize(rt *route) error {
	if rt.rule == ruleOpen {
		return nil
	}
	g := &x.ownGuard
	g.store, g.x, g.strict = x.s.unguarded, x, x.s.cfg.Strict
	// The guard is set before the checks, so that the audit log can name a rejected token.
	x.store, x.guard = g, g
	if err := g.identify(); err != nil {
		return err
	}
	if err := g.lookUpCertificate(rt); err != nil {
		return err
	}
	if err := x.openAccount(rt); err != nil {
		return err
	}
	if err := x.checkTokenRate(); err != nil {
		return err
	}
	first := g.identity().Used(x.s.tokens.Time(), func() netip.Addr { a, _ := x.s.cfg.Access().clientAddress(x.r); return a })
	x.login = (first || x.r.URL.Path == selfPath) && g.identity().Accessor != acl.Anonymous
	if err := x.checkTokenSite(rt); err != nil {
		return err
	}
	if root := g.identity().Root; root != "" {
		x.store = rooted{g, root}
	}
	g.route = rt.rule
	return g.satisfies(rt.rule)
}

func (g *guard) satisfies(r rule) error {
	switch r {
	case ruleData:
		return nil
	case ruleEdgeRead:
		return g.need(acl.Read, acl.Agent, g.x.edgeName())
	case ruleToken:
		if g.identity().Accessor != acl.Anonymous {
			return nil
		}
		return g.need(acl.Read, acl.Agent, g.x.s.status.Status().Name)
	}
	need, ok := ruleRights[r]
	if !ok {
		return g.deny("", "", nil, "")
	}
	name := ""
	if need.resource == acl.Agent {
		name = g.x.s.status.Status().Name
	}
	return g.need(need.access, need.resource, name)
}

// secret returns the secret of the request's token, or "" if there is none.
func (x *exchange) secret() string {
	secret, _ := cutSite(x.presentedSecret())
	return secret
}

// presentedSecret returns the secret as it is in the request's headers or query, where a site may follow it.
func (x *exchange) presentedSecret() string {
	if token := headerValue(x.r.Header, "X-Consul-Token"); token != "" {
		return token
	}
	if kind, token, ok := strings.Cut(headerValue(x.r.Header, "Authorization"), " "); ok && strings.EqualFold(kind, "bearer") {
		return strings.TrimSpace(token)
	}
	return x.q.get(paramToken)
}

// current reports whether the identity in g.admitted is still valid. That is the case if its token
// has not expired and no cluster setting has changed since the token was looked up.
func (g *guard) current() bool {
	who := g.admitted.Load()
	return who != nil && who == g.identity() && who.Changed == g.x.s.status.SettingsChanged() && (who.Expires.IsZero() || !who.Expired(g.x.s.tokens.Time()))
}

// identify resolves the client's token, and checks its bindings and the route's rule. It does
// nothing if the previous result is still current.
func (g *guard) identify() error {
	if g.current() {
		return nil
	}
	ctx, secret := g.x.r.Context(), g.x.secret()
	var names []string
	if secret == "" {
		names = certifiedNames(ctx)
	}
	who, err := g.x.s.tokens.Resolve(ctx, secret, names)
	if errors.Is(err, acl.ErrNotFound) {
		p := &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: err.Error(), hint: "the token does not exist, has expired or was deleted; check that you sent its secret, not its accessor ID"}
		if p.local = g.x.s.isEdge(); p.local { // It holds only the tokens that are valid at its site.
			p.hint = "the token is not valid at this edge's site, has expired or was deleted; check its sites, and that you sent its secret, not its accessor ID"
		}
		if e, ok := errors.AsType[*acl.ExpiredError](err); ok {
			p.hintInText = true
			p.hint = fmt.Sprintf("the token expired at %s, and this node's time is %s; get a new token, or set the node's clock if it is wrong",
				e.Expires.UTC().Format(time.RFC3339), e.Now.UTC().Format(time.RFC3339))
		}
		var first uint64
		if _, err := g.store.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
			first, err = acl.Bootstrapped(v)
			return err
		}); err == nil && first == 0 {
			p.text = "ACL system must be bootstrapped before making any requests that require authorization: " + p.text
			p.hint = "run holdfast acl bootstrap to create the first token"
		}
		return p
	}
	if errors.Is(err, command.ErrNoLeader) {
		return &problem{
			status: nethttp.StatusInternalServerError, code: command.ErrNoLeader.Code,
			text: command.ErrNoLeader.Message + ": this node does not know the token, and cannot reach the leader to look it up", hint: "check the token; a recently created token works here once this node can reach the leader again",
		}
	}
	if err != nil {
		return err
	}
	g.found.Store(who)
	if err := g.checkBindings(who.Token); err != nil {
		return err
	}
	if g.route != ruleNone {
		if err := g.satisfies(g.route); err != nil {
			return err
		}
	}
	g.admitted.Store(who)
	return nil
}

// stillAllowed reports whether a long-running request may continue. It also refreshes the client's
// permissions.
func (x *exchange) stillAllowed() bool {
	if x.guard == nil && x.s.checksTokens() {
		return false
	}
	return x.checkAddress(x.s.cfg.Access()) == nil && (x.guard == nil || x.guard.identify() == nil)
}

// limitToTokenExpiry returns deadline or the expiry time of the request's token, whichever is
// earlier.
func (x *exchange) limitToTokenExpiry(deadline time.Time) time.Time {
	if x.guard != nil && !x.guard.identity().Expires.IsZero() {
		if left := x.guard.timeLeft(); left < time.Until(deadline) {
			return time.Now().Add(left)
		}
	}
	return deadline
}

// timeLeft returns the time until the request's token expires. The token must have an expiry time.
func (g *guard) timeLeft() time.Duration { return g.identity().Expires.Sub(g.x.s.tokens.Time()) }

// checkBindings rejects a token that is bound to other sites, or to address ranges that do not
// contain the client.
func (g *guard) checkBindings(t *acl.Token) error {
	reject := func(what string, where any) error {
		return &problem{
			status: nethttp.StatusForbidden, code: codeForbidden, local: true,
			text: fmt.Sprintf("Permission denied: token with AccessorID '%s' is not valid %s", t.Accessor, what), hint: fmt.Sprintf("the token is bound to %v", where),
		}
	}
	if len(t.Sites) > 0 {
		site := g.x.s.status.Status().Site
		if valid, err := g.x.s.isValidAt(g.x.r.Context(), t, site); err != nil {
			return err
		} else if !valid {
			return reject("at site "+site, t.Sites)
		}
	}
	if len(t.Addresses) > 0 {
		if address, _ := g.x.s.cfg.Access().clientAddress(g.x.r); !within(t.Addresses, address) {
			return reject("from "+address.String(), t.Addresses)
		}
	}
	return nil
}

// isValidAt reports whether a token may be used at a site. It reads the site's labels only if they
// can make a difference.
func (s *Server) isValidAt(ctx context.Context, t *acl.Token, site string) (valid bool, err error) {
	if valid = t.ValidAt(site, nil); valid || !slices.ContainsFunc(t.Sites, command.SelectsByLabel) {
		return valid, nil
	}
	err = s.readTokens(ctx, false, func(v command.View) error {
		labels, err := s.tokens.Labels(v, site)
		valid = err == nil && t.ValidAt(site, labels)
		return err
	})
	return valid, err
}

// tokenWatch notifies a waiting request that its token may have expired or changed. The caller must
// call stop.
type tokenWatch struct {
	changed <-chan struct{} // nil if ACLs are off
	stop    func()
}

// watchToken starts a tokenWatch. It returns an error if the request's token is no longer valid.
func (x *exchange) watchToken() (tokenWatch, error) {
	g := x.guard
	if g == nil {
		return tokenWatch{stop: func() {}}, nil
	}
	changed, stop := g.store.Watch(command.Target{Kind: command.TargetSettings})
	if err := g.identify(); err != nil {
		stop()
		return tokenWatch{}, err
	}
	if g.identity().Expires.IsZero() {
		return tokenWatch{changed, stop}, nil
	}
	either := make(chan struct{})
	ctx, cancel := context.WithTimeout(x.r.Context(), g.timeLeft())
	go func() { // exits at the latest when the watch is stopped
		defer close(either)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}()
	return tokenWatch{either, func() { cancel(); stop() }}, nil
}

func (g *guard) need(access acl.Access, r acl.Resource, name string) error {
	if root := g.identity().Root; root != "" && !allowedWithRoot(access, r) {
		return g.deny(fmt.Sprintf("%v:%v'", r, access), "", nil, "the token is restricted to the prefix "+root)
	}
	return g.enforce(g.identity().Decide(access, r, name), access, r, name, "")
}

func (g *guard) needTree(access acl.Access, r acl.Resource, prefix string) error {
	return g.enforce(g.identity().DecideTree(access, r, prefix), access, r, prefix, "_prefix")
}

func (g *guard) enforce(d acl.Decision, access acl.Access, r acl.Resource, name, kind string) error {
	if v := g.visit; v != nil {
		decide := v.Decide
		if kind != "" {
			decide = v.DecideTree
		}
		if v.Differs(r, name) && decide(access, r, name).Allowed != d.Allowed {
			return g.wrongSite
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
		return g.deny(fmt.Sprintf("%v:%v", r, access)+"'"+on, "", d.Rule, "")
	}
	return g.deny(fmt.Sprintf("%v:%v", r, access)+"'"+on, missing.String(), d.Rule, "")
}

// allowedWithRoot reports whether a token with a root prefix can have the given access to a
// resource. Tokens, members and cluster-wide operations are outside of every root.
func allowedWithRoot(access acl.Access, r acl.Resource) bool {
	return r != acl.ACL && r != acl.Operator && (r != acl.Agent || access != acl.Write)
}

// deny returns a permission error in the wording that Consul's clients match. The error's hint
// names the ACL rule that denied access, and suggests a rule that would grant it.
func (g *guard) deny(permission, missing string, decided *acl.Rule, why string) error {
	text, implicit := "token with AccessorID '"+g.identity().Accessor+"'", ""
	if g.identity().Accessor == acl.Anonymous {
		text, implicit = "anonymous token", ". The anonymous token is used implicitly when a request does not specify a token."
	}
	if decided != nil {
		why = "decided by " + decided.String()
	}
	fill(&why, "no rule matches")
	if missing != "" {
		why += "; this rule would allow it: " + missing
	}
	return &problem{
		status: nethttp.StatusForbidden, code: codeForbidden, local: g.identity().DependsOnSite(),
		text: "Permission denied: " + text + " lacks permission '" + permission + implicit, hint: why, hintInText: true,
	}
}

// readTokens calls fn with a view in which to look up tokens. The read is consistent if newest is
// set, and otherwise stale.
func (s *Server) readTokens(ctx context.Context, newest bool, fn func(command.View) error) error {
	o := command.ReadOptions{Mode: command.ReadStale}
	if newest {
		o.Mode = command.ReadConsistent
	}
	_, err := s.unguarded.Read(ctx, o, fn)
	return err
}

// Propose implements Store.
func (g *guard) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	return g.x.proposePaced(ctx, c, func() (command.Result, error) { return g.propose(ctx, c) })
}

func (g *guard) propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := g.identify(); err != nil {
		return command.Result{}, err
	}
	if err := g.mayPropose(ctx, c); err != nil {
		return command.Result{}, err
	}
	a, err := g.x.author(g.identity())
	if err != nil {
		return command.Result{}, err
	}
	res, err := g.store.Propose(command.WithAuthor(ctx, &a), c)
	res.Err = g.x.visibleQuotaError(res.Err)
	return res, g.x.visibleSubsetError(err)
}

// mayPropose returns an error unless the token may propose c. It checks the access to each key of
// c, and then the additional permission that the command requires (see command.Traits).
func (g *guard) mayPropose(ctx context.Context, c command.Command) error {
	for op := range command.Ops(c) {
		if err := g.mayOperate(&op); err != nil {
			return err
		}
		if op.Verb == command.VerbLock {
			if err := g.mayLockWith(ctx, op.Session); err != nil {
				return err
			}
		}
	}
	switch t := command.TraitsOf(c); t.Right {
	case command.RightKeys:
		return nil
	case command.RightCreateSession:
		return g.need(acl.Write, acl.Session, t.CreatesSession.Node)
	case command.RightEndSession:
		return g.mayEndSession(ctx, t.EndsSession)
	case command.RightMirror:
		if m := &t.SetsMirror.Mirror; !m.Forward {
			return g.enforce(g.identity().DecideScope(acl.Write, m.Scope), acl.Write, acl.Key, m.Prefix, "_prefix")
		}
		return g.need(acl.Write, acl.Operator, "")
	case command.RightACL:
		return g.need(acl.Write, acl.ACL, "")
	case command.RightOperator:
		return g.need(acl.Write, acl.Operator, "")
	default:
		return command.ErrInvalidCommand.With("unknown right %d", t.Right)
	}
}

// mayOperate checks the token's access to one operation of a transaction. Reading a prefix requires
// access to all keys under it. The result is not filtered, because the client would then act on an
// incomplete result.
func (g *guard) mayOperate(op *command.TxnOp) error {
	access := acl.Read
	if op.Verb.Writes() {
		access = acl.Write
	}
	if op.Verb.IsTree() {
		return g.needTree(access, acl.Key, op.Key)
	}
	return g.need(access, acl.Key, op.Key)
}

// Read implements Store. A read may wait for minutes, so it is repeated if the token may have
// changed in the meantime.
func (g *guard) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if err := g.identify(); err != nil {
		return command.ReadInfo{}, err
	}
	before, read := g.identity(), (*guard).read
	if o.Wait > 0 && o.MinRevision > 0 && o.MinRevision > g.x.s.status.Status().Revision {
		read = (*guard).readFuture
	}
	info, err := read(g, ctx, o, fn)
	if err == nil && (!g.current() || g.identity() != before) { // another goroutine may have refreshed the identity
		info, err = g.read(ctx, o, fn)
	}
	if errors.Is(err, command.ErrDamaged) && !g.x.seesEverything() {
		err = command.ErrDamaged.With("%s", redactedProblem) // the details name the affected keys
	}
	return info, g.x.visibleSubsetError(err)
}

// readFuture is like guard.read, but for a read that must wait until this node has applied a
// revision. It stops waiting if the token is revoked.
func (g *guard) readFuture(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (info command.ReadInfo, err error) {
	err = g.x.whileAuthorized(ctx, func(ctx context.Context) (err error) {
		info, err = g.read(ctx, o, fn)
		return err
	})
	return info, err
}

func (g *guard) read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if err := g.identify(); err != nil {
		return command.ReadInfo{}, err
	}
	r := guardedReads.Get().(*guardedRead)
	r.view.g, r.fn = g, fn
	info, err := g.store.Read(ctx, o, r.run)
	r.view, r.fn = guardedView{}, nil
	guardedReads.Put(r)
	return info, err
}

// guardedRead is pooled, so that a read does not allocate a view and a closure.
type guardedRead struct {
	view    guardedView
	fn, run func(command.View) error // run calls fn with the guarded view
}

var guardedReads = sync.Pool{New: func() any {
	r := &guardedRead{}
	r.run = func(v command.View) error {
		r.view.viewMetadata, r.view.view = v, v
		if x := r.view.g.x; x.scans {
			defer x.oweTime(time.Now())
		}
		return r.fn(&r.view)
	}
	return r
}}

// Export implements Store. It fails if the token expires or loses access to a key that it could
// read at the start. Skipping such keys would make an incomplete export look complete.
func (g *guard) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	first := g.identity()
	allowed, uniform := first.Uniform(acl.Read, acl.Key, prefix)
	if uniform && !allowed {
		return nil
	}
	err := g.store.Export(ctx, prefix, revision, func(rec command.Record) error {
		if !uniform && !first.May(acl.Read, acl.Key, rec.Key) {
			return nil
		}
		err := g.identify()
		if err == nil && g.identity() != first {
			err = g.need(acl.Read, acl.Key, rec.Key)
		}
		if err != nil {
			return err
		}
		return fn(rec)
	})
	return g.x.visibleSubsetError(err)
}

// Archive implements Store. It requires acl:write, because a snapshot file contains all data,
// including the tokens.
func (g *guard) Archive(ctx context.Context, begin func(uint64) io.Writer) error {
	if err := g.need(acl.Write, acl.ACL, ""); err != nil {
		return err
	}
	return g.store.Archive(ctx, func(revision uint64) io.Writer { return guardedWriter{begin(revision), g} })
}

// guardedWriter passes on a snapshot file or journal data for as long as the token has acl:write.
type guardedWriter struct {
	to io.Writer
	g  *guard
}

func (w guardedWriter) Write(b []byte) (int, error) {
	if err := w.g.identify(); err != nil {
		return 0, err
	}
	if err := w.g.need(acl.Write, acl.ACL, ""); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}

// Restore implements Store.
func (g *guard) Restore(ctx context.Context, archive io.Reader) (uint64, error) {
	if err := g.need(acl.Write, acl.ACL, ""); err != nil {
		return 0, err
	}
	return g.store.Restore(ctx, archive)
}

// AwaitWrite implements Store. It needs no check, because it only waits for an authorized write.
func (g *guard) AwaitWrite(ctx context.Context, res command.Result) bool {
	return g.store.AwaitWrite(ctx, res)
}

// Watch implements Store. It needs no check, because the caller learns what has changed only from Read.
func (g *guard) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return g.store.Watch(t)
}

// NoteWaiter implements Store. It needs no check, because it reveals nothing and changes no data.
func (g *guard) NoteWaiter(key string, w command.Waiter) func(time.Duration) {
	return g.store.NoteWaiter(key, w)
}

// Waiters implements Store. It omits the keys that the token may not read.
func (g *guard) Waiters(ctx context.Context) command.Waiters {
	all := g.store.Waiters(ctx)
	all.ByKey = maps.Clone(all.ByKey)
	maps.DeleteFunc(all.ByKey, func(key string, _ []command.Waiter) bool { return !g.mayRead(key) })
	return all
}

func (g *guard) mayRead(key string) bool { return g.identity().May(acl.Read, acl.Key, key) }

// identity returns the client's identity, or nil if the request has no guard or an unknown token.
func (x *exchange) identity() *acl.Identity {
	if x.guard == nil {
		return nil
	}
	return x.guard.identity()
}

// root returns the prefix that the client's token sees as the whole store, or "" if it has none.
func (x *exchange) root() string {
	if x.guard == nil {
		return ""
	}
	return x.guard.identity().Root
}

// mayRead reports whether the client may see a key.
func (x *exchange) mayRead(key string) bool { return x.guard == nil || x.guard.mayRead(key) }
