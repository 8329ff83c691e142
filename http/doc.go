// Package http serves the HTTP JSON API, which is Consul's key-value API plus Holdfast's extensions.
// It decodes a request, authorizes it, calls a [Node], and encodes the result. It makes no decisions
// about data.
//
// A request passes through four places. The route table (server_routes.go) lists every path with its
// methods, its options and its ACL rule. A handler cannot see a parameter that its route
// does not list, and a test compares the table with the OpenAPI description. An exchange (request.go)
// holds one request with its parsed parameters and pooled buffers. A handler does the work, and either
// sends a response or returns an error. One table (response_errors.go) maps errors to statuses and
// texts.
//
// Files are named by subject. These are shared by all routes:
//
//   - server: listeners, connections, limits and routes
//   - request, response: parsing and encoding
//   - auth: resolving tokens, and redaction; package guard enforces their permissions
//   - audit: the audit log
//   - read, write: consistency options, waiting and idempotency keys
//
// The handlers are in kv, watch, session, status, operator, snapshot and ui.
//
// Reading or writing one key is the hot path. Package fastconn serves it, its JSON is written by hand
// into a pooled buffer, its parameters are parsed without a map, and nothing is logged. All other
// requests go through net/http and gin, and may use encoding/json.
//
// Until the node has started, [StandIn] responds to requests with the reason.
//
// README.md describes the design and its bounds, and how to add a route.
package http
