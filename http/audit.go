package http

import (
	"encoding/json"
	nethttp "net/http"
	"regexp"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// auditEntry is one line of the audit log. It records the client, the request and the outcome. It
// omits values and the query string, which may contain a secret.
type auditEntry struct {
	Time   time.Time `json:"time"`
	Node   string    `json:"node"`
	Client string    `json:"client"` // IP address
	// Accessor and Token are the ID and description of the token. They are empty if the token does
	// not exist.
	Accessor  string `json:"accessor,omitempty"`
	Token     string `json:"token,omitempty"`
	Method    string `json:"method"`
	Path      string `json:"path"`
	Status    int    `json:"status"`
	RequestID string `json:"request_id"`
	// Login is set if the token is used for the first time since the node started, or if the
	// request reads /v1/acl/token/self.
	Login  bool         `json:"login,omitempty"`
	Object *auditObject `json:"object,omitempty"`
	// FailedLogin is set if an auth method did not issue a token.
	FailedLogin *failedLogin `json:"failed_login,omitempty"`
	// Changes has the old and new values of what a successful request changed.
	Changes []auditChange `json:"changes,omitempty"`
}

// failedLogin says why a login through an auth method failed.
type failedLogin struct {
	AuthMethod string `json:"auth_method"`
	Reason     string `json:"reason"`
}

// auditObject identifies the object, such as a token, policy or role, that a request created or
// changed.
type auditObject struct {
	ID   string `json:"id"` // for a token, the accessor ID
	Name string `json:"name,omitempty"`
}

// audited reports whether a request that ended with status belongs in the audit log. The log
// records requests that were denied, and requests that change the cluster's configuration or its
// ACLs.
func (rt *route) audited(status int) bool {
	if status == nethttp.StatusForbidden || status == nethttp.StatusUnauthorized {
		return true
	}
	switch rt.rule {
	case RuleAgentWrite, RuleOperatorWrite, RuleACLWrite:
		return !rt.Routine
	}
	return rt.Audit
}

// audit writes the audit log entry for a completed request, if it needs one.
func (x *Exchange) audit(rt *route) {
	status := x.finalStatus()
	if !x.login && !rt.audited(status) {
		return
	}
	client, _ := x.s.cfg.Access().clientAddress(x.Request)
	e := auditEntry{Time: x.start.UTC(), Node: x.s.status.Status().Name, Method: x.Request.Method, Status: status, RequestID: x.id, Login: x.login}
	if status != nethttp.StatusOK {
		e.Path, e.FailedLogin = x.loggablePath(), x.failedLogin
	} else {
		e.Path, e.Object, e.Changes = x.pathOfSuccess(), x.object, x.changes
	}
	if client.IsValid() {
		e.Client = client.String()
	}
	if who := x.Identity(); who != nil {
		e.Accessor, e.Token = who.Accessor, who.Description
	}
	x.s.writeAudit(&e)
}

// joinToken matches a whole join token, which users send in place of its ID.
var joinToken = regexp.MustCompile(`hfjoin_[\w-]{20,}\.[\w-]+`)

const hiddenJoinToken = "hfjoin_hidden"

// writeAudit appends entry to the audit log as one line of JSON. It escapes control characters,
// because clients choose some of the fields and operators read the log in a terminal.
func (s *Server) writeAudit(entry any) {
	line, err := json.Marshal(entry)
	if err == nil {
		_, err = s.cfg.Audit.Write(append(termsafe.Append(nil, joinToken.ReplaceAll(line, []byte(hiddenJoinToken))), '\n'))
	}
	if err != nil {
		s.log.Error("cannot write the audit log", "error", err)
	}
}

// pathOfSuccess is like loggablePath for a successful request, whose path can reveal only the hash of a secret.
func (x *Exchange) pathOfSuccess() string {
	if strings.Contains(strings.ToLower(x.Request.URL.Path), "/"+BySecretHash) {
		return x.loggablePath()
	}
	return x.Request.URL.Path
}

// loggablePath returns the request path in a form that is safe to log. Secrets look like accessor
// IDs and users confuse the two, so an ID in a token path is hidden unless it is the accessor of an
// existing token.
func (x *Exchange) loggablePath() string {
	const tokens = "/v1/acl/token/"
	named, ok := strings.CutPrefix(changePath(x.Request.URL.Path), tokens)
	if !ok || named == "" || named == "self" {
		return joinToken.ReplaceAllString(x.Request.URL.Path, hiddenJoinToken)
	}
	if x.s.ReadTokens(x.Context(), false, func(v command.View) error {
		_, err := acl.TokenByAccessor(v, strings.TrimSuffix(strings.ToLower(named), "/clone"))
		return err
	}) != nil {
		return strings.TrimSuffix(x.Request.URL.Path, named) + "hidden"
	}
	return x.Request.URL.Path
}

// BySecretHash is a prefix for looking up a token by the SHA-256 hash of its secret. GET
// /v1/acl/token accepts the prefix and the hash in place of an accessor ID. This lets an operator
// identify a leaked secret without using it.
const BySecretHash = "sha256:"

// NoteFailedLogin records in the audit log why an auth method did not issue a token.
func (x *Exchange) NoteFailedLogin(method string, err error) {
	x.failedLogin = &failedLogin{method, err.Error()}
}
