package http

import (
	nethttp "net/http"
	"strings"
)

// logDelete logs a successful request that has deleted a key prefix, a token, a policy or a role.
func (x *exchange) logDelete(rt *route) {
	if x.w.Status() == nethttp.StatusOK && (rt.fast && x.q.has(paramRecurse) || strings.HasPrefix(rt.path, "/v1/acl/")) {
		x.logAction("deleted", "path", x.r.URL.Path)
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
