package http

import (
	"strconv"
	"strings"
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
	digits, quoted := strings.CutPrefix(match[0], `"`)
	digits, closed := strings.CutSuffix(digits, `"`)
	if index, err = strconv.ParseUint(digits, 10, 64); !quoted || !closed || err != nil || index == 0 {
		return 0, true, BadRequest("Invalid If-Match: " + strconv.Quote(match[0]) + ` must be one entity tag, such as "42" with its quotes`)
	}
	return index, true, nil
}

// clientHasTag reports whether the If-None-Match header lists tag, which means that the client
// already has this response.
func (x *Exchange) clientHasTag(tag string) bool { return listsTag(x.Request.Header[ifNoneMatch], tag) }

// satisfiesIfMatch reports whether a read of one key has no If-Match header, or found a key that the header lists.
func (x *Exchange) satisfiesIfMatch(tag string, found bool) bool {
	lists := x.Request.Header[ifMatch]
	return lists == nil || (found && listsTag(lists, tag))
}

// listsTag reports whether the values of a conditional header include an entity tag.
func listsTag(lists []string, tag string) bool {
	for _, list := range lists {
		for known := range strings.SplitSeq(list, ",") {
			if known = strings.TrimPrefix(strings.TrimSpace(known), "W/"); known == tag || known == "*" {
				return true
			}
		}
	}
	return false
}
