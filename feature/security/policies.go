package security

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const maxACLName = 256

// aclName matches a valid name of a policy or role.
var aclName = regexp.MustCompile(fmt.Sprintf(`^[A-Za-z0-9_-]{1,%d}$`, maxACLName))

func checkACLName(what, name string) error {
	if !aclName.MatchString(name) {
		return http.BadRequest(fmt.Sprintf("Invalid %s: invalid Name %q. Only alphanumeric characters, '-' and '_' are allowed, up to 256 of them", what, name))
	}
	return nil
}

// checkIDAndScope rejects a policy or role that names an unknown namespace or partition. It also
// rejects a request whose body and path contain different IDs. The argument id comes from the path,
// and the argument given from the body.
func checkIDAndScope(what, id, given, namespace, partition string) error {
	switch err := http.CheckScope(namespace, partition); {
	case err != nil:
		return err
	case id != "" && given != "" && !strings.EqualFold(id, given):
		return http.BadRequest(what + " ID in URL and payload do not match")
	case id == "" && given != "":
		return http.BadRequest("Cannot specify the ID when creating a new " + strings.ToLower(what))
	}
	return nil
}

// policyReply is the JSON form of a policy in requests and responses.
type policyReply struct {
	ID, Name, Description, Rules string
	Datacenters                  []string `json:",omitempty"`
	Hash                         []byte
	CreateIndex, ModifyIndex     uint64
	// Warnings lists the rules that have no effect in Holdfast.
	Warnings             []string `json:",omitempty"`
	Namespace, Partition string   `json:",omitempty"`
}

func policyReplyOf(p *acl.Policy) *policyReply {
	return &policyReply{
		ID: p.ID, Name: p.Name, Description: p.Description, Rules: p.Rules, Datacenters: p.Datacenters,
		Hash: hashOf(p), CreateIndex: p.Create, ModifyIndex: p.Modify, Warnings: policyWarnings(p),
	}
}

// policyWarnings returns the warnings about a stored policy.
func policyWarnings(p *acl.Policy) []string {
	if p.MatchesSiteLiterally() {
		return []string{"an earlier version stored this policy, so {site} is matched literally; save the policy again to make it stand for the site"}
	}
	return nil
}

// namedOrID looks up an object by name if path has the form name/NAME, and otherwise by ID.
func namedOrID[T any](v command.View, path string, byID, byName func(acl.Records, string) (T, error)) (T, error) {
	if name, ok := strings.CutPrefix(path, "name/"); ok {
		return byName(v, name)
	}
	return byID(v, strings.ToLower(path))
}

// notFound404 is like notFound but uses status 404. It is for the reads that clients use to test
// whether an object exists.
func notFound404(what string, err error) error {
	err = notFound(what, err)
	if p, ok := http.AsProblem(err); ok {
		gone := *p
		gone.Status = nethttp.StatusNotFound
		return &gone
	}
	return err
}

// getPolicy serves GET /v1/acl/policy/ID and GET /v1/acl/policy/name/NAME.
func (s *Service) getPolicy(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		p, err := namedOrID(v, x.PathArg(), acl.PolicyByID, acl.PolicyByName)
		if err != nil && strings.HasPrefix(x.PathArg(), "name/") {
			return nil, notFound404("policy", err)
		}
		if err != nil {
			return nil, notFound("policy", err)
		}
		return policyReplyOf(p), nil
	})
}

// getPolicies serves GET /v1/acl/policies. The list does not include the rules.
func (s *Service) getPolicies(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		all, err := acl.Policies(v)
		type entry struct {
			ID, Name, Description    string
			Datacenters              []string `json:",omitempty"`
			Hash                     []byte
			CreateIndex, ModifyIndex uint64
			Warnings                 []string `json:",omitempty"`
		}
		entries := make([]entry, 0, len(all))
		for _, p := range all {
			entries = append(entries, entry{p.ID, p.Name, p.Description, p.Datacenters, hashOf(p), p.Create, p.Modify, policyWarnings(p)})
		}
		return entries, err
	})
}

// putPolicy serves PUT /v1/acl/policy, which creates a policy, and PUT /v1/acl/policy/ID, which
// updates it.
func (s *Service) putPolicy(x *http.Exchange) error {
	id := strings.ToLower(x.PathArg())
	var r policyReply
	err := decodeACLBody(x, "Policy", &r)
	if err == nil {
		err = checkACLName("Policy", r.Name)
	}
	var rules []acl.Rule
	var notes []string
	if err == nil {
		if rules, notes, err = acl.Parse(r.Rules); err != nil {
			err = http.BadRequest("Invalid Policy: " + err.Error()).Advise(`a rule looks like this: key_prefix "app/" { policy = "write" }`)
		}
	}
	if err == nil {
		err = checkIDAndScope("Policy", id, r.ID, r.Namespace, r.Partition)
	}
	if err == nil && acl.IsBuiltin(id) {
		err = http.BadRequest("Changing the builtin policies is not permitted").Advise("create a new policy instead")
	}
	if err != nil {
		return err
	}

	p := &acl.Policy{ID: id, Name: r.Name, Description: r.Description, Rules: r.Rules, Datacenters: r.Datacenters, PerSite: acl.UsesSite(rules)}
	p.ID = cmp.Or(p.ID, http.NewUUID())
	x.NoteObject(p.ID, p.Name)

	var wasLiteral bool
	var renamed []string
	at, err := s.changeGrants(x, func(v command.View) (_ *command.SettingsChange, err error) {
		var old *acl.Policy
		if id != "" {
			if old, err = acl.PolicyByID(v, id); err != nil {
				return nil, notFound("policy", err)
			}
			p.Revisions, wasLiteral = old.Revisions, old.MatchesSiteLiterally()
		}
		if err := x.CheckCAS(p.Modify); err != nil {
			return nil, err
		}
		if other, err := acl.PolicyByName(v, p.Name); err == nil && other.ID != p.ID {
			return nil, http.BadRequest(fmt.Sprintf("Invalid Policy: A Policy with Name %q already exists", p.Name))
		} else if err != nil && !errors.Is(err, acl.ErrNotFound) {
			return nil, err
		}

		c := acl.PutPolicy(old, p)
		if old != nil {
			if renamed, err = renameInRules(v, c, "policy", old.Name, p.Name); err != nil {
				return nil, err
			}
		}
		return c, nil
	})
	if err != nil {
		return err
	}

	p.Modify = at
	p.Create = cmp.Or(p.Create, at)
	if wasLiteral && p.PerSite {
		notes = append(notes, "{site} was matched literally in this policy, and now stands for the site that receives the request")
	}
	notes = append(notes, renamed...)
	reply := policyReplyOf(p)
	reply.Warnings = notes
	if !p.AppliesIn(s.api.Datacenter()) {
		reply.Warnings = append(notes, fmt.Sprintf("the policy applies only to the datacenters %q, so it has no effect in %s",
			p.Datacenters, s.api.Datacenter()))
	}
	return x.ReplyValue(reply)
}

// deletePolicy serves DELETE /v1/acl/policy/ID.
func (s *Service) deletePolicy(x *http.Exchange) error {
	id := strings.ToLower(x.PathArg())
	return s.deleteACL(x, func(v command.View) (*command.SettingsChange, error) {
		if acl.IsBuiltin(id) {
			return nil, http.BadRequest("Delete operation not permitted on the builtin policies")
		}
		p, err := acl.PolicyByID(v, id)
		if err != nil {
			return nil, notFound("policy", err)
		}
		return acl.DeletePolicy(p), x.CheckCAS(p.Modify)
	})
}

// roleReply is the JSON form of a role in requests and responses.
type roleReply struct {
	ID, Name, Description    string
	Policies                 []link          `json:",omitempty"`
	ServiceIdentities        json.RawMessage `json:",omitempty"`
	NodeIdentities           json.RawMessage `json:",omitempty"`
	TemplatedPolicies        json.RawMessage `json:",omitempty"`
	Hash                     []byte
	CreateIndex, ModifyIndex uint64
	Namespace, Partition     string `json:",omitempty"`
}

func roleReplyOf(r *acl.Role, policies map[string]string) *roleReply {
	return &roleReply{
		ID:                r.ID,
		Name:              r.Name,
		Description:       r.Description,
		Policies:          linksOf(r.Policies, policies),
		ServiceIdentities: r.Identities["ServiceIdentities"],
		NodeIdentities:    r.Identities["NodeIdentities"],
		TemplatedPolicies: r.Identities["TemplatedPolicies"],
		Hash:              hashOf(r),
		CreateIndex:       r.Create,
		ModifyIndex:       r.Modify,
	}
}

// getRole serves GET /v1/acl/role/ID and GET /v1/acl/role/name/NAME. Consul's clients expect status
// 404 for a missing role.
func (s *Service) getRole(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		r, err := namedOrID(v, x.PathArg(), acl.RoleByID, acl.RoleByName)
		if err != nil {
			return nil, notFound404("role", err)
		}
		policies, err := namesOfPolicies(v, r.Policies)
		return roleReplyOf(r, policies), err
	})
}

// getRoles serves GET /v1/acl/roles.
func (s *Service) getRoles(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		all, err := acl.Roles(v)
		if err != nil {
			return nil, err
		}
		var linked []string
		for _, r := range all {
			linked = append(linked, r.Policies...)
		}
		policies, err := namesOfPolicies(v, linked)
		replies := make([]*roleReply, 0, len(all))
		for _, r := range all {
			if id := x.Query.Get(http.ParamPolicy); id == "" || slices.Contains(r.Policies, id) {
				replies = append(replies, roleReplyOf(r, policies))
			}
		}
		return replies, err
	})
}

// putRole serves PUT /v1/acl/role, which creates a role, and PUT /v1/acl/role/ID, which updates it.
func (s *Service) putRole(x *http.Exchange) error {
	id := strings.ToLower(x.PathArg())
	var r roleReply
	err := decodeACLBody(x, "Role", &r)
	if err == nil {
		err = checkACLName("Role", r.Name)
	}
	if err == nil {
		err = checkIDAndScope("Role", id, r.ID, r.Namespace, r.Partition)
	}
	if err != nil {
		return err
	}

	role := &acl.Role{
		ID: id, Name: r.Name, Description: r.Description,
		Identities: identitiesOf(map[string]json.RawMessage{
			"ServiceIdentities": r.ServiceIdentities,
			"NodeIdentities":    r.NodeIdentities,
			"TemplatedPolicies": r.TemplatedPolicies,
		}),
	}
	role.ID = cmp.Or(role.ID, http.NewUUID())
	x.NoteObject(role.ID, role.Name)

	var policies map[string]string
	at, err := s.changeGrants(x, func(v command.View) (_ *command.SettingsChange, err error) {
		var old *acl.Role
		if id != "" {
			if old, err = acl.RoleByID(v, id); err != nil {
				return nil, notFound("role", err)
			}
			role.Revisions = old.Revisions
		}
		if err := x.CheckCAS(role.Modify); err != nil {
			return nil, err
		}
		if other, err := acl.RoleByName(v, role.Name); err == nil && other.ID != role.ID {
			return nil, http.BadRequest(fmt.Sprintf("Invalid Role: A Role with Name %q already exists", role.Name))
		} else if err != nil && !errors.Is(err, acl.ErrNotFound) {
			return nil, err
		}
		if role.Policies, err = policyIDs(v, r.Policies); err != nil {
			return nil, err
		}

		c := acl.PutRole(old, role)
		if old != nil {
			if _, err := renameInRules(v, c, "role", old.Name, role.Name); err != nil {
				return nil, err
			}
		}
		policies, err = namesOfPolicies(v, role.Policies)
		return c, err
	})
	if err != nil {
		return err
	}

	role.Modify = at
	role.Create = cmp.Or(role.Create, at)
	return x.ReplyValue(roleReplyOf(role, policies))
}

// deleteRole serves DELETE /v1/acl/role/ID.
func (s *Service) deleteRole(x *http.Exchange) error {
	id := strings.ToLower(x.PathArg())
	return s.deleteACL(x, func(v command.View) (*command.SettingsChange, error) {
		r, err := acl.RoleByID(v, id)
		if err != nil {
			return nil, notFound("role", err)
		}
		return acl.DeleteRole(r), x.CheckCAS(r.Modify)
	})
}
