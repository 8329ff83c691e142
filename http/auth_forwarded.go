package http

import (
	"context"
	"errors"
	nethttp "net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// attachProof adds the client's secret to the request context, so that the leader can authorize any
// write that is forwarded to it. A node without ACLs also passes the secret on.
func (x *Exchange) attachProof(rt *route) {
	if x.Request.Method == nethttp.MethodGet || rt.rule == RuleOpen {
		return
	}
	secret := x.Secret()
	// Without a secret, a write of keys or sessions needs no provenance.Proof. The leader treats a
	// write that has none as anonymous.
	if secret == "" && rt.rule == RuleData {
		return
	}
	x.Request = x.Request.WithContext(provenance.WithProof(x.Context(), provenance.Proof{
		Secret: secret, Restore: rt.path == "/v1/snapshot", Operator: rt.rule == RuleOperatorWrite, Checked: x.guard != nil,
	}))
}

// Authorize is called on the leader for each request that another node forwards. It returns
// command.ErrForbidden unless the client's token allows the request. Otherwise it returns the
// author to record, with the token fields taken from the leader's own state.
func (s *Server) Authorize(ctx context.Context, f *provenance.Forwarded) (*command.Author, error) {
	mode := s.ACLMode()
	if mode == command.ACLOff || needsNoToken(f) || s.isFirstBootstrap(ctx, f) {
		return f.Author, nil
	}
	who, err := s.identifyForwarded(ctx, f)
	if err == nil && f.Action == provenance.ActionWrite && f.Command != nil && s.giveWay(ctx, who, f.Command) {
		who, err = s.identifyForwarded(ctx, f) // the token may have changed meanwhile
	}
	if mode == "" && s.enforcement.ofLeader.Load() == 0 && (err != nil || who.Accessor == acl.Anonymous) {
		return nil, s.unknownModeError()
	}
	if err == nil {
		who, err = who.At(f.Site)
	}
	if err == nil {
		s.warnOfRemoteManagement(who, f)
		err = s.mayForward(ctx, who, f)
	}
	switch p, ok := AsProblem(err); {
	case errors.Is(err, acl.ErrNotFound):
		err = command.ErrForbidden.With("%v", err).Because(command.ReasonUnknownToken)
	case ok:
		err = command.ErrForbidden.With("%s; %s", strings.TrimPrefix(p.Text, command.ErrForbidden.Message+": "), p.Hint).Because(p.reason)
	}
	if errors.Is(err, command.ErrForbidden) {
		s.auditForwarded(f, who)
	}
	if err != nil {
		return nil, err
	}
	var author command.Author
	if f.Author != nil {
		author = *f.Author
	}
	who.Sign(&author)
	return &author, nil
}

// warnOfRemoteManagement logs, once for each token, that a node at a remote site has seen a secret
// with which an intruder on its host could create any other token.
func (s *Server) warnOfRemoteManagement(who *acl.Identity, f *provenance.Forwarded) {
	if f.Voter || f.Proof == nil || f.Proof.Secret == "" || !who.May(acl.Write, acl.ACL, "") {
		return
	}
	if f.Site != s.status.Status().Site && who.UsedRemotely() {
		s.log.Warn("a token that can manage ACLs was used at a remote site; replace it unless you trust that site's hosts",
			"accessor", who.Accessor, "via", f.Node, "site", f.Site)
	}
}

// needsNoToken reports whether a forwarded request is exempt from the token check. A request is
// exempt if a voter makes it on its own behalf, or if it is part of a restore that a voter has
// authorized. The leader does not check a restore again, because the restore replaces the token
// that started it.
func needsNoToken(f *provenance.Forwarded) bool {
	switch {
	case f.Proof != nil:
		return f.Voter && f.Proof.Restore && f.Proof.Checked
	case f.Author != nil, f.Action == provenance.ActionRenew, f.Action == provenance.ActionJournal, command.IsData(f.Command):
		return false
	}
	return f.Voter
}

// isFirstBootstrap reports whether a request creates the cluster's first token. That request needs
// no token.
func (s *Server) isFirstBootstrap(ctx context.Context, f *provenance.Forwarded) bool {
	change, ok := f.Command.(*command.SettingsChange)
	isNotToken := func(c command.SettingChange) bool { return !strings.HasPrefix(c.Name, command.SettingsOfTokens) }
	if !ok || f.Proof != nil || slices.ContainsFunc(change.Changes, isNotToken) {
		return false
	}
	return s.storeInitialToken == nil && awaitsBootstrap(ctx, s.unguarded)
}

// awaitsBootstrap reports whether the local state shows that the first token has yet to be created.
func awaitsBootstrap(ctx context.Context, store guard.Store) bool {
	first, err := command.ReadWith(ctx, store, command.ReadStale, func(v command.View) (uint64, error) { return acl.Bootstrapped(v) })
	return err == nil && first == 0
}

// identifyForwarded resolves the token of a forwarded request. Every member stores the accessors
// and hashes of all tokens, so only the secret proves that the request came from the token's
// holder.
func (s *Server) identifyForwarded(ctx context.Context, f *provenance.Forwarded) (*acl.Identity, error) {
	var secret string
	if f.Proof != nil {
		secret = f.Proof.Secret
	}
	if secret != "" || f.Author == nil || f.Author.Accessor == (command.UUID{}) || f.Author.Accessor.String() == acl.Anonymous {
		return s.tokens.Resolve(ctx, secret, nil)
	}
	who, err := s.tokens.ResolveAccessor(ctx, f.Author.Accessor)
	if err != nil || f.Voter {
		return who, err
	}
	// A client certificate cannot be forwarded. By binding the certificate's token to a site, the
	// operator trusts the nodes of that site to have verified the certificate.
	if len(who.Certificates) > 0 && len(who.Sites) > 0 {
		if valid, err := s.IsValidAt(ctx, who.Token, f.Site); valid || err != nil {
			return who, err
		}
	}
	return nil, command.ErrForbidden.With("%s did not forward the secret of the token with AccessorID '%s'; to write with a client certificate at site %s, bind its token to that site",
		f.Node, who.Accessor, f.Site)
}

// mayForward returns an error unless the client's token allows a forwarded request. It repeats the
// checks that the forwarding node should have made.
func (s *Server) mayForward(ctx context.Context, who *acl.Identity, f *provenance.Forwarded) error {
	if valid, err := s.IsValidAt(ctx, who.Token, f.Site); err != nil {
		return err
	} else if !valid {
		return command.ErrForbidden.With("token with AccessorID '%s' is not valid at site %s", who.Accessor, f.Site)
	}
	needsAddress := len(who.Addresses) > 0 && f.Action == provenance.ActionWrite && command.IsData(f.Command)
	if needsAddress && (f.Author == nil || !within(who.Addresses, f.Author.Address)) {
		return command.ErrForbidden.With("token with AccessorID '%s' is bound to addresses, and %s did not report one of them as the client's address; check that the node runs with --acl",
			who.Accessor, f.Node)
	}

	for key := range command.NamedKeys(f.Command) {
		if !strings.HasPrefix(key, who.Root) {
			return command.ErrForbidden.With("token with AccessorID '%s' has a root prefix, which %s has not applied", who.Accessor, f.Node)
		}
	}
	// Otherwise one site's request could pass for the retry of another's, although the two have different roots.
	if once, ok := f.Command.(*command.Once); ok && who.PerSite && !who.IsForOneSite() && !strings.HasSuffix(once.Key, idempotencySuffix(f.Site)) {
		return command.ErrForbidden.With("token with AccessorID '%s' has %s in its root prefix, but %s has not limited the idempotency key to its site",
			who.Accessor, command.SitePlaceholder, f.Node)
	}

	g := &guard.Guard{Unguarded: s.unguarded}
	g.SetIdentity(who)
	if f.Proof != nil && f.Proof.Operator {
		if err := g.Need(acl.Write, acl.Operator, ""); err != nil {
			return err
		}
	}
	needsACL := func(c command.SettingChange) bool {
		return command.RulesOfSetting(c.Name).Writer == command.ByACLManager
	}
	if slices.ContainsFunc(command.TraitsOf(f.Command).Settings, needsACL) {
		if err := g.Need(acl.Write, acl.ACL, ""); err != nil {
			return err
		}
	}

	switch {
	case f.Action == provenance.ActionJournal, f.Proof != nil && f.Proof.Restore:
		return g.Need(acl.Write, acl.ACL, "")
	case f.Action == provenance.ActionRenew:
		return g.MayUseSession(ctx, command.TraitsOf(f.Command).EndsSession)
	case f.Action == provenance.ActionOperate, changesOnlyJobs(f.Command):
		return g.Need(acl.Write, acl.Operator, "")
	}
	return g.MayPropose(ctx, f.Command)
}

func changesOnlyJobs(c command.Command) bool {
	change, ok := c.(*command.SettingsChange)
	return ok && change.OnlyBy(command.ByJobOperator, command.ByJobRunner)
}

// auditForwarded logs that the leader has rejected a forwarded request. The identity is nil if the
// client's token is unknown.
func (s *Server) auditForwarded(f *provenance.Forwarded, who *acl.Identity) {
	s.log.Warn("rejected an unauthorized request that another node forwarded", "via", f.Node, "site", f.Site)
	if s.cfg.Audit == nil {
		return
	}
	e := struct {
		auditEntry
		Via  string `json:"via"`
		Site string `json:"site"`
	}{auditEntry{Time: time.Now().UTC(), Node: s.status.Status().Name, Method: "FORWARDED", Status: nethttp.StatusForbidden}, f.Node, f.Site}
	for key := range command.NamedKeys(f.Command) {
		e.Path = keyPath + key
		break
	}
	if who != nil {
		e.Accessor, e.Token = who.Accessor, who.Description
	}
	if f.Author != nil && f.Author.Address.IsValid() {
		e.Client = f.Author.Address.String()
	}
	s.writeAudit(&e)
}
