package schemas

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
)

// maxQueuedBytes limits the memory for the distinct values of waiters in one check.
const maxQueuedBytes = 32 << 20

// queueView is the view of a member, which has the queues of locks.
type queueView interface {
	QueuedValues(fn func(key string, value []byte)) error
}

// queuedValue is a value that a waiter writes to a key when it gets the lock.
type queuedValue struct{ key, value string }

// checkWaiters adds the invalid values that wait in the queues of the selected locks to page. They were
// accepted before their schema was set, and the state machine does not validate.
func (a *api) checkWaiters(x *http.Exchange, page *command.SchemaCheck, schemas *valueschema.Set, selects func(key string) bool) error {
	queued, err := a.readQueuedValues(x, selects)
	if err != nil {
		return err
	}
	for _, q := range queued {
		err := validateValue(x, schemas, q.key, []byte(q.value))
		if v, ok := err.(*command.Violation); ok {
			v.Reason += " (in the value of a session that waits for the lock; destroy the session to discard it)"
			page.Checked, page.Violations = page.Checked+1, append(page.Violations, *v)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// readQueuedValues returns the distinct values that wait for the selected keys, if the client may read those.
func (a *api) readQueuedValues(x *http.Exchange, selects func(key string) bool) (queued []queuedValue, err error) {
	seen, size := map[queuedValue]bool{}, 0
	_, err = a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		queues, ok := v.(queueView)
		if !ok {
			return command.ErrNotOnEdge
		}
		return queues.QueuedValues(func(full string, value []byte) {
			key, ok := strings.CutPrefix(full, x.Root())
			if !ok || size > maxQueuedBytes || !selects(key) || !x.MayRead(full) {
				return
			}
			if q := (queuedValue{strings.Clone(key), string(value)}); !seen[q] {
				seen[q], queued, size = true, append(queued, q), size+len(key)+len(value)
			}
		})
	})
	if size > maxQueuedBytes {
		return nil, command.ErrBusy.With("too many values wait in the queues of locks; check a narrower prefix")
	}
	return queued, err
}
