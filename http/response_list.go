package http

import (
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
	"github.com/holdfast-db/holdfast/http/internal/largeitem"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// A response that lists records, names or changes is a JSON array or, for Holdfast's Go client, a
// list in the encoding of package compact. The methods in this file append either form to x.out.

// chooseEncoding selects the compact encoding for the response's list if the client accepts it.
func (x *Exchange) chooseEncoding() {
	needsJSON := x.Query.Has(ParamPretty) || x.awaitsReplication() // the error of a wait includes the result
	x.compact = !needsJSON && strings.HasPrefix(headerValue(x.Request.Header, "Accept"), compact.ContentType+",")
}

func (x *Exchange) openList() {
	if !x.compact {
		x.out = append(x.out, '[')
	}
}

func (x *Exchange) closeList() {
	if x.compact {
		x.out = compact.AppendEnd(x.out)
	} else {
		x.out = append(x.out, ']')
	}
}

// separate prepares a list that has n items for the next one.
func (x *Exchange) separate(n uint64) {
	if n > 0 && !x.compact {
		x.out = append(x.out, ',')
	}
}

func (x *Exchange) addRecord(r *command.Record) { x.out = x.appendRecord(x.out, r) }

func (x *Exchange) appendRecord(b []byte, r *command.Record) []byte {
	if x.compact {
		return compact.AppendRecord(b, r)
	}
	return kvjson.AppendEntry(b, r)
}

func (x *Exchange) addName(name string) {
	if x.compact {
		x.out = compact.AppendName(x.out, name)
	} else {
		x.out = jsonenc.AppendString(x.out, name)
	}
}

func (x *Exchange) addChange(c *compact.Change) {
	if largeitem.Is(c) && x.isWatcher() {
		x.addShared(*c, x.appendChange)
	} else {
		x.out = x.appendChange(x.out, c)
	}
}

func (x *Exchange) appendChange(b []byte, c *compact.Change) []byte {
	if x.compact {
		return compact.AppendChange(b, c)
	}
	return kvjson.AppendChange(b, c)
}

// listKind returns the content type of the response's list.
func (x *Exchange) listKind() []string {
	if !x.compact {
		return kindJSON
	}
	x.SetHeader("Vary", "Accept") // A cache must not give this response to other clients.
	return kindCompact
}

// replyList sends the buffered list with status 200.
func (x *Exchange) replyList() error {
	if x.compact {
		return x.reply(nethttp.StatusOK, x.listKind())
	}
	return x.replyJSON(nethttp.StatusOK)
}
