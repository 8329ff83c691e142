// Package multiplex carries many concurrent HTTP requests over one connection, so that they share
// system calls and packets.
//
// A client requests the protocol with an HTTP/1.1 upgrade, which only a Holdfast node accepts. If a
// proxy or an older node responds differently, the client continues with plain HTTP. After the
// upgrade, both sides send frames:
//
//	size (4 bytes) | id (4) | kind (1) | payload
//
// size counts the bytes that follow it, and id is the number that the client gave the request. Both
// are big endian. In a payload, numbers are uvarints, and strings are a uvarint length followed by
// the bytes. The kinds of frames, with their payload or meaning, are:
//
//	request    method | target | Fields, as a string | body
//	answer     status | Fields, as a string | body
//	cancel     the client no longer waits for the response
//	chunk      part of a long body; the answer frame carries the last part
//	elsewhere  the request had no effect, and must be sent by plain HTTP
//	broken     the response was aborted
//	leave      the client must send no new requests on this connection
//	heartbeat  "true" if the node is stranded, or else "false"; see package heartbeat
//
// The header fields of the upgrade request apply to every request on the connection.
package multiplex

import (
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

const (
	// Path is the path of the upgrade request, and Protocol the value of its Upgrade header.
	Path     = "/v1/multiplex"
	Protocol = "holdfast-frames/2"

	// MaxBody is the maximum body size of a request.
	MaxBody = 64 << 10
)

// Granted returns the response with which the named node accepts an upgrade.
func Granted(node string) string {
	return "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + Protocol + "\r\n" +
		heartbeat.HeaderNode + ": " + node + "\r\n\r\n"
}

const (
	kindRequest byte = 1 + iota
	kindAnswer
	kindCancel
	kindElsewhere
	kindBroken
	kindLeave
	kindChunk
	kindHeartbeat
)

const (
	frameHead  = 4 + 4 + 1
	readBuffer = 32 << 10
	// maxFrame is the maximum size that a frame may declare.
	maxFrame = MaxBody + 2*maxHead
	// maxAnswer is the maximum body size of the response to a read, and of a chunk. It has room for a
	// value of MaxBody bytes together with its key.
	maxAnswer = MaxBody + maxHead
	// maxHead is the maximum total size of the method, the target and the fields of a request.
	maxHead = 8 << 10
)

func appendText[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// CanShare reports whether a request for target may share a connection. It must be for keys, their
// history, a transaction, a session or a lock, and must not block. Other requests need a connection
// each, which lets the server limit their number.
func CanShare(target string) bool {
	_, ok := classify(target)
	return ok
}

// classify is like CanShare, but also reports whether the response is a list, which may be too long.
func classify(target string) (lists, canShare bool) {
	path, query, _ := strings.Cut(target, "?")
	switch {
	case strings.HasPrefix(path, "/v1/kv/"), path == "/v1/txn", strings.HasPrefix(path, "/v1/session/"), strings.HasPrefix(path, "/v1/lock/"):
	case strings.HasPrefix(path, "/v1/history/"):
		lists = true
	default:
		return false, false
	}
	for query != "" {
		var parameter string
		parameter, query, _ = strings.Cut(query, "&")
		switch name, _, _ := strings.Cut(parameter, "="); name {
		case "stale", "consistent", "max_stale", "min_index", "rev", "raw", "cas", "flags", "acquire", "release", "strict":
		case "recurse", "keys", "separator", "limit", "count":
			lists = true
		case "ttl", "session", "keep", "held", "after", "from", "to":
		default:
			return false, false
		}
	}
	return lists, true
}
