package http

import (
	nethttp "net/http"
	"strings"
)

// logOperation logs a completed request with the given message, unless it failed or its condition
// did not hold.
func (x *Exchange) logOperation(message string) {
	if x.Writer.Status() != nethttp.StatusOK || strings.TrimSpace(string(x.out)) == "false" {
		return
	}
	fields := []any{"path", x.pathOfSuccess()}
	if x.object != nil {
		fields = append(fields, "id", x.object.ID, "name", x.object.Name)
	}
	if member := x.Query.Get(ParamID) + x.Query.Get(ParamAddress); member != "" {
		fields = append(fields, "member", member)
	}
	x.LogAction(message, fields...)
}

// logPrefixDelete logs a successful request that has deleted a key prefix.
func (x *Exchange) logPrefixDelete() {
	if x.Writer.Status() == nethttp.StatusOK && x.Query.Has(ParamRecurse) {
		x.LogAction("deleted a key prefix", "path", x.Request.URL.Path)
	}
}

// LogAction logs an operator's action with the client's address, token and reason.
func (x *Exchange) LogAction(message string, fields ...any) {
	who := x.Identity()
	author, _ := x.Author(who) // an invalid reason is rejected by the write itself
	fields = append(fields, "client", author.Address.String())
	if who != nil {
		fields = append(fields, "accessor", who.Accessor)
	}
	if author.Reason != "" {
		fields = append(fields, "reason", author.Reason)
	}
	x.Log().Info(message, fields...)
}
