package fastconn

import (
	"bytes"
	nethttp "net/http"
)

const (
	// maxHead and maxBody limit the head and the body of a supported request, in bytes. net/http
	// keeps a connection open by discarding an unread body, but only up to a certain size. maxBody
	// is below that size, so this package can do the same for every supported request.
	maxHead = 4 << 10
	maxBody = 64 << 10
)

// parseResult is the outcome of parsing a request head.
type parseResult uint8

const (
	supported parseResult = iota
	// unsupported means that net/http must serve or reject the request.
	unsupported
	// incomplete means that the head is supported so far, but more bytes are needed.
	incomplete
)

// fieldUse says how the parser treats a header field.
type fieldUse uint8

const (
	fieldUnsupported fieldUse = iota // makes the whole request unsupported
	fieldHost
	fieldLength
	fieldConnection
	fieldKept    // passed to the handler
	fieldIgnored // accepted but not used
)

// field describes a header field. For a kept field, name is the spelling that handlers use.
type field struct {
	use  fieldUse
	name string
}

// knownFields lists, in lower case, the supported header fields other than those in Config.Fields.
// A request with any other field goes to net/http, so that a field which gains a meaning later is
// not silently ignored.
var knownFields = func() map[string]fieldUse {
	uses := map[string]fieldUse{"host": fieldHost, "content-length": fieldLength, "connection": fieldConnection}
	for _, name := range []string{
		"accept-charset", "accept-encoding", "authorization", "cache-control", "content-type", "cookie", "forwarded", "pragma",
		"traceparent", "tracestate", "user-agent", "via", "x-consul-token", "x-forwarded-host", "x-forwarded-proto", "x-real-ip", "x-request-id",
	} {
		uses[name] = fieldIgnored
	}
	return uses
}()

// maxFieldName is an upper bound on the length of a supported field name.
const maxFieldName = 24

// head holds the request line and headers of a supported request. Its byte slices point into the
// parsed buffer.
type head struct {
	method string
	target []byte // path and query
	host   []byte
	length int64 // of the body
	kept   []keptField

	hosts, lengths, connections int // occurrences of each field
}

// keptField is a header field that handlers read.
type keptField struct {
	name  string // as spelled in Config.Fields
	value []byte
}

// parse parses a request head at the start of b and returns its size. An unusual, ambiguous or
// invalid line makes the request unsupported as soon as that line is complete. So whenever parse
// asks for more input, net/http would also wait for more.
func (h *head) parse(s *Server, b []byte) (size int, v parseResult) {
	*h = head{kept: h.kept[:0]}
	line, rest, v := cutLine(b)
	if v == supported && !h.parseRequest(s, line) {
		v = unsupported
	}
	for v == supported {
		if line, rest, v = cutLine(rest); v == supported {
			if len(line) == 0 {
				break
			}
			if !h.parseField(s, line) {
				v = unsupported
			}
		}
	}
	if v == supported && (h.hosts != 1 || (h.length > 0 && h.method != nethttp.MethodPut)) {
		v = unsupported
	}
	return len(b) - len(rest), v
}

// cutLine splits b after its first line, and returns that line without the CRLF.
func cutLine(b []byte) (line, rest []byte, v parseResult) {
	i := bytes.IndexByte(b, '\n')
	switch {
	case i < 0:
		return nil, nil, incomplete
	case i == 0 || b[i-1] != '\r':
		return nil, nil, unsupported
	}
	return b[:i-1], b[i+1:], supported
}

// parseRequest parses the request line, and reports whether it is supported.
func (h *head) parseRequest(s *Server, line []byte) bool {
	method, rest, _ := bytes.Cut(line, []byte(" "))
	switch string(method) {
	case nethttp.MethodGet:
		h.method = nethttp.MethodGet
	case nethttp.MethodPut:
		h.method = nethttp.MethodPut
	case nethttp.MethodDelete:
		h.method = nethttp.MethodDelete
	default:
		return false
	}
	target, ok := bytes.CutSuffix(rest, []byte(" HTTP/1.1"))
	if !ok || len(target) < len(s.cfg.Prefix) || string(target[:len(s.cfg.Prefix)]) != s.cfg.Prefix {
		return false
	}
	for _, c := range target {
		// Leave escapes for net/http to decode or reject.
		unprintable := c <= ' ' || c > '~'
		if unprintable || c == '%' || c == '#' || c == '+' {
			return false
		}
	}
	h.target = target
	for _, query, _ := bytes.Cut(target, []byte("?")); len(query) > 0; {
		var pair []byte
		pair, query, _ = bytes.Cut(query, []byte("&"))
		name, _, _ := bytes.Cut(pair, []byte("="))
		if s.unsupported[string(name)] {
			return false
		}
	}
	return true
}

// parseField parses one header line, and reports whether it is supported.
func (h *head) parseField(s *Server, line []byte) bool {
	name, value, ok := bytes.Cut(line, []byte(":"))
	if !ok || len(name) > maxFieldName {
		return false
	}
	var lower [maxFieldName]byte
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		lower[i] = c
	}
	value = bytes.Trim(value, " \t")
	for _, c := range value {
		if (c < ' ' && c != '\t') || c > '~' {
			return false
		}
	}
	switch f := s.fields[string(lower[:len(name)])]; f.use {
	case fieldHost:
		h.hosts++
		h.host = value
		return plainHost(value)
	case fieldLength:
		h.lengths++
		h.length, ok = plainLength(value)
		return ok && h.lengths == 1
	case fieldConnection:
		h.connections++
		return h.connections == 1 && bytes.EqualFold(value, []byte("keep-alive"))
	case fieldKept:
		h.kept = append(h.kept, keptField{f.name, value})
		return true
	case fieldIgnored:
		return true
	default:
		return false
	}
}

// plainHost reports whether a host is a name or an address, with or without a port.
func plainHost(host []byte) bool {
	for _, c := range host {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c == '.', c == '-', c == '_', c == ':', c == '[', c == ']':
		default:
			return false
		}
	}
	return len(host) > 0
}

// plainLength parses a Content-Length value, and reports whether it is a decimal number without
// leading zeros that is at most maxBody.
func plainLength(digits []byte) (n int64, ok bool) {
	if len(digits) == 0 || (digits[0] == '0' && len(digits) > 1) {
		return 0, false
	}
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		if n = 10*n + int64(c-'0'); n > maxBody {
			return 0, false
		}
	}
	return n, true
}
