package http

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	nethttp "net/http"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const (
	codeACLDisabled = "acl_disabled"
	CodeChanged     = "changed"
	bootstrapPath   = "/v1/acl/bootstrap"
	selfPath        = "/v1/acl/token/self"
)

// ErrACLDisabled has the text that Consul's clients match to detect that ACLs are off.
var ErrACLDisabled = &Problem{
	Status: nethttp.StatusUnauthorized, Code: codeACLDisabled, Text: "ACL support disabled", Hint: "start a voter with --acl to enable ACLs",
}

// maxACLBody is the maximum request body for a token, policy or role. It leaves room for the
// largest rules after JSON escaping, plus the other fields.
const maxACLBody = 2*acl.MaxPolicySize + 64<<10

// link refers to a policy or a role by ID or by name.
type link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

var uuidForm = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

func NewUUID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return uuidOf(id, 4)
}

// uuidOrNew returns the ID or secret that the client has supplied, or a new UUID if the client
// supplied none. If the value is not a UUID, the error uses the argument what as the name of the
// field.
func uuidOrNew(what, given string) (string, error) {
	switch {
	case given == "":
		return NewUUID(), nil
	case !uuidForm.MatchString(given):
		return "", BadRequest("Invalid " + what + ": it is not a UUID")
	}
	return given, nil
}

// decodeACLBody decodes the JSON body of an ACL request. Error messages use the argument what as
// the name of the object.
func (x *Exchange) decodeACLBody(what string, into any) error {
	body, err := x.ReadBody(maxACLBody, what+" is too large", "split it into smaller objects")
	if err != nil {
		return err
	}
	// An empty body usually comes from a missing file. It must not be treated as an empty object.
	if len(body) == 0 {
		return BadRequest(what + " decoding failed: EOF")
	}
	// An unknown field is usually a misspelled restriction, such as Site or TTL. Ignoring it would grant too much.
	if err := DecodeStrictly(body, into); err != nil {
		return BadRequest(what + " decoding failed: " + err.Error())
	}
	// A script gets null from a failed lookup. As an update, it would clear the whole record.
	if x.Request.Method == nethttp.MethodPut && x.Request.URL.Path != bootstrapPath && strings.TrimSpace(string(body)) == "null" {
		return BadRequest(what + " decoding failed: null where an object is expected")
	}
	var r struct{ Description string }
	if Decode(body, &r) == nil && len(r.Description) > maxDescription {
		return TooLarge(what+": Description is too long ("+SizesOf(int64(len(r.Description)), maxDescription)+")", "shorten the description")
	}
	return nil
}

// maxDescription is the maximum size in bytes of the description of a token, policy or role. List
// responses include every description in full.
const maxDescription = 4 << 10

// notFound converts acl.ErrNotFound to the status and text that Consul's clients match. It returns
// other errors unchanged.
func notFound(what string, err error) error {
	if !errors.Is(err, acl.ErrNotFound) {
		return err
	}
	return Forbidden("Requested "+what+" does not exist: "+acl.ErrNotFound.Error(),
		"list what exists with holdfast acl token list, policy list or role list").Because(command.ReasonNoSuchRecord)
}

// maxACLAttempts limits how often an ACL change is tried when it conflicts with concurrent changes.
const maxACLAttempts = 5

// changeACL passes the current state to the function change, proposes the command that it returns,
// and returns the revision of the write. It starts over if a concurrent write has invalidated the
// command. If the function returns a nil command, changeACL writes nothing and returns 0.
func (x *Exchange) changeACL(store guard.Store, change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	return x.ChangeSettings(store, maxACLAttempts, change)
}

// deleteACL runs a deletion with changeGrants and responds with true.
func (x *Exchange) deleteACL(change func(v command.View) (*command.SettingsChange, error)) error {
	if _, err := x.changeGrants(change); err != nil {
		return err
	}
	return x.ReplyValue(true)
}

// ErrChanged returns the error for a change whose cas parameter is out of date.
func ErrChanged() error {
	return &Problem{Status: nethttp.StatusConflict, Code: CodeChanged, Text: "The object was modified after the given index", Hint: "read it again and retry the change"}
}

// checkTokenSupport returns an error if any member runs a version that cannot apply ACL changes.
func checkTokenSupport(v command.View) error {
	return CheckSupport(v, command.LevelTokens, "ACL tokens")
}

// replyACL calls find with a view of the state and responds with the result. It supports the read
// options and blocking queries.
func (x *Exchange) replyACL(find func(v command.View) (any, error)) error {
	opts, err := x.ReadOptions()
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetAnySetting}, opts)
	}
	if err != nil {
		return err
	}
	var index uint64
	reply, info, err := ReadFrom(x, opts, func(v command.View) (any, error) {
		index = v.Revision()
		return find(v)
	})
	if err != nil {
		return x.FailRead(&info, err)
	}
	x.ReadHeaders(&info, max(index, 1))
	return x.ReplyValue(reply)
}

// hashOf returns the Hash field of an ACL object, which clients compare to detect changes.
func hashOf(v any) []byte {
	// This cannot fail, because v is stored as JSON.
	b, _ := json.Marshal(v)
	sum := sha256.Sum256(b)
	return sum[:]
}

// bootstrapACL serves PUT /v1/acl/bootstrap. It creates the first token, which has all permissions.
func (s *Server) bootstrapACL(x *Exchange) error {
	var r struct{ BootstrapSecret string }
	var err error
	if x.Request.ContentLength != 0 {
		err = x.decodeACLBody("Bootstrap request", &r)
	}
	var secret string
	if err == nil {
		secret, err = uuidOrNew("BootstrapSecret", r.BootstrapSecret)
	}
	if err != nil {
		return err
	}
	t := bootstrapToken(acl.Hash(secret))
	again, self := false, s.status.Status().Name
	if s.cfg.ACL.Reset != nil {
		if again, err = s.cfg.ACL.Reset(); err != nil {
			return Forbidden("Permission denied: "+err.Error(), "run holdfast acl reset on a voter's host, and send the request to a voter")
		}
	}
	at, err := x.changeACL(s.unguarded, func(v command.View) (*command.SettingsChange, error) {
		before, err := acl.Bootstrapped(v)
		if err == nil && (before > 0 || s.cfg.ACL.hasInitialToken()) && !again {
			err = Forbidden(fmt.Sprintf("Permission denied: ACL bootstrap no longer allowed (reset index: %d)", before),
				"to bootstrap again, run holdfast acl reset on a voter's host")
		}
		if err == nil && before == 0 && !s.cfg.ACL.flags().Enforces() { // this node only follows the voters' flags
			err = ErrACLDisabled
		}
		c := acl.Bootstrap(before, t)
		if err == nil && before == 0 {
			var mode command.SettingChange
			mode, err = s.firstACLSetting(v, self)
			c.Changes = append(c.Changes, mode)
		}
		return c, err
	})
	if err != nil {
		return err
	}
	if again {
		s.cfg.ACL.Done()
	}
	t.Revisions = acl.Revisions{Create: at, Modify: at}
	reply := tokenReplyOf(t, map[string]string{acl.ManagementPolicy: "global-management"}, nil)
	reply.SecretID = secret
	x.object = &auditObject{t.Accessor, t.Description}
	return x.ReplyValue(&reply)
}

// getACLReplication reports that ACL replication is disabled, so that Consul's tools do not wait
// for it. Tokens are replicated like all other data.
func (s *Server) getACLReplication(x *Exchange) error {
	return x.ReplyValue(struct {
		Enabled, Running bool
		SourceDatacenter string
	}{})
}

// authorization is one permission check in POST /v1/internal/acl/authorize. The client sets
// Resource, Access and Segment, and the server fills in the result.
type authorization struct {
	Resource, Access, Segment string
	Allow                     bool
	// Why is the ACL rule that decided the result.
	Why string `json:",omitempty"`
	// Partly is set if a prefix is denied as a whole, but some names under it are allowed.
	Partly bool `json:",omitempty"`
	// CopyTo, in the first check, is the prefix to which Segment is about to be copied. ExposedTo then names
	// a reader that is denied a key, but may read its copy. In the first check, it means that this is possible.
	CopyTo    *string `json:",omitempty"`
	ExposedTo string  `json:",omitempty"`
	// Examples has a key for each rule that could affect a copy. It needs acl:read, and a request without keys.
	Examples []string `json:",omitempty"`
	// Mirror is the ID of a mirror that blocks the write although the token allows it.
	Mirror string `json:",omitempty"`
	// Site is the site at which the result holds, if the token uses {site} or the request has named one.
	Site string `json:",omitempty"`
}

// identityAtAskedSite returns the identity that a token has at the site in the site parameter, and
// whether it is valid there. site is this node's if there is no such parameter and the token uses {site}.
func (x *Exchange) identityAtAskedSite(who *acl.Identity) (at *acl.Identity, site string, valid bool, err error) {
	site, here := x.Query.Get(ParamSite), x.s.status.Status().Site
	switch {
	case !x.Query.Has(ParamSite) && who.DependsOnSite():
		return who, here, true, nil
	case !x.Query.Has(ParamSite):
		return who, "", true, nil
	case !command.NamePattern.MatchString(site):
		return nil, "", false, BadRequest(fmt.Sprintf("Invalid site: %.80q is not the name of a site", site))
	case site != here: // an edge has its policies with its own site filled in
		if err := x.s.NotOnEdge("checking a token at another site"); err != nil {
			return nil, "", false, err
		}
	}
	if at, err = who.At(site); err == nil {
		valid, err = x.s.IsValidAt(x.Context(), who.Token, site)
	}
	return at, site, valid, err
}

// authorizeAll serves POST /v1/internal/acl/authorize. It checks a list of permissions against the
// request's token, or against the token named by the accessor parameter.
func (s *Server) authorizeAll(x *Exchange) error {
	var asked []authorization
	if err := x.decodeACLBody("Authorization request", &asked); err != nil {
		return err
	}
	if err := x.findExposures(asked); err != nil {
		return err
	}
	who, callerRoot := x.guard.Identity(), ""
	if accessor := strings.ToLower(x.Query.Get(ParamAccessor)); accessor != "" && accessor != who.Accessor {
		var err error
		if accessor == acl.Anonymous { // Any client could ask the same by omitting its token.
			callerRoot = who.Root
		} else {
			err = cmp.Or(x.guard.Need(acl.Read, acl.ACL, ""), s.NotOnEdge("checking another token"))
		}
		if err == nil {
			_, err = x.Store.Read(x.Context(), command.ReadOptions{}, func(v command.View) (err error) {
				who, err = s.tokens.ByAccessor(v, accessor)
				return notFound("token", err)
			})
		}
		if err != nil {
			return err
		}
	}
	own := who == x.guard.Identity()
	who, site, valid, err := x.identityAtAskedSite(who)
	if err != nil {
		return err
	}
	// The mirrors are optional information, so a failure to read them is ignored.
	mirrors, _ := x.mirrors(command.ReadOptions{Mode: command.ReadStale})
	for i := range asked {
		a := &asked[i]
		r, prefix, known := acl.ResourceNamed(a.Resource)
		access, ok := acl.AccessNamed(a.Access)
		if !ok {
			return BadRequest(fmt.Sprintf("Invalid access %q: must be read, list or write", a.Access))
		}
		if !known && !acl.IsConsulOnly(a.Resource) {
			return BadRequest(fmt.Sprintf("Invalid resource %q: must be key, key_prefix, session, agent, operator or acl", a.Resource))
		}
		if a.Site = site; !valid {
			a.Allow, a.Why = false, "the token is not valid at site "+site
			continue
		}
		if !known {
			// The resource exists only in Consul, so access is denied.
			continue
		}
		if r == acl.Key {
			// Leading slashes are ignored, as in all other requests.
			a.Segment = callerRoot + strings.TrimLeft(a.Segment, "/")
		}
		if root := who.Root; root != "" {
			switch {
			case r == acl.Key && own:
				// The token's keys are relative to its root, as in its other requests.
				a.Segment = root + a.Segment
			case r == acl.Key && !strings.HasPrefix(a.Segment, root), !guard.AllowedWithRoot(access, r):
				a.Why = "the token is restricted to the prefix " + root
				continue
			}
		}
		d := who.Decide(access, r, a.Segment)
		if prefix {
			d = who.DecideTree(access, r, a.Segment)
			_, uniform := who.Uniform(access, r, a.Segment)
			a.Partly = !uniform
		}
		if a.Allow = d.Allowed; d.Rule != nil {
			a.Why = d.Rule.String()
		}
		if a.Allow && r == acl.Key && access == acl.Write {
			a.Mirror = mirrorOver(mirrors, a.Segment, prefix)
		}
	}
	return x.ReplyValue(OrNone(asked))
}

// resolveLinks returns the IDs of the policies or roles that links refer to, without duplicates.
func resolveLinks[T any](v command.View, what string, links []link, byID, byName func(acl.Records, string) (T, error), id func(T) string) ([]string, error) {
	var ids []string
	seen := map[string]bool{}
	for _, l := range links {
		find, name := byID, l.ID
		if l.ID == "" {
			find, name = byName, l.Name
		}
		one, err := find(v, name)
		if errors.Is(err, acl.ErrNotFound) {
			reason := map[string]command.Reason{"policy": command.ReasonNoSuchPolicy, "role": command.ReasonNoSuchRole}[what]
			return nil, BadRequest(fmt.Sprintf("No such ACL %s: %q", what, cmp.Or(l.Name, l.ID))).Because(reason)
		}
		if err != nil {
			return nil, err
		}
		if !seen[id(one)] {
			seen[id(one)] = true
			ids = append(ids, id(one))
		}
	}
	return ids, nil
}

func policyIDs(v command.View, links []link) ([]string, error) {
	return resolveLinks(v, "policy", links, acl.PolicyByID, acl.PolicyByName, func(p *acl.Policy) string { return p.ID })
}

func roleIDs(v command.View, links []link) ([]string, error) {
	return resolveLinks(v, "role", links, acl.RoleByID, acl.RoleByName, func(r *acl.Role) string { return r.ID })
}

// linksOf pairs each ID with its name. It omits the IDs of objects that have been deleted.
func linksOf(ids []string, names map[string]string) []link {
	var links []link
	for _, id := range ids {
		if name, ok := names[id]; ok {
			links = append(links, link{id, name})
		}
	}
	return links
}

func namesOfPolicies(v command.View) (map[string]string, error) {
	all, err := acl.Policies(v)
	names := make(map[string]string, len(all))
	for _, p := range all {
		names[p.ID] = p.Name
	}
	return names, err
}

func namesOfRoles(v command.View) (map[string]string, error) {
	all, err := acl.Roles(v)
	names := make(map[string]string, len(all))
	for _, r := range all {
		names[r.ID] = r.Name
	}
	return names, err
}

// identitiesOf removes the empty values from the service identities, node identities and templated
// policies of a token or role. It returns nil if none remain.
func identitiesOf(fields map[string]json.RawMessage) map[string]json.RawMessage {
	maps.DeleteFunc(fields, func(_ string, value json.RawMessage) bool {
		return len(value) == 0 || string(value) == "null" || string(value) == "[]"
	})
	if len(fields) == 0 {
		return nil
	}
	return fields
}
