// Package fastconn serves simple HTTP requests without net/http. For such requests, net/http costs
// more than the handler: it uses five deadlines, a goroutine, a dozen maps, contexts and buffers
// per request, and a parser for all of HTTP.
//
// Each connection has one goroutine and one buffer. The goroutine parses a small subset of HTTP/1.1
// that all implementations interpret in the same way (head.go), and sends responses that are byte
// for byte the same as those of net/http (response.go), apart from the sizes of chunks. At the first request outside of this
// subset, the connection is permanently handed off to net/http, as if it had just been accepted.
// All unusual, ambiguous or malicious input is therefore handled by the standard library.
package fastconn
