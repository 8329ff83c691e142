package coretest

import (
	"maps"
	"sync"
)

// Value is a variable that a test may set while components read it.
type Value[T any] struct {
	mu sync.Mutex
	v  T
}

// Get returns the value.
func (v *Value[T]) Get() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.v
}

// Set replaces the value.
func (v *Value[T]) Set(to T) { v.update(func(T) T { return to }) }

func (v *Value[T]) update(fn func(T) T) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.v = fn(v.v)
}

// Map is like Value, with one value for each key.
type Map[K comparable, V any] struct{ m Value[map[K]V] }

// Get returns the value of a key, or the zero value.
func (m *Map[K, V]) Get(key K) V { return m.m.Get()[key] }

// All returns a copy of the map.
func (m *Map[K, V]) All() map[K]V { return maps.Clone(m.m.Get()) }

// Set replaces the value of a key.
func (m *Map[K, V]) Set(key K, v V) {
	m.m.update(func(old map[K]V) map[K]V {
		next := map[K]V{}
		maps.Copy(next, old)
		next[key] = v
		return next
	})
}
