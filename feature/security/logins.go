package security

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/security/login"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// maxLoginMeta limits the JSON of a login's Meta, which becomes part of the token's description.
	maxLoginMeta = 512
	// loginSweepInterval is how often the leader deletes the expired tokens of logins.
	loginSweepInterval = 10 * time.Second
)

// LoginFunc serves a login or a logout, and returns the JSON form of the token.
type LoginFunc func(ctx context.Context, l provenance.Login) (json.RawMessage, error)

// postLogin serves POST /v1/acl/login. It ignores the request's token, which may have expired.
func (s *Service) postLogin(x *http.Exchange) error {
	var r struct {
		AuthMethod, BearerToken, Namespace, Partition string
		Meta                                          map[string]string
	}
	if err := decodeACLBody(x, "Login request", &r); err != nil {
		return err
	}

	method, named, _ := strings.Cut(r.AuthMethod, "@")
	l := provenance.Login{AuthMethod: method, BearerToken: strings.TrimSpace(r.BearerToken), Meta: r.Meta}
	if why := invalidLogin(l); why != "" {
		return http.BadRequest("Invalid login: " + why)
	}
	if err := http.CheckScope(r.Namespace, r.Partition); err != nil {
		return err
	}
	if named != "" && !siterules.NamePattern.MatchString(named) {
		return http.BadRequest("Invalid login: the text after the @ in AuthMethod is not the name of a site")
	}

	site, err := x.CheckLoginSite(named, &l)
	if err != nil {
		return err
	}
	reply, err := s.passLogin(x, l)
	if err == nil && (reply.PerSite || len(reply.Sites) > 0) {
		err = site.Confirm(reply.PerSite)
	}
	if err != nil {
		x.NoteFailedLogin(l.AuthMethod, err)
		if errors.Is(err, command.ErrTooManyRequests) {
			x.SetHeader("Retry-After", "1")
			x.DelayRejection()
		}
		return err
	}

	// A client that tracks its site can then learn it from a saved secret, even after the token has expired.
	if reply.PerSite || named != "" || (len(reply.Sites) > 0 && site.IsTracked()) {
		reply.SecretID += "@" + s.api.Status().Site
	}
	return x.ReplyValue(reply)
}

// invalidLogin says what is wrong with the form of a login, or returns "". It quotes no field,
// because a client may have put its JWT into the wrong one.
func invalidLogin(l provenance.Login) string {
	meta, _ := json.Marshal(l.Meta) // cannot fail
	switch {
	case !isMethodName(l.AuthMethod):
		return "AuthMethod is not the name of an auth method"
	case l.BearerToken == "" || len(l.BearerToken) > login.MaxJWT:
		return fmt.Sprintf("BearerToken must be a JWT of at most %d bytes", login.MaxJWT)
	case len(meta) > maxLoginMeta:
		return fmt.Sprintf("Meta is larger than %d bytes", maxLoginMeta)
	}
	return ""
}

// postLogout serves POST /v1/acl/logout, which deletes the request's own token.
func (s *Service) postLogout(x *http.Exchange) error {
	if x.Secret() == "" {
		return command.ErrForbidden.With("%v: send the token that is to be deleted", acl.ErrNotFound).Because(command.ReasonLoginDenied)
	}
	if _, err := s.passLogin(x, provenance.Login{Logout: x.Secret()}); err != nil {
		return err
	}
	// The token must stop working at this node before the client is told that it has.
	if s.api.ReadTokens(x.Context(), true, func(command.View) error { return nil }) != nil {
		x.SetHeader("X-Holdfast-Await", "behind")
	}
	return x.ReplyValue(true)
}

// passLogin sends l to the leader, and returns the token that was created or deleted.
func (s *Service) passLogin(x *http.Exchange, l provenance.Login) (*tokenReply, error) {
	b, err := s.cfg.Login(x.Context(), l)
	if err != nil {
		return nil, err
	}
	reply := &tokenReply{}
	if err := json.Unmarshal(b, reply); err != nil {
		return nil, err
	}
	x.NoteObject(reply.AccessorID, reply.Description)
	return reply, nil
}

// ServeLogin is called on the leader for each login and logout, whichever node has received it. It
// trusts nothing in l but the site, and returns the JSON form of the token that it has created or deleted.
func (s *Service) ServeLogin(ctx context.Context, l provenance.Login) (json.RawMessage, error) {
	if !s.api.ChecksTokens() {
		return nil, command.ErrNotReady.With("the leader does not enforce ACLs")
	}
	serve := s.logIn
	if l.Logout != "" {
		serve = s.logOut
	}
	reply, err := serve(ctx, l)
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}

var errMethodChanged = command.ErrBusy.With("the auth method or its binding rules were changed during the login")

func (s *Service) logIn(ctx context.Context, l provenance.Login) (*tokenReply, error) {
	if why := invalidLogin(l); why != "" {
		return nil, command.ErrForbidden.With("%s", why).Because(command.ReasonLoginDenied)
	}

	var m *acl.AuthMethod
	err := s.api.ReadTokens(ctx, true, func(v command.View) (err error) {
		m, err = acl.AuthMethodByName(v, l.AuthMethod)
		return err
	})
	if errors.Is(err, acl.ErrNotFound) {
		return nil, command.ErrForbidden.With("auth method %q does not exist", l.AuthMethod).Because(command.ReasonLoginDenied)
	} else if err != nil {
		return nil, err
	}
	if m.TokenScope == command.TokenScopeSite && !siterules.NamePattern.MatchString(l.Site) {
		// Among a token's sites, it could be taken for a pattern.
		return nil, command.ErrForbidden.With("auth method %q binds tokens to the site of the login, and %.80q is not a site name", m.Name, l.Site)
	}

	config, err := login.ParseConfig(m.Config)
	if err != nil {
		return nil, command.ErrCorrupt.With("auth method %q: %v", m.Name, err)
	}
	// No view is open during the verification, which may wait for the issuer.
	claims, err := s.verifier.Verify(ctx, m.Name, config, l.BearerToken)
	if err != nil {
		return nil, err
	}

	secret, term := http.NewUUID(), s.api.Status().Term
	unbound := newLoginToken(m, claims, l, secret)
	if err := s.api.AdmitLogin(&unbound); err != nil {
		return nil, err
	}

	var (
		t       acl.Token
		reply   tokenReply
		version uint64
		refused bool
	)
	err = s.api.ReadTokens(ctx, false, func(v command.View) (err error) {
		t = unbound
		if version, err = grant(v, m, claims, &t); err != nil {
			return err
		}
		if refused = (t.PerSite && l.RefusesSiteRoot) || (len(t.Sites) > 0 && l.RefusesSiteScope); refused {
			reply.PerSite, reply.Sites = t.PerSite, t.Sites
			return nil
		}
		if err := s.workloads.admit(v, term, &t); err != nil {
			return err
		}
		policies, roles, err := namesOfLinks(v, &t)
		reply = tokenReplyOf(&t, policies, roles)
		return err
	})
	if err != nil {
		return nil, err
	}
	if refused {
		return &reply, nil
	}

	if err := s.storeLogin(ctx, &t, version); err != nil {
		return nil, err
	}
	reply.SecretID, reply.CreateIndex, reply.ModifyIndex = secret, t.Create, t.Modify
	return &reply, nil
}

// newLoginToken returns the token for a verified login, without any rights.
func newLoginToken(m *acl.AuthMethod, claims *login.Claims, l provenance.Login, secret string) acl.Token {
	now := time.Now().UTC()
	t := acl.Token{
		Secret: acl.Hash(secret), Accessor: http.NewUUID(), Description: command.LoginDescription, Local: m.TokenLocality != "global",
		Created: now, Expires: now.Add(cmp.Or(m.MaxTokenTTL, defaultLoginTTL)), AuthMethod: m.Name, Workload: claims.Workload(),
	}
	if claims.Subject != "" {
		t.Description += fmt.Sprintf(" as %.200q", claims.Subject)
	}
	if len(l.Meta) > 0 {
		b, _ := json.Marshal(l.Meta) // cannot fail
		t.Description += ": " + string(b)
	}
	if m.TokenScope == command.TokenScopeSite {
		t.Sites = []string{l.Site}
	}
	if claims.Subject != "" {
		t.Accessor = command.ParseUUID(t.Accessor).OfWorkload(fmt.Sprintf("%q %q %q", m.Name, t.Workload, t.Sites)).String()
	}
	if m.TokenRateLimit > 0 {
		t.RateLimit, t.RateGroup = m.TokenRateLimit, "login/"+m.Name+"/"+t.Workload
	}
	return t
}

// grant gives t its name and its rights, and returns the version of the auth method that decided.
func grant(v command.View, m *acl.AuthMethod, claims *login.Claims, t *acl.Token) (version uint64, err error) {
	current, err := acl.AuthMethodByName(v, m.Name)
	if errors.Is(err, acl.ErrNotFound) || (err == nil && current.Modify != m.Modify) {
		return 0, errMethodChanged
	} else if err != nil {
		return 0, err
	}
	rules, err := acl.BindingRules(v, m.Name)
	if err != nil {
		return 0, err
	}
	if err := login.Bind(v, rules, claims, t); err != nil {
		return 0, err
	}
	if t.Name, err = login.TokenName(m, claims); err != nil {
		return 0, command.ErrCorrupt.With("auth method %q: %v", m.Name, err)
	}
	return acl.MethodVersion(v, m.Name)
}

// storeLogin commits t, and fails if its auth method no longer has the given version afterwards. A
// command cannot depend on a setting without changing it, and changing the version would make
// concurrent logins conflict. Checking afterwards is as safe, because the secret is then never revealed.
func (s *Service) storeLogin(ctx context.Context, t *acl.Token, version uint64) error {
	res, err := s.api.Unguarded().Propose(ctx, acl.PutToken(nil, t))
	if err = cmp.Or(err, res.Err); err != nil {
		return err
	}
	t.Revisions = acl.Revisions{Create: res.Revision, Modify: res.Revision}
	var current uint64
	if err := s.api.ReadTokens(ctx, true, func(v command.View) (err error) {
		current, err = acl.MethodVersion(v, t.AuthMethod)
		return err
	}); err != nil {
		return err
	}
	if !res.OK || current != version {
		_, _ = s.api.Unguarded().Propose(ctx, acl.DeleteToken(t)) // otherwise it expires unused
		return errMethodChanged
	}
	return nil
}

func (s *Service) logOut(ctx context.Context, l provenance.Login) (*tokenReply, error) {
	for range maxACLAttempts {
		var t *acl.Token
		err := s.api.ReadTokens(ctx, true, func(v command.View) (err error) {
			t, err = acl.TokenBySecret(v, acl.Hash(l.Logout))
			return err
		})
		switch {
		case errors.Is(err, acl.ErrNotFound):
			return nil, command.ErrForbidden.With("%v", err).Because(command.ReasonUnknownToken)
		case err != nil:
			return nil, err
		case t.AuthMethod == "":
			return nil, command.ErrForbidden.With("the token was not created by a login; delete it with holdfast acl token delete")
		}
		res, err := s.api.Unguarded().Propose(ctx, acl.DeleteToken(t))
		if err = cmp.Or(err, res.Err); err != nil || res.OK {
			return &tokenReply{AccessorID: t.Accessor, Description: t.Description}, err
		}
	}
	return nil, command.ErrBusy.With("the token kept changing during the logout")
}

// sweepLoginsLoop calls SweepLogins periodically while this node leads, until the server stops.
func (s *Service) sweepLoginsLoop(ctx context.Context) {
	for retry.Sleep(ctx, loginSweepInterval) {
		if !s.api.ChecksTokens() || s.api.Status().State != "Leader" {
			continue
		}
		if err := s.SweepLogins(ctx, time.Now()); err != nil {
			s.log.Debug("cannot delete expired tokens", "error", err)
		}
	}
}

// SweepLogins deletes the tokens of logins that have expired at the time now.
func (s *Service) SweepLogins(ctx context.Context, now time.Time) error {
	for more := true; more; {
		var c *command.SettingsChange
		err := s.api.ReadTokens(ctx, false, func(v command.View) (err error) {
			c, more, err = acl.SweepLogins(v, now)
			return err
		})
		if err != nil || unlessEmpty(c) == nil {
			return err
		}
		// After a conflict, the next round tries again.
		if res, err := s.api.Unguarded().Propose(ctx, c); err != nil || !res.OK {
			return err
		}
	}
	return nil
}
