package http

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

const (
	// waiterLinger is how long a session is listed as waiting for a lock after it has failed to
	// acquire it.
	waiterLinger = 15 * time.Second
	// locksLimit is the maximum number of locks in a response.
	locksLimit = 1000
)

// heldLock is one lock of GET /v1/locks.
type heldLock struct {
	Key, Session string
	Waiters      []nodestatus.Waiter
	// Retained is set if the key was deleted, or the session was revoked, while the session held the lock.
	Retained bool `json:",omitempty"`
}

// getLocks serves GET /v1/locks/PREFIX. It lists the holder and the waiters of each lock.
func (s *Server) getLocks(x *Exchange) error {
	prefix := x.PathArg()
	opts, err := x.prefixReadOptions(prefix)
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetPrefix, Key: prefix}, opts)
	}
	if err != nil {
		return err
	}

	var response struct {
		Locks []heldLock
		// More is set if the limit has excluded locks. Partial is set if a node has not reported
		// its waiters.
		More, Partial bool
	}
	info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
		response.Locks, response.More = []heldLock{}, false
		retained := false
		add := func(key, session string) bool {
			response.More = len(response.Locks) == locksLimit
			if !response.More {
				response.Locks = append(response.Locks, heldLock{Key: key, Session: session, Retained: retained})
			}
			return !response.More
		}
		if err := v.Locks(prefix, add); err != nil {
			return err
		}
		retained = true
		return v.RetainedLocks(prefix, add)
	})

	if err == nil && len(response.Locks) > 0 {
		waiting := x.Store.Waiters(x.Context())
		response.Partial = waiting.Partial
		_, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			for i, lock := range response.Locks {
				response.Locks[i].Waiters = contenders(v, lock.Session, waiting.ByKey[lock.Key])
			}
			return nil
		})
	}
	if err != nil {
		return x.FailRead(&info, err)
	}

	x.ReadHeaders(&info, max(info.Revision, 1))
	x.markHiddenKeys(prefix, info.Revision)
	return x.ReplyValue(&response)
}

// contenders filters the waiters of a lock. It removes the holder, duplicate sessions, and sessions
// that no longer exist or that v hides.
func contenders(v command.View, holder string, all []nodestatus.Waiter) []nodestatus.Waiter {
	shown, seen := []nodestatus.Waiter{}, map[string]bool{holder: true}
	for _, w := range all {
		if w.Session != "" {
			if _, err := v.Session(w.Session); err != nil || seen[w.Session] {
				continue
			}
			seen[w.Session] = true
		}
		shown = append(shown, w)
	}
	return shown
}

// noteWaiter records that the client is waiting for the lock on key. The caller must call done when
// the wait ends.
func (x *Exchange) noteWaiter(key, session string) (done func(linger time.Duration)) {
	address, _ := x.s.cfg.Access().clientAddress(x.Request)
	return x.Store.NoteWaiter(key, nodestatus.Waiter{Session: session[:min(len(session), maxSessionID)], Address: kvjson.AddressText(address)})
}
