package http

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"
	"regexp"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

const (
	codeACLDisabled = "acl_disabled"
	codeChanged     = "changed"
	bootstrapPath   = "/v1/acl/bootstrap"
	selfPath        = "/v1/acl/token/self"
)

// errACLDisabled has the words by which clients know that there is no access control.
var errACLDisabled = &problem{
	status: nethttp.StatusUnauthorized, code: codeACLDisabled, text: "ACL support disabled", hint: "start the nodes with --acl",
}

// maxACLBody is the largest body of a token, a policy or a role: rules escaped in JSON, and some more.
const maxACLBody = 2*acl.Largest + 64<<10

// aclRoutes are those of tokens, policies and roles. What they want is judged in them, since a token may see itself.
func aclRoutes(everywhere, reads, writes params) []route {
	const get, put, post, del = nethttp.MethodGet, nethttp.MethodPut, nethttp.MethodPost, nethttp.MethodDelete
	writes |= set(paramCAS)
	all := []route{
		{method: put, path: bootstrapPath, params: writes &^ set(paramCAS), handle: (*Server).bootstrapACL, rule: ruleOpen},
		{method: get, path: "/v1/acl/replication", params: everywhere, handle: (*Server).getACLReplication, rule: ruleOpen},
		{method: post, path: "/v1/internal/acl/authorize", params: everywhere | set(paramAccessor), handle: (*Server).authorizeAll, rule: ruleData},

		{method: get, path: "/v1/acl/token/*id", params: reads, handle: (*Server).getToken, rule: ruleData},
		{method: put, path: "/v1/acl/token/*id", params: writes, handle: (*Server).putToken, rule: ruleACLWrite},
		{method: del, path: "/v1/acl/token/*id", params: writes, handle: (*Server).deleteToken, rule: ruleACLWrite},
		{method: get, path: "/v1/acl/tokens", params: reads | set(paramPolicy, paramRole, paramServiceName, paramAuthMethod), handle: (*Server).getTokens, rule: ruleACLRead},
	}
	for _, k := range []struct {
		path, list     string
		get, put, drop handlerFunc
		all            handlerFunc
	}{
		{"/v1/acl/policy/*id", "/v1/acl/policies", (*Server).getPolicy, (*Server).putPolicy, (*Server).deletePolicy, (*Server).getPolicies},
		{"/v1/acl/role/*id", "/v1/acl/roles", (*Server).getRole, (*Server).putRole, (*Server).deleteRole, (*Server).getRoles},
	} {
		all = append(all,
			route{method: get, path: k.path, params: reads, handle: k.get, rule: ruleACLRead},
			route{method: put, path: k.path, params: writes, handle: k.put, rule: ruleACLWrite},
			route{method: del, path: k.path, params: writes, handle: k.drop, rule: ruleACLWrite},
			route{method: get, path: k.list, params: reads | set(paramPolicy), handle: k.all, rule: ruleACLRead},
		)
	}
	for i := range all {
		handle := all[i].handle
		all[i].handle = func(s *Server, x *exchange) error {
			if s.tokens == nil {
				return errACLDisabled
			}
			return handle(s, x)
		}
	}
	return all
}

// link names a policy or a role, by either.
type link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

var uuidForm = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

func newUUID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return uuidOf(id, 4)
}

// useUUID takes an id or a secret that a client may choose, or makes one.
func useUUID(what, given string) (string, error) {
	switch {
	case given == "":
		return newUUID(), nil
	case !uuidForm.MatchString(given):
		return "", badRequest("Invalid " + what + ": it is not a UUID")
	}
	return given, nil
}

// readACL reads the body of a request about what.
func (x *exchange) readACL(what string, into any) error {
	body, err := x.readBody(maxACLBody, what+" is too large", "split it")
	if err != nil {
		return err
	}
	if len(body) == 0 { // as of a file that is not there: nothing is to be taken for the wish to have nothing
		return badRequest(what + " decoding failed: EOF")
	}
	// An unknown field is usually a misspelled restriction, such as Site or TTL. Ignoring it would grant too much.
	if err := decodeStrictly(body, into); err != nil {
		return badRequest(what + " decoding failed: " + err.Error())
	}
	var r struct{ Description string }
	if decode(body, &r) == nil && len(r.Description) > maxDescription {
		return tooLarge(what+": Description is too long ("+sizesOf(int64(len(r.Description)), maxDescription)+")", "shorten it")
	}
	return nil
}

// maxDescription is how long people may be about a token, policy or role: lists have all of it.
const maxDescription = 4 << 10

// notFound says that something is not there, in words that clients look for.
func notFound(what string, err error) error {
	if !errors.Is(err, acl.ErrNotFound) {
		return err
	}
	return &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: "Requested " + what + " does not exist: " + acl.ErrNotFound.Error(), hint: "GET /v1/acl/tokens, policies and roles list what there is"}
}

// changeTries is how often a change is made anew when somebody else was faster.
const changeTries = 5

// changeACL carries out the change that make finds on the newest state, and returns the revision at which it happened.
func (x *exchange) changeACL(store Store, change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	for range changeTries {
		var c *command.SettingsChange
		_, err := store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
			if err = everyoneKnows(v); err == nil {
				c, err = change(v)
			}
			return err
		})
		if err != nil {
			return 0, err
		}
		if c == nil {
			return 0, nil
		}
		x.store = store
		if res, err := x.propose(c); err != nil || res.OK {
			return res.Revision, err
		}
	}
	return 0, command.ErrBusy.With("others change tokens and policies all the time")
}

// deleteACL is changeACL for a request that deletes something, and answers it.
func (x *exchange) deleteACL(change func(v command.View) (*command.SettingsChange, error)) error {
	if _, err := x.changeACL(x.store, change); err != nil {
		return err
	}
	return x.replyValue(true)
}

// asKnown refuses a change of what is not as the client has seen it, when it says how that was.
func (x *exchange) asKnown(at uint64) error {
	index, err := x.q.number(paramCAS)
	if err == nil && x.q.has(paramCAS) && index != at {
		err = &problem{status: nethttp.StatusConflict, code: codeChanged, text: "It was changed since", hint: "read it again, and repeat the change"}
	}
	return err
}

// everyoneKnows refuses a change that a member could not apply.
func everyoneKnows(v command.View) error {
	members, err := v.Members()
	for i := range members {
		if m := &members[i]; m.Level < command.LevelTokens {
			return command.ErrCommandLevel.With("%s knows no tokens: its version is %s", m.Name, m.Version)
		}
	}
	return err
}

// replyACL reads from the state what find gives, and sends it.
func (x *exchange) replyACL(find func(v command.View) (any, error)) error {
	opts, err := x.readOptions()
	if err == nil {
		err = x.awaitIndex(command.Target{Kind: command.TargetSettings}, opts)
	}
	if err != nil {
		return err
	}
	var reply any
	var index uint64
	info, err := x.store.Read(x.r.Context(), opts, func(v command.View) (err error) {
		index = v.Revision()
		reply, err = find(v)
		return err
	})
	if err != nil {
		return x.failRead(&info, err)
	}
	x.readHeaders(&info, max(index, 1))
	return x.replyValue(reply)
}

// hashOf is what clients see change with a record.
func hashOf(v any) []byte {
	b, _ := json.Marshal(v) // as it is stored
	sum := sha256.Sum256(b)
	return sum[:]
}

// bootstrapACL is PUT /v1/acl/bootstrap: it makes the first token, which may do everything.
func (s *Server) bootstrapACL(x *exchange) error {
	var r struct{ BootstrapSecret string }
	var err error
	if x.r.ContentLength != 0 {
		err = x.readACL("Bootstrap request", &r)
	}
	var accessor, secret string
	if err == nil {
		accessor = newUUID()
		secret, err = useUUID("BootstrapSecret", r.BootstrapSecret)
	}
	if err != nil {
		return err
	}
	t := &acl.Token{Secret: acl.Hash(secret), Accessor: accessor, Description: "Bootstrap Token (Global Management)", Policies: []string{acl.ManagementPolicy}, Created: time.Now().UTC()}
	again := false
	if s.cfg.ACL.Reset != nil {
		if again, err = s.cfg.ACL.Reset(); err != nil {
			return &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: "Permission denied: " + err.Error(), hint: "reset and ask a voter"}
		}
	}
	at, err := x.changeACL(s.unguarded, func(v command.View) (*command.SettingsChange, error) {
		before, err := acl.Bootstrapped(v)
		if err == nil && before > 0 && !again {
			err = &problem{
				status: nethttp.StatusForbidden, code: codeForbidden,
				text: fmt.Sprintf("Permission denied: ACL bootstrap no longer allowed (reset index: %d)", before),
				hint: "holdfast acl reset, on the host of a voter, allows it once more",
			}
		}
		return acl.Bootstrap(before, t), err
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
	return x.replyValue(&reply)
}

// getACLReplication tells tools that there is none to wait for: tokens are data as any other.
func (s *Server) getACLReplication(x *exchange) error {
	return x.replyValue(struct {
		Enabled, Running bool
		SourceDatacenter string
	}{})
}

// authorization is a question of POST /v1/internal/acl/authorize, and its answer.
type authorization struct {
	Resource, Access, Segment string
	Allow                     bool
	// Why is the rule that decided.
	Why string `json:",omitempty"`
	// Mirror is the one that stands in the way of a write which the token may make.
	Mirror string `json:",omitempty"`
}

// authorizeAll is POST /v1/internal/acl/authorize: what the token of the request may do.
func (s *Server) authorizeAll(x *exchange) error {
	var asked []authorization
	if err := x.readACL("Authorization request", &asked); err != nil {
		return err
	}
	who := x.guard.who()
	if accessor := strings.ToLower(x.q.get(paramAccessor)); accessor != "" && accessor != who.Accessor {
		err := x.guard.need(acl.Read, acl.ACL, "")
		if err == nil {
			_, err = x.store.Read(x.r.Context(), command.ReadOptions{}, func(v command.View) (err error) {
				who, err = s.tokens.ByAccessor(v, accessor)
				return notFound("token", err)
			})
		}
		if err != nil {
			return err
		}
	}
	mirrors, _ := x.mirrors(command.ReadOptions{Mode: command.ReadStale}) // an extra: rights are told without it, too
	for i := range asked {
		a := &asked[i]
		r, prefix, known := acl.ResourceNamed(a.Resource)
		access, ok := acl.AccessNamed(a.Access)
		if !ok {
			return badRequest(fmt.Sprintf("Invalid access %q: it is read, list or write", a.Access))
		}
		if !known && !acl.IsElsewhere(a.Resource) {
			return badRequest(fmt.Sprintf("Invalid resource %q: it is key, key_prefix, session, agent, operator or acl", a.Resource))
		}
		if !known {
			continue // what there is not, nobody may use
		}
		if r == acl.Key {
			a.Segment = strings.TrimLeft(a.Segment, "/") // as in all requests
		}
		if root := who.Root; root != "" {
			switch {
			case r == acl.Key && who == x.guard.who():
				a.Segment = root + a.Segment // as in all its requests
			case r == acl.Key && !strings.HasPrefix(a.Segment, root), !underRoot(access, r):
				a.Why = "the token sees only " + root
				continue
			}
		}
		d := who.Decide(access, r, a.Segment)
		if prefix {
			d = who.DecideTree(access, r, a.Segment)
		}
		if a.Allow = d.Allowed; d.Rule != nil {
			a.Why = d.Rule.String()
		}
		if a.Allow && r == acl.Key && access == acl.Write {
			a.Mirror = mirrorOver(mirrors, a.Segment, prefix)
		}
	}
	return x.replyValue(orNone(asked))
}

// resolveLinks finds the ids of policies or roles that a client names.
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
			return nil, badRequest(fmt.Sprintf("No such ACL %s: %q", what, cmp.Or(l.Name, l.ID)))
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

// linksOf are the ids with their names. What was deleted since is left out.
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

// identitiesOf keeps the fields of a token or role that are about services and nodes.
func identitiesOf(fields map[string]json.RawMessage) map[string]json.RawMessage {
	for name, value := range fields {
		if len(value) == 0 || string(value) == "null" || string(value) == "[]" {
			delete(fields, name)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	return fields
}
