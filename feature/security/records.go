package security

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// maxACLBody is the maximum request body for a token, policy or role. It leaves room for the
// largest rules after JSON escaping, plus the other fields.
const maxACLBody = 2*acl.MaxPolicySize + 64<<10

// link refers to a policy or a role by ID or by name.
type link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

// uuidOrNew returns the ID or secret that the client has supplied, or a new UUID if the client
// supplied none. If the value is not a UUID, the error uses the argument what as the name of the
// field.
func uuidOrNew(what, given string) (string, error) {
	switch {
	case given == "":
		return http.NewUUID(), nil
	case !http.IsUUID(given):
		return "", http.BadRequest("Invalid " + what + ": it is not a UUID")
	}
	return given, nil
}

// decodeACLBody decodes the JSON body of an ACL request. Error messages use the argument what as
// the name of the object.
func decodeACLBody(x *http.Exchange, what string, into any) error {
	body, err := x.ReadBody(maxACLBody, what+" is too large", "split it into smaller objects")
	if err != nil {
		return err
	}
	// An empty body usually comes from a missing file. It must not be treated as an empty object.
	if len(body) == 0 {
		return http.BadRequest(what + " decoding failed: EOF")
	}
	// An unknown field is usually a misspelled restriction, such as Site or TTL. Ignoring it would grant too much.
	if err := http.DecodeStrictly(body, into); err != nil {
		return http.BadRequest(what + " decoding failed: " + err.Error())
	}
	// A script gets null from a failed lookup. As an update, it would clear the whole record.
	if x.Request.Method == nethttp.MethodPut && x.Request.URL.Path != bootstrapPath && strings.TrimSpace(string(body)) == "null" {
		return http.BadRequest(what + " decoding failed: null where an object is expected")
	}
	var r struct{ Description string }
	if http.Decode(body, &r) == nil && len(r.Description) > maxDescription {
		return http.TooLarge(what+": Description is too long ("+http.SizesOf(int64(len(r.Description)), maxDescription)+")", "shorten the description")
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
	return http.Forbidden("Requested "+what+" does not exist: "+acl.ErrNotFound.Error(),
		"list what exists with holdfast acl token list, policy list or role list").Because(command.ReasonNoSuchRecord)
}

// deleteACL runs a deletion with changeGrants and responds with true.
func (s *Service) deleteACL(x *http.Exchange, change func(v command.View) (*command.SettingsChange, error)) error {
	if _, err := s.changeGrants(x, change); err != nil {
		return err
	}
	return x.ReplyValue(true)
}

// replyACL calls find with a view of the state and responds with the result. It supports the read
// options and blocking queries.
func replyACL(x *http.Exchange, find func(v command.View) (any, error)) error {
	opts, err := x.ReadOptions()
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetAnySetting}, opts)
	}
	if err != nil {
		return err
	}
	var index uint64
	reply, info, err := http.ReadFrom(x, opts, func(v command.View) (any, error) {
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

// getACLReplication reports that ACL replication is disabled, so that Consul's tools do not wait
// for it. Tokens are replicated like all other data.
func (s *Service) getACLReplication(x *http.Exchange) error {
	return x.ReplyValue(struct {
		Enabled, Running bool
		SourceDatacenter string
	}{})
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
			return nil, http.BadRequest(fmt.Sprintf("No such ACL %s: %q", what, cmp.Or(l.Name, l.ID))).Because(reason)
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

// namesByID returns the names of those objects that exist, by ID.
func namesByID[T any](v command.View, ids []string, byID func(acl.Records, string) (T, error), name func(T) string) (map[string]string, error) {
	names := map[string]string{}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		if found, err := byID(v, id); err == nil {
			names[id] = name(found)
		} else if !errors.Is(err, acl.ErrNotFound) {
			return nil, err
		}
	}
	return names, nil
}

func namesOfPolicies(v command.View, ids []string) (map[string]string, error) {
	return namesByID(v, ids, acl.PolicyByID, func(p *acl.Policy) string { return p.Name })
}

// namesOfLinks returns the names of the policies and the roles of the tokens.
func namesOfLinks(v command.View, tokens ...*acl.Token) (policies, roles map[string]string, err error) {
	var ofPolicies, ofRoles []string
	for _, t := range tokens {
		ofPolicies, ofRoles = append(ofPolicies, t.Policies...), append(ofRoles, t.Roles...)
	}
	if policies, err = namesOfPolicies(v, ofPolicies); err != nil {
		return nil, nil, err
	}
	roles, err = namesByID(v, ofRoles, acl.RoleByID, func(r *acl.Role) string { return r.Name })
	return policies, roles, err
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

// maxACLAttempts limits how often an ACL change is tried when it conflicts with concurrent changes.
const maxACLAttempts = 5
