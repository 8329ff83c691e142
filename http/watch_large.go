package http

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/largeitem"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// maxUnsent limits the part of a shared item that the kernel holds for a slow client. Socket buffers
// count toward the memory limit of a container.
const maxUnsent = 16 << 10

// isWatcher reports whether the request waits for a change, which many others may then receive too.
func (x *Exchange) isWatcher() bool { return x.Query.Has(ParamIndex) || x.Query.Has(ParamWait) }

// addShared appends a large record or change to the response without copying it.
func (x *Exchange) addShared(c compact.Change, encode func([]byte, *compact.Change) []byte) {
	item := largeitem.Of(c, encode)
	x.shared = append(x.shared, item)
	x.more = append(x.more, x.out, item.Bytes)
	x.gathered += int64(len(x.out) + len(item.Bytes))
	x.out = x.out[len(x.out):]
	x.limitUnsent()
}

func (x *Exchange) limitUnsent() {
	if conn, ok := x.Context().Value(connectionKey{}).(*countedConn); ok {
		_ = tcpopt.LimitUnsent(conn, maxUnsent) // the response does not depend on it
	}
}

// addKeyRead appends a record to the response of GET /v1/kv, or only its value if raw is set.
func (x *Exchange) addKeyRead(r *command.Record, raw bool) {
	switch shared := len(r.Value) >= largeitem.MinSize && x.isWatcher(); {
	case shared && raw:
		x.addShared(compact.Change{Record: *r}, func(b []byte, c *compact.Change) []byte { return append(b, c.Record.Value...) })
	case shared:
		x.addShared(compact.Change{Record: *r}, func(b []byte, c *compact.Change) []byte { return x.appendRecord(b, &c.Record) })
	case raw:
		x.out = append(x.out, r.Value...)
	default:
		x.addRecord(r)
	}
}
