package fleet

import (
	"context"
	"sync"
)

// nameLocks holds a lock for each node name. The leader takes it while it admits a member or an
// edge, so that the two cannot get the same name at the same time.
type nameLocks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // guarded by mu; each channel is closed when its lock is released
}

// LockName acquires the lock of a name, and returns the function that releases it.
func (er *Registry) LockName(ctx context.Context, name string) (unlock func(), err error) {
	l := &er.names
	for {
		l.mu.Lock()
		released, taken := l.held[name]
		if !taken {
			if l.held == nil {
				l.held = map[string]chan struct{}{}
			}
			l.held[name] = make(chan struct{})
		}
		l.mu.Unlock()
		if !taken {
			return func() { l.unlock(name) }, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (l *nameLocks) unlock(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.held[name])
	delete(l.held, name)
}
