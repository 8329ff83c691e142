package condition

import (
	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern ACLs, logins and site policies.
var (
	ACLsAssumedOff = declare(Kind{
		Code: "acls_assumed_off", Severity: command.SeverityWarning, Area: "access",
		Summary: command.AssumedOff,
		Remedy:  command.AssumedOffRemedy,
	})
	ACLModesDiffer = declare(Kind{
		Code: "acl_modes_differ", Severity: command.SeverityWarning, Area: "access",
		Summary: "only some nodes deny requests by default",
		Remedy:  "once all clients have tokens, run holdfast acl mode deny",
	})
	ACLModeLost = declare(Kind{
		Code: "acl_mode_lost", Severity: command.SeverityCritical, Area: "access",
		Summary: "a promotion or a disk revert has lost the ACL mode",
		Remedy:  command.LostModeRemedy,
	})
	SecurityChangesLost = declare(Kind{
		Code: "security_changes_lost", Severity: command.SeverityCritical, Area: "access", Private: true,
		Summary: "a promotion or a disk revert may have undone the deletion or a change of security settings",
		Remedy:  command.LostSecurityRemedy,
	})
	SitePolicyLost = declare(Kind{
		Code: "site_policy_lost", Severity: command.SeverityWarning, Area: "access",
		Summary: "a promotion or a disk revert has lost a narrower policy of the site, whose edges keep their narrower prefixes",
		Remedy:  command.LostSubsetRemedy,
	})
	SiteWithoutKeys = declare(Kind{
		Code: "site_without_keys", Severity: command.SeverityWarning, Area: "access",
		Summary: "the site's edges hold no keys",
		Remedy:  "check the site's name and labels against holdfast sites policies; if this is intended, run holdfast sites set SITE --no-keys",
	})
	SiteUnconfined = declare(Kind{
		Code: "site_unconfined", Severity: command.SeverityWarning, Area: "access",
		Summary: "the node has the cluster secret or a voter's certificate",
		Remedy:  "unless you are promoting its site, restart the node with a learner's join token or certificate, and then replace the secret or revoke the old certificate",
	})
	SafeguardsDiffer = declare(Kind{
		Code: "safeguards_differ", Severity: command.SeverityWarning, Area: "access",
		Summary: "the node lacks a safeguard that another member of its site has",
		Remedy:  "give all members of the site the same security flags",
	})
	AnonymousManagement = declare(Kind{
		Code: "anonymous_management", Severity: command.SeverityCritical, Area: "access",
		Summary: `the anonymous token has acl = "write", so any client can create tokens and read every key`,
		Remedy:  "give it narrower policies and roles with holdfast acl token update anonymous, and then review holdfast acl token list",
	})
	BindingMissing = declare(Kind{
		Code: "binding_missing", Severity: command.SeverityWarning, Area: "access", Private: true,
		Summary: "logins do not get a role or policy that is bound to them",
		Remedy:  "create it, or correct the rule with holdfast acl binding-rule update",
	})
	PlaceholderLiteral = declare(Kind{
		Code: "placeholder_literal", Severity: command.SeverityWarning, Area: "settings", Private: true,
		Summary: "{site} is matched literally, so it does not separate the sites",
		Remedy:  "set each quota or ACL policy again, and replace each token; remove {site} from the selector of a binding rule",
	})
	PlaceholderMisused = declare(Kind{
		Code: "placeholder_misused", Severity: command.SeverityWarning, Area: "settings",
		Summary: "a prefix in a site policy misspells {site}, or also covers the keys of sites with longer names",
		Remedy:  "set the policies again with prefixes such as shops/{site}/",
	})
	AuthMethodUnscoped = declare(Kind{
		Code: "auth_method_unscoped", Severity: command.SeverityWarning, Area: "settings", Private: true,
		Summary: "a token from one site can use the keys of another, because auth methods grant {site} with the scope cluster",
		Remedy:  "run holdfast acl auth-method update NAME --token-scope site",
	})
	TokenUnscoped = declare(Kind{
		Code: "token_unscoped", Severity: command.SeverityWarning, Area: "settings", Private: true,
		Summary: "tokens are older than the scope of their auth method, and are still valid at every site",
		Remedy:  "let them expire, or run holdfast acl token delete",
	})
)
