package acl

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// ValidAt reports whether the token may be used at a site that has the given labels.
func (t *Token) ValidAt(site string, labels command.Labels) bool {
	return len(t.Sites) == 0 || slices.ContainsFunc(t.Sites, func(s string) bool { return siterules.SelectsSite(s, site, labels) })
}
