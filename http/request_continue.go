package http

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// ContinueFrom is for a request that reads the keys under prefix in several steps, the first of which returned info. Its
// later reads fail if the node has replaced its history, or if the token has lost the right to any of those keys.
// The result would otherwise mix two histories or omit keys, and still look complete.
func (x *Exchange) ContinueFrom(info *command.ReadInfo, prefix string) {
	x.ownStore.basis = &readBasis{prefix: x.Root() + prefix, history: info.History, who: x.Identity()}
}

// readBasis records the node's history and the token's rights at the first read of a request.
type readBasis struct {
	prefix  string
	history uint64
	who     *acl.Identity // nil without ACLs
}

// check returns an error if the history was replaced or the token lost rights before a later read. b may be nil.
func (b *readBasis) check(x *Exchange, later *command.ReadInfo) error {
	if b == nil {
		return nil
	}
	if later.History != b.history {
		return command.ErrCompacted.With("this node has replaced its history during the request")
	}
	if now := x.Identity(); now != b.who && now.HidesMoreThan(b.who.Authorizer, b.prefix) {
		return command.ErrForbidden.With("the token has lost the right to some of the keys during the request")
	}
	return nil
}
