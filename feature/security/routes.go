package security

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const bootstrapPath = "/v1/acl/bootstrap"

// handleGrant adds a route that changes a token, policy, role, auth method or binding rule.
func (s *Service) handleGrant(method, path string, handle http.HandlerFunc, action string) {
	s.api.Handle(method, path, handle, http.RuleACLWrite, http.Options{
		Params:    http.ParamsOfWaits | http.ParamSet(http.ParamCAS, http.ParamForce),
		Effects:   http.CheckedOnRequest,
		NeedsACLs: true,
		Action:    action,
	})
}

func (s *Service) addRoutes() {
	s.api.Handle("GET", "/v1/operator/diagnostics", s.getDiagnostics, http.RuleACLWrite, http.Options{Params: http.ParamSet(http.ParamID)})

	// Tokens, policies, roles and logins. The routes with RuleData check permissions in their
	// handlers, because every token may read itself.
	s.api.Handle("PUT", bootstrapPath, s.bootstrapACL, http.RuleOpen, http.Options{
		Params: http.ParamsOfWaits, NeedsACLs: true, Audit: true, Action: "bootstrapped ACLs",
	})
	s.api.Handle("GET", "/v1/acl/replication", s.getACLReplication, http.RuleOpen, http.Options{
		Tolerated: http.ParamSet(http.ParamConsistent, http.ParamIndex), Edge: true, NeedsACLs: true,
	})
	s.api.Handle("POST", "/v1/internal/acl/authorize", s.authorizeAll, http.RuleData, http.Options{
		Params:    http.ParamSet(http.ParamAccessor, http.ParamSite),
		Edge:      true,
		NeedsACLs: true,
	})

	s.api.Handle("GET", "/v1/acl/token/*id", s.getToken, http.RuleData, http.Options{Params: http.ParamsOfReads, Edge: true, NeedsACLs: true})
	s.handleGrant("PUT", "/v1/acl/token/*id", s.putToken, "created or updated an ACL token")
	s.handleGrant("DELETE", "/v1/acl/token/*id", s.deleteToken, "deleted an ACL token")
	s.api.Handle("GET", "/v1/acl/tokens", s.getTokens, http.RuleACLRead, http.Options{
		Params:    http.ParamsOfReads | http.ParamSet(http.ParamPolicy, http.ParamRole, http.ParamServiceName, http.ParamAuthMethod),
		NeedsACLs: true,
	})

	// Logins are too frequent for any log but the audit log.
	s.api.Handle("POST", "/v1/acl/login", s.postLogin, http.RuleOpen, http.Options{Edge: true, NeedsACLs: true, Audit: true, Action: http.LoggedElsewhere})
	s.api.Handle("POST", "/v1/acl/logout", s.postLogout, http.RuleOpen, http.Options{Edge: true, NeedsACLs: true, Audit: true, Action: http.LoggedElsewhere})

	s.api.Handle("GET", "/v1/acl/policy/*id", s.getPolicy, http.RuleACLRead, http.Options{Params: http.ParamsOfReads, NeedsACLs: true})
	s.handleGrant("PUT", "/v1/acl/policy/*id", s.putPolicy, "created or updated an ACL policy")
	s.handleGrant("DELETE", "/v1/acl/policy/*id", s.deletePolicy, "deleted an ACL policy")
	s.api.Handle("GET", "/v1/acl/policies", s.getPolicies, http.RuleACLRead, http.Options{
		Params: http.ParamsOfReads | http.ParamSet(http.ParamPolicy), NeedsACLs: true,
	})

	s.api.Handle("GET", "/v1/acl/role/*id", s.getRole, http.RuleACLRead, http.Options{Params: http.ParamsOfReads, NeedsACLs: true})
	s.handleGrant("PUT", "/v1/acl/role/*id", s.putRole, "created or updated an ACL role")
	s.handleGrant("DELETE", "/v1/acl/role/*id", s.deleteRole, "deleted an ACL role")
	s.api.Handle("GET", "/v1/acl/roles", s.getRoles, http.RuleACLRead, http.Options{
		Params: http.ParamsOfReads | http.ParamSet(http.ParamPolicy), NeedsACLs: true,
	})

	s.api.Handle("GET", "/v1/acl/auth-method/*name", s.getAuthMethod, http.RuleACLRead, http.Options{Params: http.ParamsOfReads, NeedsACLs: true})
	s.handleGrant("PUT", "/v1/acl/auth-method/*name", s.putAuthMethod, "created or updated an auth method")
	s.handleGrant("DELETE", "/v1/acl/auth-method/*name", s.deleteAuthMethod, "deleted an auth method and its tokens")
	s.api.Handle("GET", "/v1/acl/auth-methods", s.getAuthMethods, http.RuleACLRead, http.Options{Params: http.ParamsOfReads, NeedsACLs: true})

	s.api.Handle("GET", "/v1/acl/binding-rule/*id", s.getBindingRule, http.RuleACLRead, http.Options{Params: http.ParamsOfReads, NeedsACLs: true})
	s.handleGrant("PUT", "/v1/acl/binding-rule/*id", s.putBindingRule, "created or updated a binding rule")
	s.handleGrant("DELETE", "/v1/acl/binding-rule/*id", s.deleteBindingRule, "deleted a binding rule")
	s.api.Handle("GET", "/v1/acl/binding-rules", s.getBindingRules, http.RuleACLRead, http.Options{
		Params: http.ParamsOfReads | http.ParamSet(http.ParamAuthMethod), NeedsACLs: true,
	})

	readMode := func(v command.View) (command.ACLStatus, error) { return acl.Status(v) }
	s.api.Handle("GET", http.ACLModePath, http.SettingsHandler(readMode), http.RuleToken, http.Options{Params: http.ParamsOfConsistency, Edge: true})
	s.api.Handle("PUT", http.ACLModePath, s.putACLMode, http.RuleACLWrite, http.Options{Effects: http.AlwaysChecked, Action: "changed the cluster's ACL mode"})

	// Connections between nodes.
	s.api.Handle("GET", "/v1/operator/tls", http.SettingsHandler(readTLS), http.RuleOperatorRead, http.Options{
		Params:    http.ParamsOfConsistency,
		Tolerated: http.ParamSet(http.ParamIndex), // an earlier release accepted it
	})
	s.api.Handle("PUT", "/v1/operator/tls", s.putTLS, http.RuleOperatorWrite, http.Options{
		Effects:    http.AlwaysChecked,
		Idempotent: true,
		Action:     "changed whether TLS between nodes is required",
	})

	s.api.Handle("GET", readmissionsPath, http.SettingsHandler(listReadmissions), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency})
	s.api.Handle("PUT", readmissionsPath, s.lockoutHandler(putReadmission), http.RuleOperatorWrite, http.Options{Action: "readmitted a node or site"})
	s.api.Handle("DELETE", "/v1/operator/readmissions/*name", s.lockoutHandler(deleteReadmission), http.RuleOperatorWrite, http.Options{
		Action: "cancelled a readmission",
	})

	s.api.Handle("GET", lockoutsPath, http.SettingsHandler(listLockouts), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency})
	s.api.Handle("PUT", lockoutsPath, s.lockoutHandler(s.putLockout), http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked, Action: "an operator added a lockout",
	})
	s.api.Handle("DELETE", "/v1/operator/lockouts/*name", s.lockoutHandler(deleteLockout), http.RuleOperatorWrite, http.Options{Action: "lifted a lockout"})

	s.api.Handle("GET", joinTokensPath, http.SettingsHandler(s.listJoinTokens), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency})
	s.api.Handle("PUT", joinTokensPath, s.lockoutHandler(s.putJoinToken), http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})
	s.api.Handle("DELETE", "/v1/operator/join-tokens/*id", s.lockoutHandler(deleteJoinToken), http.RuleOperatorWrite, http.Options{
		Action: "revoked a join token",
	})
}
