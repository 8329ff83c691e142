package undo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// NoMatchError is returned by Run if the request's range and author match no change. Nothing was
// written.
type NoMatchError struct {
	req    Request
	others authorSet
}

// Error describes the selection, and lists the authors of the changes in its range.
func (e *NoMatchError) Error() string {
	where := fmt.Sprintf("under %q in revisions %d to %d", e.req.Prefix, e.req.To+1, e.req.Last)
	switch {
	case e.req.To >= e.req.Last:
		return fmt.Sprintf("the selected range is empty: it would start after revision %d and end at revision %d", e.req.To, e.req.Last)
	case len(e.others.names) == 0 && !e.others.unrecorded:
		return "there are no changes " + where
	}
	return fmt.Sprintf("there are no changes by %q %s; %s", e.req.Author, where, &e.others)
}

// maxListedAuthors limits the length of a NoMatchError's message.
const maxListedAuthors = 20

// authorSet collects authors for an error message.
type authorSet struct {
	names []string
	// more is set if names was truncated, and unrecorded if some change has no author.
	more, unrecorded bool
}

// add records an author by its most readable name. An author without a token is listed by both
// address and reason, because many clients may share an address.
func (s *authorSet) add(a *command.Author) {
	names := a.Names()
	if len(names) == 0 {
		s.unrecorded = true
	} else if a.Accessor != (command.UUID{}) {
		names = names[:1]
	}
	for _, name := range names {
		switch name = strconv.Quote(name); {
		case slices.Contains(s.names, name):
		case len(s.names) == maxListedAuthors:
			s.more = true
		default:
			s.names = append(s.names, name)
		}
	}
}

func (s *authorSet) String() string {
	const why = "which is recorded only for writes that have a token or a reason"
	if len(s.names) == 0 {
		return "the changes have no author, " + why
	}
	text := "the authors are " + strings.Join(slices.Sorted(slices.Values(s.names)), ", ")
	if s.more {
		text += " and more"
	}
	if s.unrecorded {
		text += ", and some changes have no author, " + why
	}
	return text
}
