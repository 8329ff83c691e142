package http

import (
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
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

// sharedValues returns the list of the values that x.out shares with other requests. Sharing pays for a request that waits or
// asks for changes, because many others receive the same values. A watcher may also read its keys again without
// waiting, so every request shares a value that is larger than a page.
func (x *Exchange) sharedValues() *splice.List {
	x.shared.From = streamPiece + 1
	if x.Query.Among(ParamSet(ParamIndex, ParamWait, ParamFrom)) != 0 {
		x.shared.From = splice.MinSize
	}
	return &x.shared
}

func (x *Exchange) addRecord(r *command.Record) {
	if x.compact {
		x.out = compact.AppendRecord(x.out, r, x.sharedValues())
	} else {
		x.out = kvjson.AppendEntry(x.out, r, x.sharedValues())
	}
}

func (x *Exchange) addName(name string) {
	if x.compact {
		x.out = compact.AppendName(x.out, name)
	} else {
		x.out = jsonenc.AppendString(x.out, name)
	}
}

func (x *Exchange) addChange(c *compact.Change) {
	if x.compact {
		x.out = compact.AppendChange(x.out, c, x.sharedValues())
	} else {
		x.out = kvjson.AppendChange(x.out, c, x.sharedValues())
	}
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
