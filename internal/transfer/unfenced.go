package transfer

import (
	"bytes"
	"context"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// AsTarget returns a store as the target of one mirror. Where the store can keep no cursor, as other systems cannot, it
// is kept in memory: each run begins with a comparison, and so does what follows a failed call or an
// interruption, after which the store may have been restored. Nothing keeps such a store's clients from writing.
func AsTarget(s Store, mirror string) Target {
	if t, ok := s.(Target); ok {
		return t
	}
	return &unfenced{Store: s, mirror: mirror}
}

type unfenced struct {
	Store
	mirror string

	mu            sync.Mutex
	cursor        []byte
	interruptions uint64 // as of the last call of Info
}

func (*unfenced) Own(context.Context, command.Mirror) error { return nil }
func (*unfenced) Release(context.Context, string) error     { return nil }

func (u *unfenced) Info(ctx context.Context) (Info, error) {
	info, err := u.Store.Info(ctx)
	u.mu.Lock()
	defer u.mu.Unlock()
	if err != nil || info.Interruptions != u.interruptions {
		u.cursor, u.interruptions = nil, info.Interruptions
	}
	info.Mirrors = []Owned{{Mirror: command.Mirror{ID: u.mirror, Scope: info.Scope}, Cursor: u.cursor}}
	return info, err
}

func (u *unfenced) stored() []byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.cursor
}

func (u *unfenced) Apply(ctx context.Context, b Batch) (Applied, error) {
	if !bytes.Equal(b.Expect, u.stored()) {
		return Applied{}, errFenced
	}
	applied, err := u.Store.Apply(ctx, b)
	if b.Cursor != nil {
		if err == nil { // else some may be written, and to repeat them would take keys back
			applied.Cursor = b.Cursor.stored(len(applied.Rejected) > 0)
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		u.cursor = applied.Cursor
	}
	return applied, err
}
