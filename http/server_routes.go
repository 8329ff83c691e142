package http

import (
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/internal/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// keyPath is the path prefix of requests for keys.
const keyPath = "/v1/kv/"

// handlerFunc serves one request. It either sends a response and returns nil, or returns an error before
// it has sent anything. The server turns the error into a response.
type handlerFunc func(*Server, *exchange) error

// route is one method of one path.
type route struct {
	method, path string
	handle       handlerFunc
	// rule is the permission that the route requires.
	rule rule
	options
}

// options holds the optional properties of a route.
type options struct {
	// params are the query parameters that the handler may see. The function routes adds paramsEverywhere.
	params params
	// tolerated are parameters that the route accepts without reading them.
	tolerated params
	// rejected are the parameters that ask for a guarantee which the route does not implement. The
	// function routes derives them.
	rejected params
	// unscoped is set if the route belongs to no datacenter or namespace. It gets only its own params and
	// rejects no option, because browsers and monitors add arbitrary parameters to such URLs.
	unscoped bool
	// readBarrier is set if the handler ignores the read options. The server then enforces them
	// before it calls the handler.
	readBarrier bool
	// idempotent says that a request can safely be repeated if it has an Idempotency-Key.
	idempotent bool
	// conditional says that the route implements If-Match and If-None-Match.
	conditional bool
	// effects is set if the handler calls review. The route then also has a dry run.
	effects checking

	// fast is set if fastconn may serve the route's requests.
	fast bool
	// edge is set if an edge serves the route. An edge rejects all other routes, because it lacks
	// the state to respond truthfully.
	edge bool
	// needsACLs is set if the route responds with 401 while ACLs are off, and needsBackups if it
	// responds with 404 without Config.Backups.
	needsACLs, needsBackups bool

	// audit is set if the audit log records the route's requests although its rule requires no write access.
	audit bool
	// routine is set for routes that a program calls every second. The audit log records only their
	// denied requests.
	routine bool
	// action is the message that is logged after a successful request. Every route with which an
	// operator changes the cluster has one.
	action string
}

// loggedElsewhere is the action of a route that is logged, with more details, by its handler or by the
// component that carries it out.
const loggedElsewhere = "-"

// base returns the part of the route's path before its trailing wildcard, and reports whether there
// is such a wildcard.
func (rt *route) base() (path string, open bool) {
	path, _, open = strings.Cut(rt.path, "/*")
	return path, open
}

func (rt *route) hasDryRun() bool {
	return rt.effects == checkedOnRequest || rt.effects == alwaysChecked
}

// The sets of parameters that routeTable uses, in addition to those of reads and waits.
var (
	paramsOfGetKey  = paramsOfReads | set(paramRecurse, paramKeys, paramCount, paramSeparator, paramRaw, paramRev, paramLimit, paramAfter, paramSession, paramHeld)
	paramsOfPutKey  = paramsOfWaits | set(paramCAS, paramFlags, paramAcquire, paramRelease, paramStrict, paramTTL, paramIncr, paramMin, paramMax, paramRenew)
	paramsOfGrants  = paramsOfWaits | set(paramCAS, paramStrict, paramForce)
	paramsOfRestore = paramsOfWaits | set(paramIndex, paramForce, paramMaxSteps, paramStrict, paramAuthor, paramFirstRev, paramLastRev)
	paramsOfUndo    = paramsOfRestore | paramsOfSelection | set(paramAt, paramRev, paramChange)
	// Consul's clients send paramsOfConsulStatus to the status routes. Consul does not apply them there either.
	paramsOfConsulStatus = set(paramConsistent, paramIndex)
)

// routeTable declares every route. A wildcard matches the rest of the path, including slashes. newEngine
// also registers each such path without the wildcard, for the empty key or name.
var routeTable = []route{
	// Keys.
	{"GET", "/v1/kv/*key", (*Server).getKey, ruleData, options{params: paramsOfGetKey, conditional: true, edge: true, fast: true}},
	{"PUT", "/v1/kv/*key", (*Server).putKey, ruleData, options{params: paramsOfPutKey, conditional: true, idempotent: true, edge: true, fast: true}},
	{"DELETE", "/v1/kv/*key", (*Server).deleteKey, ruleData, options{params: paramsOfWaits | set(paramCAS, paramRecurse, paramStrict), conditional: true, idempotent: true, tolerated: set(paramFlags), edge: true, fast: true, effects: checkedOnRequest}},
	{"PUT", "/v1/txn", (*Server).putTxn, ruleData, options{params: paramsOfConsistency | paramsOfWaits, idempotent: true, edge: true, effects: checkedOnRequest}}, // a transaction does not block
	{"POST", "/v1/journaled/*prefix", (*Server).postJournaled, ruleData, options{edge: true}},
	{"PUT", "/v1/copy", (*Server).putCopy, ruleData, options{params: paramsOfWaits, edge: true, effects: alwaysChecked}},
	{"PUT", "/v1/move", (*Server).putMove, ruleData, options{params: paramsOfWaits, edge: true, effects: alwaysChecked}},
	{"POST", "/v1/plan/keys", asDryRun((*Server).planKeys), ruleData, options{edge: true, effects: onlyChecked}},
	{"GET", "/v1/search/*prefix", (*Server).getSearch, ruleData, options{params: paramsOfReads | set(paramQ, paramIn, paramMatch, paramSeparator, paramRev, paramLimit, paramAfter, paramHeld), edge: true}},
	{"GET", "/v1/bulk/*prefix", (*Server).getBulk, ruleData, options{params: paramsOfReads | set(paramRev, paramPartial, paramHeld), edge: true}},
	{"PUT", "/v1/bulk/*prefix", (*Server).putBulk, ruleData, options{params: paramsOfWaits, edge: true, effects: alwaysChecked}},
	{"GET", "/v1/history/*key", (*Server).getHistory, ruleData, options{params: paramsOfReads | set(paramFrom, paramTo, paramLimit, paramIn, paramRecurse), edge: true}},
	{"GET", "/v1/changes/*prefix", (*Server).getChanges, ruleData, options{params: paramsOfReads | set(paramFrom, paramTo, paramLimit, paramStream, paramInit, paramHeld), edge: true}},
	{"GET", "/v1/report/*prefix", (*Server).getReports, ruleData, options{edge: true}},
	{"PUT", "/v1/report/*prefix", (*Server).putReport, ruleData, options{edge: true, routine: true}},

	// Locks and sessions.
	{"GET", "/v1/locks/*prefix", (*Server).getLocks, ruleData, options{params: paramsOfReads | set(paramHeld), edge: true}},
	{"PUT", "/v1/lock/*key", (*Server).putLock, ruleData, options{params: set(paramSession, paramWait, paramKeep), edge: true}},
	{"DELETE", "/v1/lock/*key", (*Server).deleteLock, ruleData, options{params: set(paramSession), edge: true}},
	{"DELETE", "/v1/lock-queue/*key", (*Server).deleteWaiter, ruleData, options{params: set(paramSession), edge: true}},
	{"PUT", "/v1/session/create", (*Server).createSession, ruleData, options{params: paramsOfWaits, idempotent: true, edge: true}},
	{"PUT", "/v1/session/destroy/*id", (*Server).destroySession, ruleData, options{params: paramsOfWaits, idempotent: true, edge: true}}, // naturally idempotent, as are revoke and renew
	{"PUT", "/v1/session/revoke/*id", (*Server).revokeSession, ruleData, options{params: paramsOfWaits | set(paramMatch), idempotent: true, edge: true}},
	{"PUT", "/v1/session/renew/*id", (*Server).renewSession, ruleData, options{idempotent: true, edge: true}},
	{"GET", "/v1/session/info/*id", (*Server).getSession, ruleData, options{params: paramsOfReads, edge: true}},
	{"GET", "/v1/session/list", (*Server).getSessions, ruleData, options{params: paramsOfReads, edge: true}},
	{"GET", "/v1/session/node/*name", (*Server).getNodeSessions, ruleData, options{params: paramsOfReads, edge: true}},

	// Tokens, policies, roles and logins. The routes with ruleData check permissions in their
	// handlers, because every token may read itself.
	{"PUT", bootstrapPath, (*Server).bootstrapACL, ruleOpen, options{params: paramsOfWaits, needsACLs: true, audit: true, action: "bootstrapped ACLs"}},
	{"GET", "/v1/acl/replication", (*Server).getACLReplication, ruleOpen, options{tolerated: paramsOfConsulStatus, edge: true, needsACLs: true}},
	{"POST", "/v1/internal/acl/authorize", (*Server).authorizeAll, ruleData, options{params: set(paramAccessor, paramSite), edge: true, needsACLs: true}},
	{"GET", "/v1/acl/token/*id", (*Server).getToken, ruleData, options{params: paramsOfReads, edge: true, needsACLs: true}},
	{"PUT", "/v1/acl/token/*id", (*Server).putToken, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "created or updated an ACL token"}},
	{"DELETE", "/v1/acl/token/*id", (*Server).deleteToken, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "deleted an ACL token"}},
	{"GET", "/v1/acl/tokens", (*Server).getTokens, ruleACLRead, options{params: paramsOfReads | set(paramPolicy, paramRole, paramServiceName, paramAuthMethod), needsACLs: true}},
	{"POST", loginPath, (*Server).postLogin, ruleOpen, options{edge: true, needsACLs: true, audit: true, action: loggedElsewhere}}, // too frequent for any log but the audit log
	{"POST", logoutPath, (*Server).postLogout, ruleOpen, options{edge: true, needsACLs: true, audit: true, action: loggedElsewhere}},
	{"GET", "/v1/acl/policy/*id", (*Server).getPolicy, ruleACLRead, options{params: paramsOfReads, needsACLs: true}},
	{"PUT", "/v1/acl/policy/*id", (*Server).putPolicy, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "created or updated an ACL policy"}},
	{"DELETE", "/v1/acl/policy/*id", (*Server).deletePolicy, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "deleted an ACL policy"}},
	{"GET", "/v1/acl/policies", (*Server).getPolicies, ruleACLRead, options{params: paramsOfReads | set(paramPolicy), needsACLs: true}},
	{"GET", "/v1/acl/role/*id", (*Server).getRole, ruleACLRead, options{params: paramsOfReads, needsACLs: true}},
	{"PUT", "/v1/acl/role/*id", (*Server).putRole, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "created or updated an ACL role"}},
	{"DELETE", "/v1/acl/role/*id", (*Server).deleteRole, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "deleted an ACL role"}},
	{"GET", "/v1/acl/roles", (*Server).getRoles, ruleACLRead, options{params: paramsOfReads | set(paramPolicy), needsACLs: true}},
	{"GET", "/v1/acl/auth-method/*name", (*Server).getAuthMethod, ruleACLRead, options{params: paramsOfReads, needsACLs: true}},
	{"PUT", "/v1/acl/auth-method/*name", (*Server).putAuthMethod, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "created or updated an auth method"}},
	{"DELETE", "/v1/acl/auth-method/*name", (*Server).deleteAuthMethod, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "deleted an auth method and its tokens"}},
	{"GET", "/v1/acl/auth-methods", (*Server).getAuthMethods, ruleACLRead, options{params: paramsOfReads, needsACLs: true}},
	{"GET", "/v1/acl/binding-rule/*id", (*Server).getBindingRule, ruleACLRead, options{params: paramsOfReads, needsACLs: true}},
	{"PUT", "/v1/acl/binding-rule/*id", (*Server).putBindingRule, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "created or updated a binding rule"}},
	{"DELETE", "/v1/acl/binding-rule/*id", (*Server).deleteBindingRule, ruleACLWrite, options{effects: checkedOnRequest, params: paramsOfGrants, needsACLs: true, action: "deleted a binding rule"}},
	{"GET", "/v1/acl/binding-rules", (*Server).getBindingRules, ruleACLRead, options{params: paramsOfReads | set(paramAuthMethod), needsACLs: true}},
	{"GET", aclModePath, settingsHandler(getACLMode), ruleToken, options{params: paramsOfConsistency, edge: true}},
	{"PUT", aclModePath, (*Server).putACLMode, ruleACLWrite, options{effects: alwaysChecked, action: "changed the cluster's ACL mode"}},

	// Backups. Reading a journal requires acl:write because, like a snapshot file, it contains all
	// data, including the tokens.
	{"GET", "/v1/snapshot", (*Server).getSnapshot, ruleACLWrite, options{params: paramsOfConsistency, tolerated: set(paramIndex)}},
	{"PUT", "/v1/snapshot", (*Server).putSnapshot, ruleACLWrite, options{effects: checkedOnRequest, action: loggedElsewhere}},
	{"GET", "/v1/journal/changes", (*Server).getJournalChanges, ruleACLWrite, options{params: set(paramAfter), routine: true, needsBackups: true}},
	{"GET", "/v1/journal/base", (*Server).getJournalBase, ruleACLWrite, options{params: set(paramRev, paramAfter), needsBackups: true}},
	{"GET", "/v1/journals", (*Server).getJournals, ruleOperatorRead, options{params: paramsOfConsistency, readBarrier: true, needsBackups: true}},
	{"PUT", "/v1/journal/state/*name", (*Server).ackJournal, ruleACLWrite, options{routine: true, needsBackups: true}},
	{"DELETE", "/v1/journal/state/*name", (*Server).forgetJournal, ruleOperatorWrite, options{effects: alwaysChecked, needsBackups: true, action: loggedElsewhere}},
	{"GET", "/v1/backup", (*Server).getBackup, ruleOperatorRead, options{params: paramsOfConsistency, readBarrier: true, needsBackups: true}},
	{"PUT", "/v1/backup", (*Server).putBackup, ruleACLWrite, options{effects: alwaysChecked, params: set(paramStrict, paramCAS), idempotent: true, needsBackups: true, action: loggedElsewhere}},
	{"DELETE", "/v1/backup", (*Server).deleteBackup, ruleACLWrite, options{effects: alwaysChecked, params: set(paramCAS), idempotent: true, needsBackups: true, action: loggedElsewhere}},
	{"PUT", "/v1/backup/required/*prefix", (*Server).putJournalRequirement, ruleACLWrite, options{effects: alwaysChecked, params: set(paramCAS), needsBackups: true, action: loggedElsewhere}},
	{"DELETE", "/v1/backup/required/*prefix", (*Server).deleteJournalRequirement, ruleACLWrite, options{effects: alwaysChecked, needsBackups: true, action: loggedElsewhere}},
	{"DELETE", "/v1/backup/losses/*name", (*Server).acknowledgeLosses, ruleOperatorWrite, options{needsBackups: true, action: loggedElsewhere}},
	{"GET", "/v1/revision", (*Server).getRevision, ruleToken, options{params: paramsOfConsistency | set(paramAt, paramIn), needsBackups: true}},
	{"GET", "/v1/undo/*prefix", (*Server).undo, ruleData, options{params: paramsOfUndo | paramsOfConsistency, needsBackups: true}},
	{"PUT", "/v1/undo/*prefix", (*Server).undo, ruleData, options{effects: alwaysChecked, params: paramsOfUndo, tolerated: paramsOfConsistency, needsBackups: true}},
	{"POST", "/v1/restore/*prefix", (*Server).restorePrefix, ruleACLWrite, options{params: paramsOfRestore, needsBackups: true, action: loggedElsewhere}}, // only a preview, which is not logged
	{"PUT", "/v1/restore/*prefix", (*Server).restorePrefix, ruleACLWrite, options{effects: alwaysChecked, params: paramsOfRestore, needsBackups: true, action: loggedElsewhere}},

	// Rollouts. The handlers also check the access to the source and to all possible targets.
	{"GET", "/v1/rollouts", rolloutHandler(rollout.List, listRollouts), ruleOperatorRead, options{params: paramsOfConsistency, readBarrier: true}},
	{"POST", "/v1/rollouts", rolloutHandler(rollout.Start, startRollout), ruleOperatorWrite, options{effects: alwaysChecked, action: loggedElsewhere}},
	{"POST", "/v1/rollouts/plan", rolloutHandler(rollout.Plan, startRollout), ruleOperatorWrite, options{action: "planned a rollout"}},
	{"GET", "/v1/rollouts/:id", rolloutHandler(rollout.Get, getRollout), ruleOperatorRead, options{params: paramsOfConsistency, readBarrier: true}},
	{"DELETE", "/v1/rollouts/:id", rolloutHandler(rollout.Delete, controlRollout), ruleOperatorWrite, options{action: loggedElsewhere}},
	{"PUT", "/v1/rollouts/:id/pause", rolloutHandler(command.RolloutPause, controlRollout), ruleOperatorWrite, options{action: loggedElsewhere}},
	{"PUT", "/v1/rollouts/:id/resume", rolloutHandler(command.RolloutResume, controlRollout), ruleOperatorWrite, options{action: loggedElsewhere}},
	{"PUT", "/v1/rollouts/:id/approve", rolloutHandler(command.RolloutApprove, controlRollout), ruleOperatorWrite, options{params: set(paramForce), action: "approved a wave of a rollout"}},
	{"PUT", "/v1/rollouts/:id/rollback", rolloutHandler(command.RolloutRollBack, controlRollout), ruleOperatorWrite, options{params: set(paramForce), action: loggedElsewhere}},

	// Jobs between clusters. Creating a job requires operator:write, because a job makes nodes
	// connect to any address that it names.
	{"GET", jobsPath, jobHandler((*jobRequest).list), ruleOperatorRead, options{params: paramsOfConsistency | set(paramIn), readBarrier: true}},
	{"POST", jobsPath, jobHandler((*jobRequest).create), ruleOperatorWrite, options{effects: alwaysChecked, action: loggedElsewhere}},
	{"GET", "/v1/copies/*prefix", (*Server).getCopies, ruleData, options{params: paramsOfConsistency, readBarrier: true}},
	{"POST", "/v1/ended-jobs", jobHandler((*jobRequest).remember), ruleOperatorWrite, options{action: "recorded a send that a client has run"}},
	{"GET", "/v1/jobs/:id", jobHandler((*jobRequest).get), ruleOperatorRead, options{params: paramsOfConsistency, readBarrier: true}},
	{"DELETE", "/v1/jobs/:id", jobHandler((*jobRequest).end), ruleOperatorWrite, options{effects: alwaysChecked, params: set(paramForce, paramStrict), action: loggedElsewhere}},
	{"GET", "/v1/jobs/:id/results", jobHandler((*jobRequest).results), ruleOperatorRead, options{params: paramsOfConsistency | set(paramAfter), readBarrier: true}},
	{"PUT", "/v1/jobs/:id/pause", jobHandler((*jobRequest).pause), ruleOperatorWrite, options{action: "paused a job"}},
	{"PUT", "/v1/jobs/:id/resume", jobHandler((*jobRequest).resume), ruleOperatorWrite, options{action: loggedElsewhere}},
	{"PUT", "/v1/jobs/:id/switch", jobHandler((*jobRequest).switchOver), ruleOperatorWrite, options{effects: alwaysChecked, params: set(paramForce, paramStrict), action: "started switching a mirror over to its target"}},
	{"GET", "/v1/mirrors", (*Server).getMirrors, ruleOperatorRead, options{params: paramsOfConsistency}},
	{"DELETE", "/v1/mirrors/*id", (*Server).deleteMirror, ruleOperatorWrite, options{effects: alwaysChecked, params: set(paramStrict), action: "detached a mirror; its keys are now writable"}},
	{"POST", remotecopy.Path, (*Server).postRemoteCopy, ruleData, options{}},

	// Status.
	{"GET", "/v1/conditions", (*Server).getConditions, ruleToken, options{edge: true}},
	{"GET", "/v1/status/leader", (*Server).getLeader, ruleOpen, options{tolerated: paramsOfConsulStatus, edge: true}},
	{"GET", "/v1/status/peers", (*Server).getPeers, ruleOpen, options{tolerated: paramsOfConsulStatus, edge: true}},
	{"GET", "/v1/agent/self", (*Server).getSelf, ruleAgentRead, options{tolerated: paramsOfConsulStatus, edge: true}},
	{"GET", "/v1/agent/traffic", (*Server).getTraffic, ruleAgentRead, options{edge: true}},
	{"GET", "/v1/agent/members", (*Server).getMembers, ruleToken, options{tolerated: paramsOfConsulStatus, edge: true}},
	{"GET", "/v1/catalog/datacenters", (*Server).getDatacenters, ruleOpen, options{tolerated: paramsOfConsulStatus, edge: true}},

	// Cluster operations.
	{"GET", "/v1/operator/raft/configuration", (*Server).getRaftConfiguration, ruleOperatorRead, options{params: paramsOfReads, readBarrier: true, edge: true}},
	{"DELETE", "/v1/operator/raft/peer", (*Server).deleteRaftPeer, ruleOperatorWrite, options{params: set(paramID, paramAddress), action: "an operator removed a member"}},
	{"POST", "/v1/operator/raft/transfer-leader", (*Server).transferLeader, ruleOperatorWrite, options{params: set(paramID), action: "an operator transferred leadership"}},
	{"GET", "/v1/operator/lost-security", settingsHandler(getLostSecurity), ruleOperatorRead, options{params: paramsOfConsistency}},
	{"DELETE", "/v1/operator/lost-security", (*Server).acknowledgeLostSecurity, ruleOperatorWrite, options{params: set(paramCAS), action: "acknowledged the lost security changes"}},
	{"POST", "/v1/operator/lock-pause", (*Server).setLockPause, ruleOperatorWrite, options{action: "an operator changed the pause of locks"}},
	{"POST", "/v1/operator/advance-revision", (*Server).advanceRevision, ruleOperatorWrite, options{params: set(paramAfter), action: "an operator advanced the revision"}},
	{"POST", "/v1/operator/promote-site", (*Server).promoteSite, ruleOperatorWrite, options{params: set(paramSite, paramConfirm, paramForce), action: loggedElsewhere}},
	{"GET", "/v1/operator/autopilot/configuration", settingsHandler(readAutopilot), ruleOperatorRead, options{params: paramsOfReads}},
	{"PUT", "/v1/operator/autopilot/configuration", (*Server).putAutopilot, ruleOperatorWrite, options{params: set(paramCAS), idempotent: true, action: "changed the autopilot configuration"}},
	{"GET", "/v1/operator/autopilot/health", (*Server).getAutopilotHealth, ruleOperatorRead, options{tolerated: paramsOfConsulStatus, edge: true}},
	{"GET", "/v1/operator/autopilot/state", (*Server).getAutopilotState, ruleOperatorRead, options{tolerated: paramsOfConsulStatus}},
	{"GET", "/v1/operator/tls", settingsHandler(readTLS), ruleOperatorRead, options{params: paramsOfConsistency, tolerated: set(paramIndex)}}, // an earlier release accepted it
	{"PUT", "/v1/operator/tls", (*Server).putTLS, ruleOperatorWrite, options{effects: alwaysChecked, idempotent: true, action: "changed whether TLS between nodes is required"}},
	{"GET", "/v1/operator/safeguards", settingsHandler(getSafeguards), ruleOperatorRead, options{params: paramsOfConsistency, edge: true}},
	{"PUT", "/v1/operator/safeguards", (*Server).putSafeguards, ruleOperatorWrite, options{idempotent: true, action: "changed whether safeguards are enforced"}},
	{"GET", readmissionsPath, settingsHandler(listReadmissions), ruleOperatorRead, options{params: paramsOfConsistency}},
	{"PUT", readmissionsPath, lockoutHandler(putReadmission), ruleOperatorWrite, options{action: "readmitted a node or site"}},
	{"DELETE", "/v1/operator/readmissions/*name", lockoutHandler(deleteReadmission), ruleOperatorWrite, options{action: "cancelled a readmission"}},
	{"GET", lockoutsPath, settingsHandler(listLockouts), ruleOperatorRead, options{params: paramsOfConsistency}},
	{"PUT", lockoutsPath, lockoutHandler(putLockout), ruleOperatorWrite, options{effects: alwaysChecked, action: "an operator added a lockout"}},
	{"DELETE", "/v1/operator/lockouts/*name", lockoutHandler(deleteLockout), ruleOperatorWrite, options{action: "lifted a lockout"}},
	{"GET", joinTokensPath, settingsHandler(listJoinTokens), ruleOperatorRead, options{params: paramsOfConsistency}},
	{"PUT", joinTokensPath, lockoutHandler(putJoinToken), ruleOperatorWrite, options{action: loggedElsewhere}},
	{"DELETE", "/v1/operator/join-tokens/*id", lockoutHandler(deleteJoinToken), ruleOperatorWrite, options{action: "revoked a join token"}},

	// Schemas.
	{"GET", schemasPath, (*Server).getSchemas, ruleData, options{params: paramsOfConsistency, readBarrier: true}},
	{"PUT", "/v1/schemas/*prefix", (*Server).putSchema, ruleOperatorWrite, options{params: set(paramCAS, paramMatch), action: loggedElsewhere}},
	{"DELETE", "/v1/schemas/*prefix", (*Server).deleteSchema, ruleOperatorWrite, options{params: set(paramCAS, paramMatch), action: loggedElsewhere}},
	{"POST", "/v1/schema-check/*prefix", (*Server).postSchemaCheck, ruleData, options{params: set(paramMatch, paramAfter)}},
	{"POST", "/v1/validate/*prefix", (*Server).postValidate, ruleData, options{edge: true}},

	// Quotas and usage.
	{"GET", "/v1/usage", (*Server).getUsage, ruleOperatorRead, options{edge: true}},
	{"GET", quotasPath, (*Server).getQuotas, ruleData, options{params: paramsOfConsistency, readBarrier: true}},
	{"PUT", "/v1/quotas/*prefix", (*Server).putQuota, ruleOperatorWrite, options{params: set(paramCAS), action: loggedElsewhere}},
	{"DELETE", "/v1/quotas/*prefix", (*Server).deleteQuota, ruleOperatorWrite, options{params: set(paramCAS), action: loggedElsewhere}},

	// Sites, replicas and edges.
	{"GET", "/v1/sites", (*Server).getSites, ruleToken, options{params: paramsOfConsistency | set(paramIndex, paramWait), readBarrier: true, edge: true}},
	{"GET", "/v1/sites/:name/applied", (*Server).getApplied, ruleToken, options{params: set(paramIndex, paramWait), edge: true}},
	{"GET", "/v1/lag", (*Server).getLag, ruleToken, options{edge: true}},
	{"GET", "/v1/replica/status", (*Server).getReplicaStatus, ruleAgentRead, options{edge: true}},
	{"PUT", "/v1/replica/pause", (*Server).pauseReplica, ruleAgentWrite, options{idempotent: true, edge: true, action: loggedElsewhere}}, // naturally idempotent, as is resume
	{"PUT", "/v1/replica/resume", (*Server).resumeReplica, ruleAgentWrite, options{idempotent: true, edge: true, action: loggedElsewhere}},
	{"GET", "/v1/replicas", (*Server).getReplicas, ruleToken, options{params: paramsOfConsistency, readBarrier: true, edge: true}},
	{"GET", edgesPath, (*Server).getEdges, ruleToken, options{params: paramsOfConsistency | set(paramSite, paramBehind), readBarrier: true, edge: true}},
	{"GET", "/v1/edges/:name/status", (*Server).getEdgeStatus, ruleEdgeRead, options{}},
	{"GET", "/v1/edges/:name/log", (*Server).getEdgeLog, ruleEdgeRead, options{params: set(paramLimit)}},
	{"GET", "/v1/edges/:name/set-aside", (*Server).edgeSetAside, ruleACLWrite, options{}},
	{"GET", "/v1/edges/:name/set-aside/:id", (*Server).edgeSetAside, ruleACLWrite, options{params: set(paramFrom)}},
	{"PUT", "/v1/edges/:name/set-aside/:id/delete", (*Server).edgeSetAside, ruleACLWrite, options{action: "an operator deleted a file that an edge had set aside"}},
	{"DELETE", "/v1/edges/*name", (*Server).deleteEdge, ruleOperatorWrite, options{action: "an operator removed an edge"}},
	{"GET", "/v1/site-policies", (*Server).getSitePolicies, ruleToken, options{params: paramsOfConsistency, edge: true}},
	{"PUT", "/v1/site-policies/*name", (*Server).putSitePolicy, ruleOperatorWrite, options{effects: alwaysChecked, params: set(paramForce, paramDryRun, paramCAS), action: loggedElsewhere}},
	{"DELETE", "/v1/site-policies/*name", (*Server).deleteSitePolicy, ruleOperatorWrite, options{effects: alwaysChecked, params: set(paramForce, paramDryRun, paramCAS), action: loggedElsewhere}},
	{"GET", "/v1/site-labels", (*Server).getSiteLabels, ruleToken, options{params: paramsOfConsistency, edge: true}},
	{"PUT", "/v1/site-labels/*name", (*Server).putSiteLabels, ruleOperatorWrite, options{effects: alwaysChecked, action: loggedElsewhere}},

	// Multiplexing, probes and the web UI.
	{"POST", "/v1/syntax/yaml", (*Server).postYAML, ruleToken, options{edge: true}},
	{"GET", multiplex.Path, (*Server).getMultiplex, ruleOpen, options{edge: true}},
	{"GET", "/v1/openapi.json", (*Server).getOpenAPI, ruleOpen, options{unscoped: true, edge: true}},
	{"GET", "/healthz", (*Server).getHealth, ruleOpen, options{unscoped: true, edge: true}},
	{"GET", "/readyz", (*Server).getReady, ruleOpen, options{params: set(paramStrict), unscoped: true, edge: true}},
	{"GET", "/metrics", (*Server).getMetrics, ruleAgentRead, options{params: set(paramToken), unscoped: true, edge: true}},
	{"GET", "/", (*Server).getRoot, ruleOpen, options{unscoped: true, edge: true}},
	{"GET", "/ui/*file", (*Server).getUI, ruleOpen, options{unscoped: true, edge: true}},
}

// routes returns the rows of routeTable with their derived options.
func routes() []route {
	all := slices.Clone(routeTable)
	for _, rt := range routeTable {
		if rt.hasDryRun() {
			all = append(all, dryRunOf(rt))
		}
	}
	for i := range all {
		rt := &all[i]
		if rt.unscoped {
			continue
		}
		checked := paramsCheckedOnWrites
		if rt.method == nethttp.MethodGet {
			checked = paramsCheckedOnReads
		}
		rt.params |= paramsEverywhere
		rt.rejected = (paramsAlwaysChecked | checked) &^ (rt.params | rt.tolerated)
	}
	return all
}

// newEngine registers all routes with gin. It also adds the handlers of the routes that fastconn
// serves to the given map, by method. Redirects are off, because a client that follows one may turn
// its PUT into a GET.
func (s *Server) newEngine(fast map[string]fastconn.Handler) *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.RedirectTrailingSlash = false
	e.RedirectFixedPath = false
	e.HandleMethodNotAllowed = true
	s.keyResponders = map[string]responder{}
	for _, rt := range routes() {
		respond := s.responder(rt)
		e.Handle(rt.method, rt.path, handler(respond))
		if rt.fast {
			s.keyResponders[rt.method] = respond
			fast[rt.method] = func(w *fastconn.Response, r *nethttp.Request) bool { return respond(w, r) }
		}
		if base, open := rt.base(); open {
			rt.path = base
			e.Handle(rt.method, base, handler(s.responder(rt)))
		}
	}
	e.NoRoute(handler(s.responder(route{path: "none", handle: (*Server).noRoute, rule: ruleOpen, options: options{unscoped: true, edge: true}})))
	e.NoMethod(handler(s.responder(route{path: "none", handle: (*Server).noMethod, rule: ruleOpen, options: options{unscoped: true, edge: true}})))
	return e
}

func (s *Server) noRoute(x *exchange) error {
	text := "Invalid path: " + x.r.URL.Path
	if !strings.HasPrefix(x.r.URL.Path, "/v1/") {
		text += " (API paths start with /v1/)"
	}
	return &problem{
		status: nethttp.StatusNotFound, code: codeUnknownPath,
		text: text, hint: "see /v1/openapi.json for all paths",
	}
}

// noMethod responds to OPTIONS, and rejects other methods that a path does not support. gin has
// already put the supported methods in the Allow header.
func (s *Server) noMethod(x *exchange) error {
	h := x.w.Header()
	methods := strings.Split(strings.ReplaceAll(h.Get("Allow"), " ", ""), ",")
	slices.Sort(methods)
	h["Allow"] = []string{"OPTIONS," + strings.Join(methods, ",")}
	if x.r.Method == nethttp.MethodOptions {
		return x.replyEmpty(nethttp.StatusOK)
	}
	return &problem{
		status: nethttp.StatusMethodNotAllowed, code: codeMethodNotAllowed,
		text: "method " + x.r.Method + " not allowed", hint: "use one of " + strings.Join(methods, ", "),
	}
}
