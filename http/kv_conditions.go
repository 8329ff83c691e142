package http

import (
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The standard HTTP headers for conditional requests. They are compared with the ETag that a read
// of a single key returns.
const (
	ifMatch     = "If-Match"
	ifNoneMatch = "If-None-Match"
)

// preconditioned reports whether a header makes the write conditional.
func (x *Exchange) preconditioned() bool {
	return len(x.Request.Header[ifMatch])+len(x.Request.Header[ifNoneMatch]) > 0
}

// precondition converts an If-Match or If-None-Match header of a write to a check-and-set index.
// Index 0 requires that the key does not exist.
func (x *Exchange) precondition() (index uint64, given bool, err error) {
	match, none := x.Request.Header[ifMatch], x.Request.Header[ifNoneMatch]
	switch {
	case len(match)+len(none) == 0:
		return 0, false, nil
	case len(match)+len(none) > 1:
		return 0, true, BadRequest("Conflicting conditions: only one of If-Match and If-None-Match may be given, once")
	case len(none) > 0:
		if none[0] != "*" {
			err = BadRequest("Invalid If-None-Match: " + strconv.Quote(none[0]) + " on a write must be *")
		}
		return 0, true, err
	}
	if index = indexOfTag(match[0]); index == 0 {
		return 0, true, BadRequest("Invalid If-Match: " + strconv.Quote(match[0]) + ` must be one entity tag, such as "42" with its quotes`)
	}
	return index, true, nil
}

// appendEntityTag appends the ETag of the buffered response to a read of one key, such as "42-9f3a01c7". The index is for
// If-Match. The checksum of the body tells apart responses with the same index: a renewal changes only the expiry
// time, and an earlier cluster at this address may have had another value.
func (x *Exchange) appendEntityTag(b []byte) []byte {
	var sum uint32
	for part := range x.shared.Parts(x.out) {
		sum = bytesutil.CRC32C(sum, part)
	}
	b = strconv.AppendUint(append(b, '"'), x.read.index, 10)
	b = strconv.AppendUint(append(b, '-'), uint64(sum), 16)
	return append(b, '"')
}

// indexOfTag returns the index in an ETag, or in a tag with only an index. It returns 0 for any other text.
func indexOfTag(tag string) uint64 {
	tag, quoted := strings.CutPrefix(tag, `"`)
	tag, closed := strings.CutSuffix(tag, `"`)
	digits, _, _ := strings.Cut(tag, "-")
	if index, err := strconv.ParseUint(digits, 10, 64); quoted && closed && err == nil {
		return index
	}
	return 0
}

// clientHasTag reports whether the If-None-Match header lists tag, which means that the client
// already has this response.
func (x *Exchange) clientHasTag(tag string) bool {
	return listsTag(x.Request.Header[ifNoneMatch], func(known string) bool { return known == tag })
}

// satisfiesIfMatch reports whether a read of one key has no If-Match header, or found a key whose index the header lists.
func (x *Exchange) satisfiesIfMatch() bool {
	lists := x.Request.Header[ifMatch]
	return lists == nil || (x.read.found && listsTag(lists, func(known string) bool { return indexOfTag(known) == x.read.index }))
}

// listsTag reports whether the values of a conditional header include * or a tag that matches.
func listsTag(lists []string, matches func(tag string) bool) bool {
	for _, list := range lists {
		for known := range strings.SplitSeq(list, ",") {
			if known = strings.TrimPrefix(strings.TrimSpace(known), "W/"); matches(known) || known == "*" {
				return true
			}
		}
	}
	return false
}
