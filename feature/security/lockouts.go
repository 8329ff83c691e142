package security

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/http"
)

// Lockouts changes which nodes may connect to the cluster. It is implemented by node.Node.
type Lockouts interface {
	LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, error)
	LiftLockout(ctx context.Context, name string) error
	RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) error
	RevokeJoinToken(ctx context.Context, id string) error
	Readmit(ctx context.Context, r command.ReadmissionRequest) (command.Readmission, error)
	CancelReadmission(ctx context.Context, name string) error
}

const (
	lockoutsPath   = "/v1/operator/lockouts"
	joinTokensPath = "/v1/operator/join-tokens"
)

// nodeNameOrID matches the name or the ID of a node. An ID is the name with a suffix.
var nodeNameOrID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

// lockoutHandler returns a handler that responds with the result of change.
func (s *Service) lockoutHandler(change func(Lockouts, *http.Exchange) (any, error)) http.HandlerFunc {
	return func(x *http.Exchange) error {
		result, err := change(s.cfg.Lockouts, x)
		if err != nil {
			return err
		}
		return x.ReplyValue(result)
	}
}

func listLockouts(v command.View) ([]command.Lockout, error) { return command.Lockouts(v) }

// listJoinTokens returns all join tokens. A token that a lockout covers is marked as revoked, and one whose CA is not trusted as void.
func (s *Service) listJoinTokens(v command.View) ([]command.JoinTokenRecord, error) {
	lockouts, lockoutsErr := command.Lockouts(v)
	cas, casErr := s.readAuthorities(v)
	if err := cmp.Or(lockoutsErr, casErr); err != nil {
		return nil, err
	}
	tokens, err := command.JoinTokenRecords(v)
	for i, t := range tokens {
		_, lockedOut := t.RevokedBy(lockouts)
		tokens[i].Revoked, tokens[i].UsedKey = t.Revoked || lockedOut, ""
		tokens[i].Authority = cmp.Or(t.Authority, cas.Original)
		tokens[i].Void = len(cas.Trusted) > 0 && !slices.Contains(cas.Trusted, tokens[i].Authority)
	}
	return tokens, err
}

func decodeAdmission(x *http.Exchange, into any) error {
	body, err := x.ReadBody(http.MaxSettingBody, "request is too large", "send only the documented fields")
	if err != nil {
		return err
	}
	if err := http.DecodeStrictly(body, into); err != nil {
		return http.BadRequest("Request decode failed: " + err.Error())
	}
	// The usual cause is an unset variable in a script.
	var given struct{ Node json.RawMessage }
	if http.Decode(body, &given) == nil && (string(given.Node) == `""` || string(given.Node) == "null") {
		return http.BadRequest("Invalid Node: it is empty, which would select the whole site").Advise("name a node, or omit the field")
	}
	return nil
}

// checkSiteAndNode validates the fields with which a request names a node or a site.
func checkSiteAndNode(site, node string) error {
	switch {
	case site+node == "":
		return http.BadRequest("Site, Node or both must be set")
	case site != "" && !siterules.NamePattern.MatchString(site):
		return http.BadRequest(fmt.Sprintf("Invalid Site: %.80q is not a site name", site))
	case node != "" && !nodeNameOrID.MatchString(node):
		return http.BadRequest(fmt.Sprintf("Invalid Node: %.80q is not the name or ID of a node", node))
	}
	return nil
}

func (s *Service) putLockout(l Lockouts, x *http.Exchange) (any, error) {
	var r command.LockoutRequest
	if err := decodeAdmission(x, &r); err != nil {
		return nil, err
	}
	if err := checkSiteAndNode(r.Site, r.Node); err != nil {
		return nil, err
	}
	if err := x.Review(func(p *command.Plan) error { return s.lockoutEffects(x, p, r) }, http.KindsIf(r.Force, command.EffectLockOut)...); err != nil {
		return nil, err
	}
	result, err := l.LockOut(x.Context(), r)
	x.NoteChange("lockout", nil, result.Lockout)
	return result, err
}

func deleteLockout(l Lockouts, x *http.Exchange) (any, error) {
	name := strings.TrimPrefix(x.Request.URL.Path, lockoutsPath+"/")
	x.NoteChange("lockout", name, nil)
	return true, l.LiftLockout(x.Context(), name)
}

func (s *Service) putJoinToken(l Lockouts, x *http.Exchange) (any, error) {
	var t command.JoinTokenRecord
	if err := decodeAdmission(x, &t); err != nil {
		return nil, err
	}
	knownRole := t.Role == command.RoleVoter || t.Role == command.RoleLearner || t.Role == command.RoleEdge
	switch {
	case !siterules.NamePattern.MatchString(t.ID) || !siterules.NamePattern.MatchString(t.Site) || t.Expires.IsZero() || !knownRole:
		return nil, http.BadRequest("ID, Site, Role and Expires must be set to the values of the join token")
	case t.UsedBy != "" || t.UsedKey != "":
		return nil, http.BadRequest("UsedBy and UsedKey are read-only")
	}
	t.Void = false
	if own := s.trustedCAs(); t.Authority == "" && len(own) > 0 { // the field is optional
		t.Authority = own[0]
	}
	if err := l.RecordJoinToken(x.Context(), t); err != nil {
		return true, err
	}
	x.NoteChange("join token", nil, t)
	message := "registered a join token"
	if t.Revoked {
		message = "revoked a join token"
	}
	x.LogAction(message, "path", x.Request.URL.Path, "id", t.ID)
	return true, nil
}

func deleteJoinToken(l Lockouts, x *http.Exchange) (any, error) {
	id := strings.TrimPrefix(x.Request.URL.Path, joinTokensPath+"/")
	if !siterules.NamePattern.MatchString(id) {
		return nil, http.BadRequest("the path must end with the ID of a join token")
	}
	x.NoteChange("join token", id, nil)
	return true, l.RevokeJoinToken(x.Context(), id)
}
