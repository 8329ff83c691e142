// Package accounting names the limited resources of a cluster, and the owner to which each use is charged.
package accounting

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// OwnerOf returns the owner of an encoded Author, which may be empty.
func OwnerOf(author []byte) command.Owner {
	if size := len(command.UUID{}); len(author) <= size || int(author[0]) != size {
		return 0
	}
	return command.UUID(author[1:]).Owner()
}

// StoredToken holds the fields of a token's setting that decide whom it is charged to.
type StoredToken struct {
	Accessor                      command.UUID
	Description, AuthMethod, Root string
}

// TokenOf returns the token that a setting stores, or nil if it stores none.
func TokenOf(name string, value []byte) (t *StoredToken) {
	if !strings.HasPrefix(name, command.SettingsOfSecrets) || json.Unmarshal(value, &t) != nil {
		return nil
	}
	return t
}

// Resource is something that the whole cluster shares, and that the leader accounts for.
type Resource uint8

// The shared resources of the cluster, which are all measured in bytes.
const (
	ResourceResults  Resource = iota // the results of writes with idempotency keys
	ResourceSessions                 // sessions, and their places in the queues of locks
	ResourceLogins                   // tokens from logins
	ResourceWrites                   // writes that wait to be committed
	ResourceHistory                  // changes that are younger than Retention.Age
	NumResources
)

// String returns the name of the resource in the API and the metrics.
func (r Resource) String() string {
	return [NumResources]string{"idempotency", "sessions", "logins", "write-queue", "history"}[r]
}

// Charge is a change in the use of a resource. Its Author and Key are valid only during the call that receives it.
type Charge struct {
	Resource Resource
	Author   []byte // encoded
	Bytes    int64  // negative if the resource was freed
	// Token replaces Author for ResourceLogins. Other tokens are passed too, because their roots define the teams.
	Token *StoredToken
	// Root is a session's root prefix. It identifies the team even after the session's token is gone.
	Root string
	// The remaining fields are set for ResourceHistory. Key is empty unless a user's key has changed, and
	// Written is then the size of that key and its value, or 0 for a delete.
	Revision uint64
	Stamp    command.Stamp
	Key      string
	Written  int64
}

// ScarceAt is the fraction of a shared resource above which its largest users are held back.
const ScarceAt = 0.8

// ShareExceeded returns the error for an owner that has no room left in r. It uses codes that all releases know.
func ShareExceeded(r Resource, used, capacity int64) *command.Error {
	code := command.ErrBusy
	switch r {
	case ResourceResults:
		code = command.ErrOnceFull
	case ResourceSessions, ResourceLogins:
		code = command.ErrQuotaExceeded
	}
	return code.With("%s of the resource %q (%d of %d bytes), and nothing was written", command.OverShare, r, used, capacity).Because(command.ReasonOverShare)
}

// IsWriteDelayed reports whether the leader has only held back a write, so that it should be proposed again.
func IsWriteDelayed(err error) bool {
	e, ok := errors.AsType[*command.Error](err)
	return ok && e.Code == command.ErrBusy.Code && e.Reason == command.ReasonOverShare
}
