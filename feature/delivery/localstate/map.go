package localstate

import "maps"

// Map is a map that knows its changes, so that storing them costs nothing for the other entries. The zero value is empty.
type Map[V any] struct {
	// Entries may be read directly. A direct write is not stored.
	Entries map[string]V
	// Removed is set only in a result of Changes.
	Removed []string

	changed map[string]bool
}

// Set sets an entry.
func (m *Map[V]) Set(name string, v V) {
	if m.Entries == nil {
		m.Entries = map[string]V{}
	}
	m.Entries[name] = v
	m.note(name)
}

// Delete removes an entry, if it exists.
func (m *Map[V]) Delete(name string) {
	if _, ok := m.Entries[name]; ok {
		delete(m.Entries, name)
		m.note(name)
	}
}

func (m *Map[V]) note(name string) {
	if m.changed == nil {
		m.changed = map[string]bool{}
	}
	m.changed[name] = true
}

// Changed reports whether Changes has any to return.
func (m *Map[V]) Changed() bool { return len(m.changed) > 0 }

// Changes returns the changes since its last call.
func (m *Map[V]) Changes() Map[V] {
	changes := Map[V]{Entries: make(map[string]V, len(m.changed))}
	for name := range m.changed {
		if v, ok := m.Entries[name]; ok {
			changes.Entries[name] = v
		} else {
			changes.Removed = append(changes.Removed, name)
		}
	}
	m.changed = nil
	return changes
}

// With applies a result of Changes to the entries of m, and returns them.
func (m Map[V]) With(changes Map[V]) Map[V] {
	if m.Entries == nil {
		m.Entries = map[string]V{}
	}
	maps.Copy(m.Entries, changes.Entries)
	for _, name := range changes.Removed {
		delete(m.Entries, name)
	}
	if len(m.Entries) == 0 { // as in a value that was saved whole
		return Map[V]{}
	}
	return m
}
