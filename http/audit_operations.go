package http

import (
	nethttp "net/http"
	"strings"
)

// logOperation logs a completed request with the given message, unless it failed or its condition
// did not hold.
func (x *exchange) logOperation(message string) {
	if x.w.Status() != nethttp.StatusOK || strings.TrimSpace(string(x.out)) == "false" {
		return
	}
	fields := []any{"path", x.pathOfSuccess()}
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
