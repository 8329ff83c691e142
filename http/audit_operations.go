package http

import (
	nethttp "net/http"
	"strings"
)

// loggedElsewhere marks a route whose action is logged, with more details, by its handler or by the
// component that carries it out.
const loggedElsewhere = ""

// operatorActions holds the log message of every route with which an operator changes the cluster.
var operatorActions = map[string]string{
	"PUT " + bootstrapPath:      "bootstrapped ACLs",
	"PUT /v1/acl/token/*id":     "created or updated an ACL token",
	"DELETE /v1/acl/token/*id":  "deleted an ACL token",
	"PUT /v1/acl/policy/*id":    "created or updated an ACL policy",
	"DELETE /v1/acl/policy/*id": "deleted an ACL policy",
	"PUT /v1/acl/role/*id":      "created or updated an ACL role",
	"DELETE /v1/acl/role/*id":   "deleted an ACL role",

	"PUT /v1/acl/auth-method/*name":    "created or updated an auth method",
	"DELETE /v1/acl/auth-method/*name": "deleted an auth method and its tokens",
	"PUT /v1/acl/binding-rule/*id":     "created or updated a binding rule",
	"DELETE /v1/acl/binding-rule/*id":  "deleted a binding rule",
	"POST " + loginPath:                loggedElsewhere, // too frequent for any log but the audit log
	"POST " + logoutPath:               loggedElsewhere,

	"PUT " + edgesPath + "/:name/set-aside/:id/delete": "an operator deleted a file that an edge had set aside",

	"DELETE /v1/operator/raft/peer":            "an operator removed a member",
	"DELETE " + edgesPath + "/*name":           "an operator removed an edge",
	"POST /v1/operator/raft/transfer-leader":   "an operator transferred leadership",
	"DELETE " + lostSecurityPath:               "acknowledged the lost security changes",
	"POST /v1/operator/lock-pause":             "an operator changed the pause of locks",
	"POST /v1/operator/advance-revision":       "an operator advanced the revision",
	"PUT /v1/operator/autopilot/configuration": "changed the autopilot configuration",
	"PUT /v1/operator/tls":                     "changed whether TLS between nodes is required",
	"PUT " + aclModePath:                       "changed the cluster's ACL mode",
	"PUT " + readmissionsPath:                  "readmitted a node or site",
	"DELETE " + readmissionsPath + "/*name":    "cancelled a readmission",
	"PUT " + lockoutsPath:                      "an operator added a lockout",
	"DELETE " + lockoutsPath + "/*name":        "lifted a lockout",
	"PUT " + joinTokensPath:                    loggedElsewhere,
	"DELETE " + joinTokensPath + "/*id":        "revoked a join token",
	"POST " + endedJobsPath:                    "recorded a send that a client has run",
	"PUT " + jobsPath + "/:id/pause":           "paused a job",
	"PUT " + jobsPath + "/:id/switch":          "started switching a mirror over to its target",
	"DELETE /v1/mirrors/*id":                   "detached a mirror; its keys are now writable",

	"POST /v1/operator/promote-site":        loggedElsewhere,
	"PUT /v1/snapshot":                      loggedElsewhere,
	"PUT /v1/replica/pause":                 loggedElsewhere,
	"PUT /v1/replica/resume":                loggedElsewhere,
	"PUT " + sitePoliciesPath + "/*name":    loggedElsewhere,
	"DELETE " + sitePoliciesPath + "/*name": loggedElsewhere,
	"PUT " + siteLabelsPath + "/*name":      loggedElsewhere,
	"PUT " + quotasPath + "/*prefix":        loggedElsewhere,
	"DELETE " + quotasPath + "/*prefix":     loggedElsewhere,
	"DELETE /v1/journal/state/*name":        loggedElsewhere,
	"PUT /v1/backup":                        loggedElsewhere,
	"DELETE /v1/backup":                     loggedElsewhere,
	"PUT /v1/backup/required/*prefix":       loggedElsewhere,
	"DELETE /v1/backup/required/*prefix":    loggedElsewhere,
	"DELETE /v1/backup/losses/*name":        loggedElsewhere,
	"PUT /v1/restore/*prefix":               loggedElsewhere,
	"POST /v1/restore/*prefix":              loggedElsewhere, // only a preview, which is not logged
	"POST " + jobsPath:                      loggedElsewhere,
	"PUT " + jobsPath + "/:id/resume":       loggedElsewhere,
	"DELETE " + jobsPath + "/:id":           loggedElsewhere,
}

// logOperation logs a completed request with the given message, unless it failed or its condition
// did not hold.
func (x *exchange) logOperation(message string) {
	if x.w.Status() != nethttp.StatusOK || strings.TrimSpace(string(x.out)) == "false" {
		return
	}
	path := x.r.URL.Path
	if strings.Contains(strings.ToLower(path), "/"+bySecretHash) {
		path = x.loggablePath()
	}
	fields := []any{"path", path}
	if x.object != nil {
		fields = append(fields, "id", x.object.ID, "name", x.object.Name)
	}
	if member := x.q.get(paramID) + x.q.get(paramAddress); member != "" {
		fields = append(fields, "member", member)
	}
	x.logAction(message, fields...)
}

// logPrefixDelete logs a successful request that has deleted a key prefix.
func (x *exchange) logPrefixDelete() {
	if x.w.Status() == nethttp.StatusOK && x.q.has(paramRecurse) {
		x.logAction("deleted a key prefix", "path", x.r.URL.Path)
	}
}

// logAction logs an operator's action with the client's address, token and reason.
func (x *exchange) logAction(message string, fields ...any) {
	who := x.identity()
	author, _ := x.author(who) // an invalid reason is rejected by the write itself
	fields = append(fields, "client", author.Address.String())
	if who != nil {
		fields = append(fields, "accessor", who.Accessor)
	}
	if author.Reason != "" {
		fields = append(fields, "reason", author.Reason)
	}
	x.log().Info(message, fields...)
}
