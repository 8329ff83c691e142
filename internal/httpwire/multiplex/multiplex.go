// Package multiplex carries many HTTP requests over one connection at the same time, so that a
// system call, and a packet, serve many of them.
//
// A client asks for it with an upgrade of HTTP/1.1, which only a node of Holdfast grants: what
// stands in between, and nodes that do not know it, answer otherwise, and the client goes on as
// usual. From then on both sides send frames:
//
//	size (4) | id (4) | kind (1) | payload
//
// where size counts what follows it, and id is the client's number for a request. Numbers are
// big endian; within a payload, numbers are uvarints and texts a uvarint length and their bytes.
//
//	request    method | target | Fields, as a text | body
//	answer     status | Fields, as a text | body
//	cancel     nobody waits for the answer any more
//	piece      a part of a long body; the answer follows with the last one
//	elsewhere  the request had no effect: ask by HTTP alone
//	broken     the answer broke off
//	leave      send no new requests here
//
// The fields of the upgrade's own header are those of each request, too.
package multiplex

import (
	"encoding/binary"
	"strings"
)

const (
	// Path is what is asked for, and Protocol what the connection is to be upgraded to.
	Path     = "/v1/multiplex"
	Protocol = "holdfast-frames/2"

	// MaxBody is the largest body of a request, and of the answer to a read.
	MaxBody = 64 << 10
)

const (
	kindRequest byte = 1 + iota
	kindAnswer
	kindCancel
	kindElsewhere
	kindBroken
	kindLeave
	kindPiece
)

const (
	frameHead  = 4 + 4 + 1
	readBuffer = 32 << 10
	// maxFrame bounds what a frame may claim to hold.
	maxFrame = MaxBody + 2*maxHead
	// maxHead bounds the target and the fields of a request.
	maxHead = 8 << 10
)

func appendText[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Suits reports whether a request for a target may share a connection: it is about a key, a
// transaction or a session, and asks neither to wait nor for a listing. The others take a connection
// each, which is how a server bounds their number.
func Suits(target string) bool {
	path, query, _ := strings.Cut(target, "?")
	if !strings.HasPrefix(path, "/v1/kv/") && path != "/v1/txn" && !strings.HasPrefix(path, "/v1/session/") {
		return false
	}
	for query != "" {
		var parameter string
		parameter, query, _ = strings.Cut(query, "&")
		switch name, _, _ := strings.Cut(parameter, "="); name {
		case "stale", "consistent", "max_stale", "min_index", "rev", "raw", "cas", "flags", "acquire", "release", "strict":
		default:
			return false
		}
	}
	return true
}
