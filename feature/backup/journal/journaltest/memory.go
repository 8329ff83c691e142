// Package journaltest provides helpers for testing journals: an in-memory store with injectable
// failures, and a cluster without Raft.
package journaltest

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

// Memory is an in-memory journal.Store. The zero value is an empty store.
type Memory struct {
	mu     sync.Mutex
	files  map[string]string // guarded by mu
	before atomic.Pointer[func(ctx context.Context, call, name string) error]
}

// Before sets a function that is called before each "put", "get", "list" and "delete". If fn
// returns an error, the operation fails with that error.
func (m *Memory) Before(fn func(ctx context.Context, call, name string) error) { m.before.Store(&fn) }

func (m *Memory) may(ctx context.Context, call, name string) error {
	if fn := m.before.Load(); fn != nil && *fn != nil {
		return (*fn)(ctx, call, name)
	}
	return nil
}

// Files returns a copy of the store's files, as a map from name to contents.
func (m *Memory) Files() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.files)
}

// With returns a store that holds the given files.
func With(files map[string]string) *Memory {
	return &Memory{files: files}
}

func (*Memory) String() string { return "memory" }

// Put implements journal.Store.
func (m *Memory) Put(ctx context.Context, name string, contents *io.SectionReader) error {
	b, err := io.ReadAll(contents)
	if err = cmp.Or(err, m.may(ctx, "put", name)); err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.files == nil {
			m.files = map[string]string{}
		}
		m.files[name] = string(b)
	}
	return err
}

// Get implements journal.Store.
func (m *Memory) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	err := m.may(ctx, "get", name)
	m.mu.Lock()
	defer m.mu.Unlock()
	contents, ok := m.files[name]
	if err != nil || !ok {
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	return io.NopCloser(strings.NewReader(contents)), nil
}

// List implements journal.Store.
func (m *Memory) List(ctx context.Context) (all []journal.Object, err error) {
	for name, contents := range m.Files() {
		all = append(all, journal.Object{Name: name, Size: int64(len(contents))})
	}
	return all, m.may(ctx, "list", "")
}

// Delete implements journal.Store.
func (m *Memory) Delete(ctx context.Context, name string) error {
	err := m.may(ctx, "delete", name)
	if err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.files, name)
	}
	return err
}

// Create writes a file unless it exists already, as stores with conditional writes do.
func (m *Memory) Create(ctx context.Context, name string, contents []byte) error {
	if err := m.may(ctx, "put", name); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, exists := m.files[name]; exists {
		return fs.ErrExist
	}
	if m.files == nil {
		m.files = map[string]string{}
	}
	m.files[name] = string(contents)
	return nil
}
