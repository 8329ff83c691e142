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

// localCopy has the keys under a prefix. Each change makes a new map, so readers take no lock: right for settings, not
// for many keys that change often. The changes of a transaction show one after the other.
type localCopy struct {
	values atomic.Pointer[map[string]string] // nil until all keys have come
}

// follow keeps the copy up to date until ctx ends. Watch goes on at another node by itself; only when history no longer
// reaches back to it must the copy be made anew, while the old one serves.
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
