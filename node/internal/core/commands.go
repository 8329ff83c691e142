package core

import (
	"maps"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// WithoutOnce returns the command that c makes idempotent, or c itself if it has no idempotency key.
func WithoutOnce(c command.Command) command.Command {
	if once, ok := c.(*command.Once); ok {
		return once.Command
	}
	return c
}

// AcquiredLocks returns, by key, the sessions of the locks that c acquires and does not give up again.
func AcquiredLocks(c command.Command) map[string]string {
	locks := map[string]string{}
	for op := range command.Ops(c) {
		if op.Verb == command.VerbLock {
			locks[op.Key] = op.Session
		} else if op.Verb == command.VerbUnlock || op.Verb.Deletes() {
			maps.DeleteFunc(locks, func(key, _ string) bool { return key == op.Key || (op.Verb.IsTree() && strings.HasPrefix(key, op.Key)) })
		}
	}
	return locks
}
