package main

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// localCopy caches the keys under a prefix in memory. Each change replaces the whole map, so
// readers need no lock. This suits settings, but not many keys that change often. The changes of
// one transaction become visible one at a time.
type localCopy struct {
	values atomic.Pointer[map[string]string] // nil until the initial listing is complete
}

// follow keeps the cache up to date until ctx is done. Watch fails over to other nodes by itself.
// The cache has to be rebuilt only if the watch's position was compacted, and readers use the old
// contents in the meantime.
func (l *localCopy) follow(ctx context.Context, c *client.Client, prefix string) error {
	for {
		values, complete := map[string]string{}, false
		err := c.Watch(ctx, prefix, client.Start{Init: true}, func(e client.Event) error {
			switch name := strings.TrimPrefix(e.Record.Key, prefix); e.Op {
			case client.OpSync:
				complete = true
			case client.OpDelete:
				delete(values, name)
			default:
				values[name] = string(e.Record.Value)
			}
			if complete {
				l.values.Store(new(maps.Clone(values)))
			}
			return nil
		})
		if !errors.Is(err, command.ErrCompacted) {
			return err
		}
	}
}
