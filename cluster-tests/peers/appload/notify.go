package appload

import (
	"bytes"
	"context"
	"sync/atomic"
)

// notifier makes one change at a time, and waits until all watchers have it.
type notifier struct {
	awaited atomic.Pointer[[]byte] // value of the latest change
	arrived chan struct{}          // has room for one signal from each watcher
}

func newNotifier(watchers int) *notifier { return &notifier{arrived: make(chan struct{}, watchers)} }

// watch runs one watcher, which signals once for each awaited value.
func (n *notifier) watch(ctx context.Context, dial Dial, cfg Config) error {
	s, err := dial(cfg.WatchAddress)
	if err != nil {
		return err
	}
	defer s.Close()
	var seen *[]byte
	signal := func(value []byte) {
		if awaited := n.awaited.Load(); awaited != seen && bytes.Equal(value, *awaited) {
			seen = awaited
			n.arrived <- struct{}{}
		}
	}
	if !cfg.WatchKey {
		return s.(Watcher).Watch(ctx, prefix(0), signal)
	}
	if w, ok := s.(KeyWatcher); ok {
		return w.WatchKey(ctx, key(0), signal)
	}
	return s.(Watcher).Watch(ctx, key(0), signal) // no other key has this prefix
}

func (n *notifier) notify(ctx context.Context, s Store) error {
	value := newValue()
	n.awaited.Store(&value)
	if err := s.Put(ctx, key(0), value); err != nil {
		return err
	}
	for range cap(n.arrived) {
		select {
		case <-n.arrived:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
