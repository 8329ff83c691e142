package clitest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// KeyState is a key's value and lifetime. The kind of a locked key is the behavior of its session.
type KeyState struct{ Kind, Value string }

// AbsentKey is the state of a key that does not exist, and UntouchedKey leaves a key as it is.
var AbsentKey, UntouchedKey = KeyState{Kind: "absent"}, KeyState{Kind: "untouched"}

// KeyStates returns AbsentKey, and every kind of key with each of the values.
func KeyStates(values ...string) []KeyState {
	all := []KeyState{AbsentKey}
	for _, kind := range []string{"permanent", "ttl", "release", "delete"} {
		for _, value := range values {
			all = append(all, KeyState{kind, value})
		}
	}
	return all
}

// Locked reports whether a session holds the key.
func (s KeyState) Locked() bool { return s.Kind == "release" || s.Kind == "delete" }

// AfterSession returns the state of the key once its session has ended.
func (s KeyState) AfterSession() KeyState {
	switch s.Kind {
	case "release":
		s.Kind = "permanent"
	case "delete":
		return AbsentKey
	}
	return s
}

// KeyStager takes keys from one KeyState to another.
type KeyStager struct {
	*testing.T
	Client   *client.Client
	Sessions map[string]string // by behavior
}

// NewKeyStager connects to a node, and creates the sessions that hold its keys.
func NewKeyStager(t *testing.T, address string) KeyStager {
	c, err := client.New(client.Config{Addresses: []string{address}})
	s := KeyStager{t, c, map[string]string{}}
	s.Must(err)
	t.Cleanup(func() { c.Close() })
	for _, behavior := range []string{"release", "delete"} {
		s.Sessions[behavior] = strings.TrimSpace(Succeed(t, "session", "create", "--behavior", behavior).Out)
	}
	return s
}

// Must fails the test if err is not nil.
func (s KeyStager) Must(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

// Move changes a key from one state to another.
func (s KeyStager) Move(key string, from, to KeyState) {
	s.Helper()
	check := func(done bool, _ client.Meta, err error) {
		if !done || err != nil {
			s.Fatalf("%s from %v to %v: %v, %v", key, from, to, done, err)
		}
	}
	put := func(opts ...client.WriteOption) { check(s.Client.Put(s.Context(), key, []byte(to.Value), opts...)) }
	switch to {
	case UntouchedKey:
		return
	case AbsentKey:
		if from == AbsentKey {
			put()
		}
		check(s.Client.Delete(s.Context(), key))
		return
	}
	if from.Locked() && from.Kind != to.Kind {
		put(client.Release(s.Sessions[from.Kind]))
	} else if !to.Locked() || from == to {
		put(client.Flags(1)) // an identical write would be no change
	}
	switch {
	case to.Locked():
		put(client.Acquire(s.Sessions[to.Kind]))
	case to.Kind == "ttl":
		put(client.TTL(time.Hour))
	default:
		put()
	}
}

// State reads the current state of a key.
func (s KeyStager) State(key string) KeyState {
	rec, _, err := s.Client.Get(s.Context(), key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return AbsentKey
	}
	s.Must(err)
	is := KeyState{"permanent", string(rec.Value)}
	if rec.TTL > 0 {
		is.Kind = "ttl"
	}
	for behavior, id := range s.Sessions {
		if rec.Session == id {
			is.Kind = behavior
		}
	}
	return is
}
