package http

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	nethttp "net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// selfPath is where a client reads its own token. The audit log records that as a login.
const selfPath = "/v1/acl/token/self"

// requestToken is the guard.Client of one request. It resolves the request's token and keeps it current while
// the request runs. It also redacts errors that could name hidden keys.
type requestToken struct {
	guard guard.Guard
	x     *Exchange
	// admitted holds the guard's identity, but is set only after the token has passed the checks of
	// its site and address restrictions.
	admitted atomic.Pointer[acl.Identity]
	// route is the permission that the request's route requires. It is set once the token has
	// passed that check, so that the check can be repeated when tokens change.
	route Rule
}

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
	// Guarded makes the node deny by default, whatever its flags and its cluster's mode are.
	Guarded bool
	// View, if set, returns the local state, from which the node learns the cluster's mode. Enforcing
	// must then be set too. It is called before the node checks its first token, and may be called again.
	View      func() (command.View, error)
	Enforcing func()
	// Notes, if set, keeps a command.ACLNote across restarts.
	Notes interface {
		ACLNote() command.ACLNote
		SetACLNote(command.ACLNote) error
	}
}

// Rule is the permission that a route requires of a token. The guard separately checks every read
// and write that the handler makes.
type Rule uint8

const (
	ruleNone     Rule = iota // always denied, so every route must declare a rule
	RuleOpen                 // no token; the route reveals no data and no membership details
	RuleToken                // any token except the anonymous one
	RuleData                 // the guard checks each key and session
	RuleEdgeRead             // agent read for the edge that the path names
	ruleStatus               // agent read; at an edge, any token except the anonymous one, unless a rule denies it
	RuleAgentRead
	RuleAgentWrite
	RuleOperatorRead
	RuleOperatorWrite
	RuleACLRead
	RuleACLWrite
)

// ruleRights maps the rules that require a single permission to that permission.
var ruleRights = map[Rule]struct {
	resource acl.Resource
	access   acl.Access
}{
	RuleAgentRead:     {acl.Agent, acl.Read},
	RuleAgentWrite:    {acl.Agent, acl.Write},
	RuleOperatorRead:  {acl.Operator, acl.Read},
	RuleOperatorWrite: {acl.Operator, acl.Write},
	RuleACLRead:       {acl.ACL, acl.Read},
	RuleACLWrite:      {acl.ACL, acl.Write},
}

// authorize identifies the client, puts the store behind a guard, and rejects the request if the
// token does not satisfy the route's rule.
func (x *Exchange) authorize(rt *route) error {
	if rt.rule == RuleOpen {
		return nil
	}
	tok := &x.token
	tok.guard.Unguarded, tok.guard.Client, tok.x = x.s.unguarded, tok, x
	// The guard is set before the checks, so that the audit log can name a rejected token.
	x.guard, x.ownStore.next, x.ownStore.checks = &tok.guard, &tok.guard, byGuard
	if err := tok.Identify(); err != nil {
		return err
	}
	if err := tok.lookUpCertificate(rt); err != nil {
		return err
	}
	if err := x.openAccount(rt); err != nil {
		return err
	}
	first := tok.guard.Identity().Used(x.s.tokens.Time(), func() netip.Addr { a, _ := x.s.cfg.Access().clientAddress(x.Request); return a })
	x.login = (first || x.Request.URL.Path == selfPath) && tok.guard.Identity().Accessor != acl.Anonymous
	if err := x.checkTokenSite(rt); err != nil {
		return err
	}
	if root := tok.guard.Identity().Root; root != "" {
		x.Store = guard.WithRoot(x.Store, root)
	}
	tok.route = rt.rule
	return tok.satisfies(rt.rule)
}

func (tok *requestToken) satisfies(r Rule) error {
	switch r {
	case RuleData:
		return nil
	case RuleEdgeRead:
		return tok.guard.Need(acl.Read, acl.Agent, tok.x.EdgeName())
	case ruleStatus: // a new token cannot reach a site that is cut off
		if tok.x.s.IsEdge() && tok.guard.Identity().Decide(acl.Read, acl.Agent, tok.x.s.status.Status().Name).Rule == nil {
			return tok.satisfies(RuleToken)
		}
		return tok.satisfies(RuleAgentRead)
	case RuleToken:
		if tok.guard.Identity().Accessor != acl.Anonymous {
			return nil
		}
		return tok.guard.Need(acl.Read, acl.Agent, tok.x.s.status.Status().Name)
	}
	need, ok := ruleRights[r]
	if !ok {
		return tok.guard.Deny("", "", nil, "")
	}
	name := ""
	if need.resource == acl.Agent {
		name = tok.x.s.status.Status().Name
	}
	return tok.guard.Need(need.access, need.resource, name)
}

// Secret returns the secret of the request's token, or "" if there is none.
func (x *Exchange) Secret() string {
	secret, _ := cutSite(x.presentedSecret())
	return secret
}

// presentedSecret returns the secret as it is in the request's headers or query, where a site may follow it.
func (x *Exchange) presentedSecret() string {
	return cmp.Or(SecretInHeader(x.Request.Header), x.Query.Get(ParamToken))
}

// SecretInHeader returns the secret that a request's header presents, or "".
func SecretInHeader(h nethttp.Header) string {
	if token := headerValue(h, "X-Consul-Token"); token != "" {
		return token
	}
	if kind, token, ok := strings.Cut(headerValue(h, "Authorization"), " "); ok && strings.EqualFold(kind, "bearer") {
		return strings.TrimSpace(token)
	}
	return ""
}

// current reports whether the identity in tok.admitted is still valid. That is the case if its token
// has not expired and no cluster setting has changed since the token was looked up.
func (tok *requestToken) current() bool {
	who := tok.admitted.Load()
	unchanged := who != nil && who == tok.guard.Identity() && who.Changed == tok.x.s.status.SettingsChanged()
	return unchanged && (who.Expires.IsZero() || !who.Expired(tok.x.s.tokens.Time()))
}

// Identify resolves the client's token, and checks its bindings and the route's rule. It does
// nothing if the previous result is still current.
func (tok *requestToken) Identify() error {
	if tok.current() {
		return nil
	}

	ctx, secret := tok.x.Context(), tok.x.Secret()
	var names []string
	if secret == "" {
		names = certifiedNames(ctx)
	}
	who, err := tok.x.s.tokens.Resolve(ctx, secret, names)
	if errors.Is(err, acl.ErrNotFound) {
		p := Forbidden(err.Error(), "the token does not exist, has expired or was deleted; check that you sent its secret, not its accessor ID")
		p.local = tok.x.s.IsEdge()
		if p.local { // It holds only the tokens that are valid at its site.
			p.Hint = "the token is not valid at this edge's site, has expired or was deleted; check its sites, and that you sent its secret, not its accessor ID"
		}
		if e, ok := errors.AsType[*acl.ExpiredError](err); ok {
			p.HintInText = true
			p.Hint = fmt.Sprintf("the token expired at %s, and this node's time is %s; get a new token, or set the node's clock if it is wrong",
				e.Expires.UTC().Format(time.RFC3339), e.Now.UTC().Format(time.RFC3339))
		}
		if awaitsBootstrap(ctx, tok.guard.Unguarded) {
			p.Text = "ACL system must be bootstrapped before making any requests that require authorization: " + p.Text
			p.Hint = "run holdfast acl bootstrap to create the first token"
		} else {
			p.reason = command.ReasonUnknownToken
		}
		return p
	}
	if errors.Is(err, command.ErrNoLeader) {
		return &Problem{
			Status: nethttp.StatusInternalServerError, Code: command.ErrNoLeader.Code, reason: command.ReasonUnverifiedToken,
			Text: command.ErrNoLeader.Message + ": this node does not know the token, and cannot reach the leader to look it up",
			Hint: "check the token; a recently created token works here once this node can reach the leader again",
		}
	}
	if err != nil {
		return err
	}

	tok.guard.SetIdentity(who)
	if err := tok.checkBindings(who.Token); err != nil {
		return err
	}
	if tok.route != ruleNone {
		if err := tok.satisfies(tok.route); err != nil {
			return err
		}
	}
	tok.admitted.Store(who)
	return nil
}

// stillAllowed reports whether a long-running request may continue. It also refreshes the client's
// permissions.
func (x *Exchange) stillAllowed() bool {
	if x.guard == nil && x.s.ChecksTokens() {
		return false
	}
	return x.checkAddress(x.s.cfg.Access()) == nil && (x.guard == nil || x.token.Identify() == nil)
}

// limitToTokenExpiry returns deadline or the expiry time of the request's token, whichever is
// earlier.
func (x *Exchange) limitToTokenExpiry(deadline time.Time) time.Time {
	if x.guard != nil && !x.guard.Identity().Expires.IsZero() {
		if left := x.token.timeLeft(); left < time.Until(deadline) {
			return time.Now().Add(left)
		}
	}
	return deadline
}

// timeLeft returns the time until the request's token expires. The token must have an expiry time.
func (tok *requestToken) timeLeft() time.Duration {
	return tok.guard.Identity().Expires.Sub(tok.x.s.tokens.Time())
}

// checkBindings rejects a token that is bound to other sites, or to address ranges that do not
// contain the client.
func (tok *requestToken) checkBindings(t *acl.Token) error {
	reject := func(what string, where any) error {
		return refusedHere(fmt.Sprintf("the token is bound to %v", where), "token with AccessorID '%s' is not valid %s", t.Accessor, what)
	}
	if len(t.Sites) > 0 {
		site := tok.x.s.status.Status().Site
		if valid, err := tok.x.s.IsValidAt(tok.x.Context(), t, site); err != nil {
			return err
		} else if !valid {
			return reject("at site "+site, t.Sites)
		}
	}
	if len(t.Addresses) > 0 {
		if address, _ := tok.x.s.cfg.Access().clientAddress(tok.x.Request); !within(t.Addresses, address) {
			return reject("from "+address.String(), t.Addresses)
		}
	}
	return nil
}

// IsValidAt reports whether a token may be used at a site. It reads the site's labels only if they
// can make a difference.
func (s *Server) IsValidAt(ctx context.Context, t *acl.Token, site string) (valid bool, err error) {
	if valid = t.ValidAt(site, nil); valid || !slices.ContainsFunc(t.Sites, siterules.SelectsByLabel) {
		return valid, nil
	}
	err = s.ReadTokens(ctx, false, func(v command.View) error {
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
func (x *Exchange) watchToken() (tokenWatch, error) {
	tok := &x.token
	if x.guard == nil {
		return tokenWatch{stop: func() {}}, nil
	}
	changed, stop := tok.guard.Unguarded.Watch(command.Target{Kind: command.TargetSettings})
	if err := tok.Identify(); err != nil {
		stop()
		return tokenWatch{}, err
	}
	if tok.guard.Identity().Expires.IsZero() {
		return tokenWatch{changed, stop}, nil
	}
	either := make(chan struct{})
	ctx, cancel := context.WithTimeout(x.Context(), tok.timeLeft())
	go func() { // exits at the latest when the watch is stopped
		defer close(either)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}()
	return tokenWatch{either, func() { cancel(); stop() }}, nil
}

// ReadTokens calls fn with a view in which to look up tokens. The read is consistent if newest is
// set, and otherwise stale.
func (s *Server) ReadTokens(ctx context.Context, newest bool, fn func(command.View) error) error {
	o := command.ReadOptions{Mode: command.ReadStale}
	if newest {
		o.Mode = command.ReadConsistent
	}
	_, err := s.unguarded.Read(ctx, o, fn)
	return err
}

// Submit implements guard.Client.
func (tok *requestToken) Submit(ctx context.Context, c command.Command) (command.Result, error) {
	a, err := tok.x.Author(tok.guard.Identity())
	if err != nil {
		return command.Result{}, err
	}
	res, err := tok.guard.Unguarded.Propose(provenance.WithAuthor(ctx, &a), c)
	visible := func(refusal error) error { return tok.x.visibleViolation(tok.x.visibleQuotaError(refusal)) }
	if c.Kind() == command.KindDryRun {
		refusals := res.Refusals()
		for i := range refusals {
			refusals[i] = visible(refusals[i])
		}
		res = command.DryRunResult(res.OK, refusals)
	} else {
		res.Err = visible(res.Err)
	}
	return res, tok.x.VisibleSubsetError(err)
}

// mayStillWrite repeats a handler's check of a write, because the token may have lost a right during a delay.
func (tok *requestToken) mayStillWrite(c command.Command) error {
	if err := tok.Identify(); err != nil {
		return err
	}
	for op := range command.Ops(c) {
		if op.Verb.Writes() && op.Verb != command.VerbDeleteTree {
			if err := tok.guard.Need(acl.Write, acl.Key, op.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// read reads through the guard. A read may wait for minutes, so it is repeated if the token may have
// changed in the meantime.
func (tok *requestToken) read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if err := tok.Identify(); err != nil {
		return command.ReadInfo{}, err
	}
	before, read := tok.guard.Identity(), tok.guard.Read
	if o.Wait > 0 && o.MinRevision > 0 && o.MinRevision > tok.x.s.status.Status().Revision {
		read = tok.readFuture
	}
	info, err := read(ctx, o, fn)
	if err == nil && (!tok.current() || tok.guard.Identity() != before) { // another goroutine may have refreshed the identity
		info, err = tok.guard.Read(ctx, o, fn)
	}
	if errors.Is(err, command.ErrCorrupt) && !tok.x.SeesEverything() {
		err = command.ErrCorrupt.With("%s", RedactedProblem) // the details name the affected keys
	}
	return info, tok.x.VisibleSubsetError(err)
}

// readFuture is like guard.Guard.Read, but for a read that must wait until this node has applied a
// revision. It stops waiting if the token is revoked.
func (tok *requestToken) readFuture(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (info command.ReadInfo, err error) {
	err = tok.x.WhileAuthorized(ctx, func(ctx context.Context) (err error) {
		info, err = tok.guard.Read(ctx, o, fn)
		return err
	})
	return info, err
}

// Identity returns the client's identity, or nil if the request has no guard or an unknown token.
func (x *Exchange) Identity() *acl.Identity {
	if x.guard == nil {
		return nil
	}
	return x.guard.Identity()
}

// Root returns the prefix that the client's token sees as the whole store, or "" if it has none.
func (x *Exchange) Root() string {
	if x.guard == nil {
		return ""
	}
	return x.guard.Identity().Root
}

// MayRead reports whether the client may see a key.
func (x *Exchange) MayRead(key string) bool { return x.guard == nil || x.guard.MayRead(key) }
