package remotecopy

import (
	"bytes"
	"context"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// AsTarget returns s as the Target of one mirror. If the store cannot hold a cursor, as with Consul
// and etcd, the cursor is kept in memory. The mirror then resyncs at the start of each run, after a
// failed call, and after an interruption, since the store may have been restored. Nothing prevents
// other clients from writing to such a store.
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
	info.Mirrors = []Owned{{ID: u.mirror, Scope: info.Scope, Cursor: u.cursor}}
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
		if err == nil { // after a failure, drop the cursor: replaying a partly written batch would revert keys
			applied.Cursor = b.Cursor.stored(len(applied.Rejected) > 0)
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		u.cursor = applied.Cursor
	}
	return applied, err
}
