package security

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/security/login"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// maxCertificateName is the maximum length of a client certificate name that can be mapped to a
// token.
const maxCertificateName = 100

// tokenReply is the JSON form of a token in responses.
type tokenReply struct {
	AccessorID, SecretID, Description string
	Policies                          []link          `json:",omitempty"`
	Roles                             []link          `json:",omitempty"`
	ServiceIdentities                 json.RawMessage `json:",omitempty"`
	NodeIdentities                    json.RawMessage `json:",omitempty"`
	TemplatedPolicies                 json.RawMessage `json:",omitempty"`
	Local                             bool
	Sites, Addresses                  []string   `json:",omitempty"`
	Root                              string     `json:",omitempty"`
	PerSite                           bool       `json:",omitempty"`
	RateLimit                         float64    `json:",omitempty"`
	AuthMethod, Name                  string     `json:",omitempty"`
	LastUsed                          *time.Time `json:",omitempty"`
	LastAddress                       string     `json:",omitempty"`
	Certificates                      []string   `json:",omitempty"`
	ExpirationTime                    *time.Time `json:",omitempty"`
	CreateTime                        time.Time
	Hash                              []byte
	CreateIndex, ModifyIndex          uint64
	// Warnings is set only in the response to a write.
	Warnings []string `json:",omitempty"`
}

func tokenReplyOf(t *acl.Token, policies, roles map[string]string) tokenReply {
	r := tokenReply{
		AccessorID:        t.Accessor,
		SecretID:          command.Hidden,
		Description:       t.Description,
		Policies:          linksOf(t.Policies, policies),
		Roles:             linksOf(t.Roles, roles),
		ServiceIdentities: t.Identities["ServiceIdentities"],
		NodeIdentities:    t.Identities["NodeIdentities"],
		TemplatedPolicies: t.Identities["TemplatedPolicies"],
		Local:             t.Local,
		Sites:             t.Sites,
		Addresses:         rangesOf(t.Addresses),
		Root:              t.Root,
		PerSite:           t.PerSite,
		RateLimit:         t.RateLimit,
		Certificates:      t.Certificates,
		CreateTime:        t.Created,
		Hash:              hashOf(t),
		CreateIndex:       t.Create,
		ModifyIndex:       t.Modify,
		AuthMethod:        t.AuthMethod,
		Name:              t.Name,
	}
	if !t.Expires.IsZero() {
		r.ExpirationTime = &t.Expires
	}
	return r
}

// addLastUse fills in the time and the client address of the token's last use.
func (r *tokenReply) addLastUse(v command.View) error {
	use, err := acl.UseOf(v, r.AccessorID)
	if !use.At.IsZero() {
		r.LastUsed = &use.At
		if use.Address.IsValid() {
			r.LastAddress = use.Address.String()
		}
	}
	return err
}

func rangesOf(list []netip.Prefix) (text []string) {
	for _, p := range list {
		text = append(text, p.String())
	}
	return text
}

// parseRanges parses the CIDR ranges in the Addresses field of a token.
func parseRanges(text []string) (list []netip.Prefix, err error) {
	for _, s := range text {
		p, err := http.ParseRange(s)
		if err != nil {
			return nil, http.BadRequest(fmt.Sprintf("Invalid Addresses: %q is not an IP address or a CIDR range such as 10.0.0.0/8", s))
		}
		list = append(list, p)
	}
	return list, nil
}

// tokenRequest is the JSON form of a token in requests.
type tokenRequest struct {
	AccessorID, SecretID, Description                    string
	Policies, Roles                                      []link
	ServiceIdentities, NodeIdentities, TemplatedPolicies json.RawMessage
	Local                                                bool
	// A nil list keeps the current value, because Consul's clients do not know these fields.
	Sites, Addresses, Certificates []string
	RateLimit                      *float64 // nil keeps the current value, too
	Root                           string
	ExpirationTTL                  login.Duration
	ExpirationTime                 *time.Time
	Namespace, Partition           string
	// Rules belongs to Consul's legacy tokens, and must be empty.
	Rules string
	// The remaining fields are ignored. Clients send them back when they update a token that they have read.
	CreateIndex, ModifyIndex, CreateTime, Hash, LastUsed, LastAddress json.RawMessage
	Name, Legacy, AuthMethod, AuthMethodNamespace, PerSite, Warnings  json.RawMessage
}

// applySites binds t to the site selectors of the request, if it has that field. An entry that t
// already has is not validated, because earlier versions accepted any text.
func (r *tokenRequest) applySites(v command.View, t *acl.Token) error {
	if r.Sites == nil {
		return nil
	}
	for _, selector := range r.Sites {
		if slices.Contains(t.Sites, selector) {
			continue
		}
		if err := command.ValidateSiteSelector(selector); err != nil {
			return http.BadRequest("Invalid Sites: " + err.Error())
		}
		if !siterules.IsSiteName(selector) {
			t.BySelector = true
		}
	}
	t.Sites = r.Sites
	t.BySelector = t.BySelector && slices.ContainsFunc(t.Sites, func(s string) bool { return !siterules.IsSiteName(s) })
	return nil
}

// apply validates the request and copies its fields into t.
func (r *tokenRequest) apply(v command.View, t *acl.Token, now time.Time) (err error) {
	if err := http.CheckScope(r.Namespace, r.Partition); err != nil {
		return err
	}
	if r.Rules != "" {
		return http.BadRequest("Invalid token: a token cannot have Rules").Advise("put the rules in a policy, and add that policy to the token")
	}

	if err := r.applySites(v, t); err != nil {
		return err
	}
	if t.Policies, err = policyIDs(v, r.Policies); err != nil {
		return err
	}
	if t.Roles, err = roleIDs(v, r.Roles); err != nil {
		return err
	}
	if r.Addresses != nil {
		if t.Addresses, err = parseRanges(r.Addresses); err != nil {
			return err
		}
	}
	if err := r.applyRoot(v, t); err != nil {
		return err
	}
	if r.RateLimit != nil {
		if err := checkRateLimit(*r.RateLimit); err != nil {
			return err
		}
		t.RateLimit = *r.RateLimit
	}
	if err := r.applyCertificates(v, t); err != nil {
		return err
	}

	t.Description, t.Local = r.Description, r.Local
	t.Identities = identitiesOf(map[string]json.RawMessage{
		"ServiceIdentities": r.ServiceIdentities,
		"NodeIdentities":    r.NodeIdentities,
		"TemplatedPolicies": r.TemplatedPolicies,
	})

	switch {
	case r.ExpirationTTL != 0 && r.ExpirationTime != nil:
		return http.BadRequest("Invalid token: only one of ExpirationTTL and ExpirationTime may be given")
	case t.Accessor == acl.Anonymous && (r.ExpirationTTL != 0 || r.ExpirationTime != nil):
		return http.BadRequest("Invalid token: the anonymous token cannot expire").Advise("remove its policies instead")
	case r.ExpirationTTL != 0:
		t.Expires = now.Add(time.Duration(r.ExpirationTTL))
	case r.ExpirationTime != nil:
		t.Expires = r.ExpirationTime.UTC()
	}
	if !t.Expires.IsZero() && !t.Expires.After(now) {
		return http.BadRequest("Invalid token: the expiration time is in the past: " + t.Expires.Format(time.RFC3339))
	}
	return nil
}

// differsFrom reports whether the request asks for other access or another lifetime than t has.
func (r *tokenRequest) differsFrom(v command.View, t *acl.Token) bool {
	asked := *t
	if r.ExpirationTTL != 0 || r.apply(v, &asked, time.Time{}) != nil {
		return true
	}
	differ := func(given, has []string) bool { return len(given) > 0 && !slices.Equal(given, has) }
	otherRights := differ(asked.Policies, t.Policies) || differ(asked.Roles, t.Roles)
	otherBindings := differ(asked.Sites, t.Sites) || differ(rangesOf(asked.Addresses), rangesOf(t.Addresses))
	return otherRights || otherBindings || !asked.Expires.Equal(t.Expires) || asked.RateLimit != t.RateLimit
}

// applyRoot sets the root prefix of a new token. The root of an existing token cannot be changed.
func (r *tokenRequest) applyRoot(v command.View, t *acl.Token) error {
	switch {
	case r.Root == "" || r.Root == t.Root:
		return nil
	case t.Modify > 0:
		return http.BadRequest(fmt.Sprintf("Invalid Root: the token's root prefix is %q, and cannot be changed", t.Root))
	case len(r.Root) > command.MaxKey:
		return http.BadRequest(fmt.Sprintf("Invalid Root: it is longer than a key can be (%d bytes)", command.MaxKey))
	case !strings.HasSuffix(r.Root, "/") || r.Root[0] == '/' || http.CheckKey(r.Root) != nil:
		return http.BadRequest(fmt.Sprintf("Invalid Root: %q must be a key prefix that ends with a slash, such as team-a/", r.Root))
	}
	// Keys may contain braces, so a word in them is certainly a mistake only in a token for many sites.
	if warning, err := siterules.CheckPlaceholders(r.Root); err != nil {
		return http.BadRequest("Invalid Root: " + err.Error())
	} else if warning != "" && t.BySelector {
		return http.BadRequest("Invalid Root: the token is for many sites, and all of its sites would share their keys: " + warning)
	}
	t.Root, t.PerSite = r.Root, siterules.HasSitePlaceholder(r.Root)
	return nil
}

// applyCertificates sets the token's client certificate names. It rejects a name that is already
// mapped to another token.
func (r *tokenRequest) applyCertificates(v command.View, t *acl.Token) error {
	if r.Certificates == nil {
		return nil
	}
	for _, name := range r.Certificates {
		if name == "" || len(name) > maxCertificateName {
			return http.BadRequest(fmt.Sprintf("Invalid Certificates: each name must be 1 to %d bytes long", maxCertificateName))
		}
		if other, err := acl.TokenByCertificate(v, []string{name}); err == nil && other.Accessor != t.Accessor {
			return http.BadRequest(fmt.Sprintf("Invalid Certificates: %q is already mapped to token %s", name, other.Accessor))
		} else if err != nil && !errors.Is(err, acl.ErrNotFound) {
			return err
		}
	}
	t.Certificates = slices.Compact(slices.Sorted(slices.Values(r.Certificates)))
	return nil
}

// useReportInterval is how often a node records in the cluster which tokens its clients have used.
const useReportInterval = time.Minute

// reportUsesLoop calls ReportUses periodically until the server stops.
func (s *Service) reportUsesLoop(ctx context.Context) {
	for retry.Sleep(ctx, useReportInterval) {
		if !s.api.ChecksTokens() {
			continue
		}
		if err := s.ReportUses(ctx); err != nil {
			s.log.Debug("cannot record when tokens were last used", "error", err)
		}
	}
}

// ReportUses records in the cluster which tokens this node's clients have used.
func (s *Service) ReportUses(ctx context.Context) error {
	var c *command.SettingsChange
	var done func()
	_, err := s.api.Unguarded().Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
		c, done, err = s.api.Tokens().ReportUses(v)
		return err
	})
	if err != nil || c == nil {
		return err
	}
	if _, err := s.api.Unguarded().Propose(ctx, c); err != nil {
		// The same uses are reported again in the next round.
		return err
	}
	done()
	return nil
}

// replyToken builds the response for t, including the names of its policies and roles. The response
// contains secret only if it is the secret of t.
func replyToken(x *http.Exchange, v command.View, t *acl.Token, secret string) (any, error) {
	policies, roles, err := namesOfLinks(v, t)
	r := tokenReplyOf(t, policies, roles)
	if secret != "" && acl.Hash(secret) == t.Secret {
		r.SecretID = secret
	}
	return &r, errors.Join(err, r.addLastUse(v))
}

// unexpiredToken looks up a token by calling the function find with id. It reports an expired token
// as not found, although the token may still be stored.
func (s *Service) unexpiredToken(v command.View, find func(acl.Records, string) (*acl.Token, error), id string) (*acl.Token, error) {
	t, err := find(v, id)
	if err == nil && !t.Expires.IsZero() && !t.Expires.After(s.api.Tokens().Time()) {
		err = acl.ErrNotFound
	}
	if err != nil {
		return nil, notFound("token", err)
	}
	return t, nil
}

// getToken serves GET /v1/acl/token/ID. Every token may read itself.
func (s *Service) getToken(x *http.Exchange) error {
	accessor := strings.ToLower(x.PathArg())
	own := accessor == "self" || accessor == x.Identity().Accessor
	if own {
		accessor = x.Identity().Accessor
	} else if err := cmp.Or(x.Need(acl.Read, acl.ACL, ""), s.api.NotOnEdge("reading another token")); err != nil {
		return err
	}
	find := acl.TokenByAccessor
	id, byHash := strings.CutPrefix(accessor, http.BySecretHash)
	if byHash {
		find = acl.TokenBySecret
	}
	return replyACL(x, func(v command.View) (any, error) {
		t, err := s.unexpiredToken(v, find, id)
		if err != nil {
			return nil, err
		}
		return replyToken(x, v, t, x.Secret())
	})
}

// getTokens serves GET /v1/acl/tokens.
func (s *Service) getTokens(x *http.Exchange) error {
	filters := 0
	for _, p := range []http.Param{http.ParamPolicy, http.ParamRole, http.ParamServiceName, http.ParamAuthMethod} {
		if x.Query.Get(p) != "" {
			filters++
		}
	}
	if filters > 1 {
		return http.BadRequest("can only filter by one of: policy, role, servicename, authmethod")
	}
	return replyACL(x, func(v command.View) (any, error) {
		all, err := acl.Tokens(v)
		if err != nil {
			return nil, err
		}
		policies, roles, err := namesOfLinks(v, all...)
		replies := make([]tokenReply, 0, len(all))
		for _, t := range all {
			if t.Expires.IsZero() || t.Expires.After(s.api.Tokens().Time()) {
				if r := tokenReplyOf(t, policies, roles); r.matches(&x.Query) {
					err = errors.Join(err, r.addLastUse(v))
					replies = append(replies, r)
				}
			}
		}
		return replies, err
	})
}

// matches reports whether the token passes the filters in q.
func (r *tokenReply) matches(q *http.Query) bool {
	has := func(links []link, id string) bool {
		return id == "" || slices.ContainsFunc(links, func(l link) bool { return l.ID == id })
	}
	if name := q.Get(http.ParamServiceName); name != "" {
		var services []struct{ ServiceName string }
		if json.Unmarshal(r.ServiceIdentities, &services) != nil || !slices.Contains(services, struct{ ServiceName string }{name}) {
			return false
		}
	}
	method := q.Get(http.ParamAuthMethod)
	return has(r.Policies, q.Get(http.ParamPolicy)) && has(r.Roles, q.Get(http.ParamRole)) && (method == "" || method == r.AuthMethod)
}

// putToken serves PUT /v1/acl/token, which creates a token, PUT /v1/acl/token/ID, which updates it,
// and PUT /v1/acl/token/ID/clone, which copies it.
func (s *Service) putToken(x *http.Exchange) error {
	accessor, clone := strings.CutSuffix(strings.ToLower(x.PathArg()), "/clone")
	var r tokenRequest
	if !clone || x.Request.ContentLength != 0 {
		if err := decodeACLBody(x, "Token", &r); err != nil {
			return err
		}
	}
	if accessor != "" && r.AccessorID != "" && !clone && !strings.EqualFold(accessor, r.AccessorID) {
		return http.BadRequest(fmt.Sprintf("Token Accessor ID in URL and payload do not match: %s and %s", accessor, r.AccessorID))
	}

	var (
		now    = s.api.Tokens().Time().UTC()
		secret string // only this response reveals it
		t      *acl.Token
		reply  any
	)
	create := func(v command.View, like acl.Token) (*command.SettingsChange, error) {
		t = &like
		var err error
		if t.Accessor, err = uuidOrNew("AccessorID", strings.ToLower(r.AccessorID)); err != nil {
			return nil, err
		}
		if secret, err = uuidOrNew("SecretID", r.SecretID); err != nil {
			return nil, err
		}
		if strings.EqualFold(secret, t.Accessor) || command.ParseUUID(t.Accessor) == (command.UUID{}) {
			return nil, http.BadRequest("Invalid Token: AccessorID may be neither the SecretID nor all zeros")
		}
		t.Revisions, t.Secret, t.Created = acl.Revisions{}, acl.Hash(secret), now
		if _, err := acl.TokenByAccessor(v, t.Accessor); !errors.Is(err, acl.ErrNotFound) {
			return nil, errors.Join(err, http.BadRequest("Invalid Token: AccessorID is already in use"))
		}
		if _, err := acl.TokenBySecret(v, t.Secret); !errors.Is(err, acl.ErrNotFound) {
			return nil, errors.Join(err, http.BadRequest("Invalid Token: SecretID is already in use"))
		}
		c := acl.PutToken(nil, t)
		return c, acl.Sweep(v, now, c)
	}

	at, err := s.changeGrants(x, func(v command.View) (c *command.SettingsChange, err error) {
		var old *acl.Token
		if accessor != "" {
			if old, err = s.unexpiredToken(v, acl.TokenByAccessor, accessor); err != nil {
				return nil, err
			}
			if err = x.CheckCAS(old.Modify); err != nil {
				return nil, err
			}
		} else if err = x.CheckCAS(0); err != nil {
			return nil, err
		}

		switch {
		case clone && r.differsFrom(v, old):
			return nil, http.BadRequest("Invalid Token: a clone has the access and the lifetime of the original, and only its Description can be set").
				Advise("create a new token instead")
		case clone:
			like := *old
			like.Description = cmp.Or(r.Description, "Clone of "+old.Description)
			like.Certificates = nil // a certificate maps to only one token
			r.AccessorID, r.SecretID = "", ""
			c, err = create(v, like)
		case old == nil:
			like := acl.Token{}
			if err := r.apply(v, &like, now); err != nil {
				return nil, err
			}
			c, err = create(v, like)
		default:
			if r.SecretID != "" && r.SecretID != command.Hidden && acl.Hash(r.SecretID) != old.Secret {
				return nil, http.BadRequest("Changing a token's SecretID is not permitted")
			}
			changed := *old
			if err := r.apply(v, &changed, now); err != nil {
				return nil, err
			}
			t, c = &changed, acl.PutToken(old, &changed)
		}
		if err == nil {
			reply, err = replyToken(x, v, t, secret)
		}
		return c, err
	})
	if err != nil {
		return err
	}

	x.NoteObject(t.Accessor, t.Description)
	shown := reply.(*tokenReply)
	shown.ModifyIndex = at
	if shown.CreateIndex == 0 {
		shown.CreateIndex = at
	}
	if warning, _ := siterules.CheckPlaceholders(t.Root); warning != "" {
		shown.Warnings = []string{warning}
	}
	return x.ReplyValue(shown)
}

// deleteToken serves DELETE /v1/acl/token/ID.
func (s *Service) deleteToken(x *http.Exchange) error {
	accessor := strings.ToLower(x.PathArg())
	return s.deleteACL(x, func(v command.View) (*command.SettingsChange, error) {
		if accessor == acl.Anonymous {
			return nil, http.BadRequest("Delete operation not permitted on the anonymous token")
		}
		t, err := acl.TokenByAccessor(v, accessor)
		if err != nil {
			return nil, notFound("token", err)
		}
		return acl.DeleteToken(t), x.CheckCAS(t.Modify)
	})
}

// checkRateLimit returns an error unless a token can be given the rate limit, which may be 0.
func checkRateLimit(rate float64) error {
	if rate != 0 && rate < http.MinTokenRate {
		return http.BadRequest(fmt.Sprintf("Invalid RateLimit: it must be at least %g requests per second", http.MinTokenRate)).Advise("use 0 for no limit")
	}
	return nil
}
