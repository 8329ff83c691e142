package acl

import "github.com/holdfast-db/holdfast/command"

// SessionDetails is implemented by the views of members, but not by those of edges. Package store describes the methods.
type SessionDetails interface {
	SessionCreator(id string) *command.Author
	ClaimsOf(session string, fn func(key string) bool) error
}

// CreatorOf returns the author of a session, or nil if v does not know its token.
func CreatorOf(v command.View, id string) *command.Author {
	if details, ok := v.(SessionDetails); ok {
		if a := details.SessionCreator(id); a != nil && a.Accessor.Owner() != 0 {
			return a
		}
	}
	return nil
}
