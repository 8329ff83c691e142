package bench

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Target is a product that can be benchmarked.
type Target string

// The supported targets.
const (
	Holdfast Target = "holdfast"
	Consul   Target = "consul"
	Etcd     Target = "etcd"
	Rqlite   Target = "rqlite"
)

// Targets returns the names of all targets.
func Targets() []string {
	return []string{string(Holdfast), string(Consul), string(Etcd), string(Rqlite)}
}

// DefaultAddress returns the address of a local server of the target on its standard port.
func (t Target) DefaultAddress() string { return "127.0.0.1:" + products[t].port }

// Acknowledges reports whether a response confirms the write of one key. The status alone is not
// enough: with status 200, rqlite may return an error in the body and Consul may return false.
func (t Target) Acknowledges(status int, body []byte) bool {
	return products[t].dialect("").classify(&request{op: Put}, status, body).failure == ""
}

// WatchBy is a method of watching a key for changes.
type WatchBy string

// The supported watch methods.
const (
	WatchStream WatchBy = "stream" // one streaming response that carries every change
	WatchQuery  WatchBy = "query"  // a blocking query, repeated after each change
	// The next two methods need a Library. Each of their watchers receives the changes of all keys.
	WatchClient  WatchBy = "client"  // all watchers share the client that sends the load
	WatchClients WatchBy = "clients" // each watcher has its own client
	// WatchPrefixes is like WatchClient, but each watcher has a prefix of its own, which holds one key.
	WatchPrefixes WatchBy = "prefixes"
)

func (w WatchBy) needsLibrary() bool {
	return w == WatchClient || w == WatchClients || w == WatchPrefixes
}

// product describes the API of a target.
type product struct {
	port string // default port
	// hello is the URL path that is requested to check that a server runs this product. The
	// response must contain the text helloHas.
	hello, helloHas string
	metrics         string // path that serves process_cpu_seconds_total, or empty
	largestTxn      int
	watches         []WatchBy // the first one is the default
	tokenField      string    // name of the header that carries the token
	dialect         func(fields string) dialect
}

var products = map[Target]product{
	Holdfast: {
		port: "8500", hello: "/v1/replica/status", helloHas: `"Applied"`, metrics: "/metrics", largestTxn: 128,
		watches:    []WatchBy{WatchStream, WatchQuery},
		tokenField: "X-Consul-Token",
		dialect: func(fields string) dialect {
			return &consulDialect{fields: fields + "Accept: application/json\r\n", holdfast: true}
		},
	},
	Consul: {
		port: "8500", hello: "/v1/status/leader", helloHas: `"`, metrics: "/v1/agent/metrics?format=prometheus", largestTxn: 64,
		watches:    []WatchBy{WatchQuery},
		tokenField: "X-Consul-Token",
		dialect:    func(fields string) dialect { return &consulDialect{fields: fields} },
	},
	Etcd: {
		port: "2379", hello: "/version", helloHas: "etcdserver", metrics: "/metrics", largestTxn: 128,
		watches:    []WatchBy{WatchStream},
		tokenField: "Authorization",
		dialect:    func(fields string) dialect { return &etcdDialect{fields: fields} },
	},
	Rqlite: {
		port: "4001", hello: "/readyz", helloHas: "node ok", largestTxn: 128,
		tokenField: "Authorization",
		dialect: func(fields string) dialect {
			return &rqliteDialect{fields: fields + "Content-Type: application/json\r\n"}
		},
	},
}

// fields returns the header lines that all requests to a server share. name is the name of the
// token header.
func fields(host, name, token string) string {
	f := "Host: " + host + "\r\n"
	if token != "" {
		f += name + ": " + token + "\r\n"
	}
	return f
}

// dialect encodes requests for one product and interprets its responses. Each connection has its
// own dialect value.
type dialect interface {
	// bytes encodes a request. The result is valid until the next request is encoded.
	bytes(r *request) []byte
	// classify returns the outcome of a request, given its response.
	classify(r *request, status int, body []byte) outcome
	// setup returns the request that must precede all writes, such as creating a table, or nil.
	setup() []byte
	// sample returns a request that reads the first keys under a prefix with their values, or nil if
	// the benchmark has a table of its own.
	sample(prefix string) []byte
	// watch returns a request that watches key. For blocking queries, index is the index of the
	// previous response.
	watch(by WatchBy, key []byte, index uint64) []byte
	// written returns the new values in a watch notification. piece is one line of a stream, or the
	// whole response to a blocking query.
	written(by WatchBy, piece []byte) [][]byte
}

// outcome is the result of one request.
type outcome struct {
	failure string // label of the error, or empty on success
	unknown bool   // the request is a failed write that may have been applied
}

const noSuchKey = "no such key"

// message holds the reusable buffers in which a request is built.
type message struct{ head, body []byte }

// request returns a complete HTTP request. Unless the method is GET, its body is m.body.
func (m *message) request(method, path, fields string) []byte {
	b := append(m.head[:0], method...)
	b = append(b, ' ')
	b = append(b, path...)
	b = append(b, " HTTP/1.1\r\n"...)
	b = append(b, fields...)
	if method != "GET" {
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, int64(len(m.body)), 10)
		b = append(b, "\r\n"...)
	}
	b = append(b, "\r\n"...)
	if method != "GET" {
		b = append(b, m.body...)
	}
	m.head = b
	return b
}

func appendBase64(b, value []byte) []byte { return base64.StdEncoding.AppendEncode(b, value) }

// valuesIn returns the decoded base64 values of all JSON fields with the given name in piece.
func valuesIn(piece []byte, name string) (found [][]byte) {
	mark := []byte(`"` + name + `":`)
	for {
		i := bytes.Index(piece, mark)
		if i < 0 {
			return found
		}
		piece = bytes.TrimLeft(piece[i+len(mark):], " ")
		text, isText := bytes.CutPrefix(piece, []byte(`"`))
		end := bytes.IndexByte(text, '"')
		if !isText || end < 0 {
			continue
		}
		if value, err := base64.StdEncoding.AppendDecode(nil, text[:end]); err == nil {
			found = append(found, value)
		}
	}
}

// describeFailure returns a short label for an error response, made of its status and message.
func describeFailure(status int, body []byte) string {
	text := string(body)
	var wire struct {
		Error, Message string
		Results        []struct{ Error string } // rqlite reports one error per statement
	}
	if json.Unmarshal(body, &wire) == nil {
		text = cmp.Or(wire.Error, wire.Message, text)
		for _, r := range wire.Results {
			text = cmp.Or(r.Error, text)
		}
	}
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > 60 {
		text = text[:60] + "..."
	}
	return strings.TrimSpace(fmt.Sprint(status, " ", text))
}

// containsAny reports whether text contains any of the given substrings.
func containsAny(text string, what ...string) bool {
	return slices.ContainsFunc(what, func(w string) bool { return strings.Contains(text, w) })
}

// consulDialect speaks the API of Consul and Holdfast.
type consulDialect struct {
	message
	fields   string
	holdfast bool
	path     []byte
}

var consulModes = [ops]string{Get: "", Stale: "?stale", Consistent: "?consistent"}

func (d *consulDialect) bytes(r *request) []byte {
	switch r.op {
	case Put:
		d.body = append(d.body[:0], r.values[0]...)
		return d.request("PUT", d.kv(r.keys[0], ""), d.fields)
	case Txn:
		b := append(d.body[:0], '[')
		for i, key := range r.keys {
			if i > 0 {
				b = append(b, ',')
			}
			b = append(append(b, `{"KV":{"Verb":"set","Key":"`...), key...)
			b = appendBase64(append(b, `","Value":"`...), r.values[i])
			b = append(b, `"}}`...)
		}
		d.body = append(b, ']')
		return d.request("PUT", "/v1/txn", d.fields)
	default:
		return d.request("GET", d.kv(r.keys[0], consulModes[r.op]), d.fields)
	}
}

func (d *consulDialect) kv(key []byte, query string) string {
	d.path = append(append(append(d.path[:0], "/v1/kv/"...), key...), query...)
	return string(d.path)
}

func (d *consulDialect) classify(r *request, status int, body []byte) outcome {
	switch {
	case status == 200 && (r.op != Put || bytes.HasPrefix(body, []byte("true"))):
		return outcome{}
	case status == 404 && !r.op.writes():
		return outcome{failure: noSuchKey}
	}
	v := outcome{failure: describeFailure(status, body)}
	switch {
	case !r.op.writes() || status < 500:
	case d.holdfast: // all other error codes guarantee that nothing was written
		v.unknown = containsAny(v.failure, "outcome_unknown", "request_cancelled", "internal", "peer_failed") || !bytes.HasPrefix(body, []byte("{"))
	default:
		v.unknown = !containsAny(v.failure, "No cluster leader")
	}
	return v
}

func (*consulDialect) setup() []byte { return nil }

func (d *consulDialect) sample(prefix string) []byte { // Consul ignores the limit
	return d.request("GET", d.kv([]byte(prefix), fmt.Sprint("?recurse&limit=", sampleKeys)), d.fields)
}

func (d *consulDialect) watch(by WatchBy, key []byte, index uint64) []byte {
	if by == WatchStream {
		return d.request("GET", "/v1/changes/"+string(key)+"?stream", d.fields)
	}
	return d.request("GET", d.kv(key, fmt.Sprintf("?index=%d&wait=60s", index)), d.fields)
}

func (d *consulDialect) written(by WatchBy, piece []byte) [][]byte {
	if by == WatchStream && !bytes.HasPrefix(piece, []byte("data:")) {
		return nil
	}
	values := valuesIn(piece, "Value")
	return values[:min(1, len(values))] // the previous value may follow
}

// etcdDialect speaks the API of etcd's JSON gateway.
type etcdDialect struct {
	message
	fields string
}

func (d *etcdDialect) bytes(r *request) []byte {
	switch r.op {
	case Put:
		d.body = d.pair(append(d.body[:0], '{'), r, 0)
		return d.request("POST", "/v3/kv/put", d.fields)
	case Txn:
		b := append(d.body[:0], `{"success":[`...)
		for i := range r.keys {
			if i > 0 {
				b = append(b, ',')
			}
			b = append(d.pair(append(b, `{"request_put":{`...), r, i), '}')
		}
		d.body = append(b, `]}`...)
		return d.request("POST", "/v3/kv/txn", d.fields)
	default:
		b := appendBase64(append(d.body[:0], `{"key":"`...), r.keys[0])
		if r.op == Stale {
			b = append(b, `","serializable":true}`...)
		} else {
			b = append(b, `"}`...)
		}
		d.body = b
		return d.request("POST", "/v3/kv/range", d.fields)
	}
}

// pair appends the i-th key and value of a request as JSON fields, followed by the closing brace.
func (d *etcdDialect) pair(b []byte, r *request, i int) []byte {
	b = appendBase64(append(b, `"key":"`...), r.keys[i])
	b = appendBase64(append(b, `","value":"`...), r.values[i])
	return append(b, `"}`...)
}

func (d *etcdDialect) classify(r *request, status int, body []byte) outcome {
	switch {
	case status != 200:
		v := outcome{failure: describeFailure(status, body)}
		v.unknown = r.op.writes() && status >= 500 && !containsAny(v.failure, "no leader")
		return v
	case !r.op.writes() && !bytes.Contains(body, []byte(`"kvs"`)):
		return outcome{failure: noSuchKey}
	case r.op == Txn && !bytes.Contains(body, []byte(`"succeeded":true`)):
		return outcome{failure: "transaction rejected"}
	}
	return outcome{}
}

func (*etcdDialect) setup() []byte { return nil }

func (d *etcdDialect) sample(prefix string) []byte {
	b := appendBase64(append(d.body[:0], `{"key":"`...), []byte(cmp.Or(prefix, "0"))) // etcd rejects an empty key
	b = appendBase64(append(b, `","range_end":"`...), []byte(prefix+":"))             // the character after 9
	d.body = fmt.Appendf(b, `","limit":%d}`, sampleKeys)
	return d.request("POST", "/v3/kv/range", d.fields)
}

func (d *etcdDialect) watch(_ WatchBy, key []byte, _ uint64) []byte {
	d.body = append(appendBase64(append(d.body[:0], `{"create_request":{"key":"`...), key), `"}}`...)
	return d.request("POST", "/v3/watch", d.fields)
}

func (d *etcdDialect) written(_ WatchBy, piece []byte) [][]byte { return valuesIn(piece, "value") }

// rqliteDialect speaks the API of rqlite, and stores each key as a row of a table.
type rqliteDialect struct {
	message
	fields string
}

var rqliteLevels = [ops]string{Get: "weak", Stale: "none", Consistent: "linearizable"}

func (d *rqliteDialect) bytes(r *request) []byte {
	b := append(d.body[:0], '[')
	if !r.op.writes() {
		b = append(append(b, `["SELECT value FROM bench WHERE key = ?","`...), r.keys[0]...)
		d.body = append(b, `"]]`...)
		return d.request("POST", "/db/query?level="+rqliteLevels[r.op], d.fields)
	}
	for i, key := range r.keys {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, `["INSERT OR REPLACE INTO bench(key, value) VALUES(?, ?)","`...), key...)
		b = append(append(b, `","`...), r.values[i]...)
		b = append(b, `"]`...)
	}
	d.body = append(b, ']')
	if r.op == Txn {
		return d.request("POST", "/db/execute?transaction", d.fields)
	}
	return d.request("POST", "/db/execute", d.fields)
}

func (d *rqliteDialect) classify(r *request, status int, body []byte) outcome {
	switch {
	case status != 200 || bytes.Contains(body, []byte(`"error":`)):
		v := outcome{failure: describeFailure(status, body)}
		v.unknown = r.op.writes() && status >= 500 && !containsAny(v.failure, "leader not found")
		return v
	case !r.op.writes() && !bytes.Contains(body, []byte(`"values"`)):
		return outcome{failure: noSuchKey}
	}
	return outcome{}
}

func (d *rqliteDialect) setup() []byte {
	d.body = append(d.body[:0], `["CREATE TABLE IF NOT EXISTS bench (key TEXT NOT NULL PRIMARY KEY, value TEXT)"]`...)
	return d.request("POST", "/db/execute", d.fields)
}

func (*rqliteDialect) sample(string) []byte { return nil }

func (*rqliteDialect) watch(WatchBy, []byte, uint64) []byte { return nil }

func (*rqliteDialect) written(WatchBy, []byte) [][]byte { return nil }
