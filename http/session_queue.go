package http

import (
	"bytes"
	"errors"
	"fmt"
	nethttp "net/http"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// smallLockValue is the size up to which a waiter's value does not count toward the memory for request bodies.
const smallLockValue = 4 << 10

// putLock serves PUT /v1/lock/KEY. It acquires a lock in order of arrival, and responds with true
// if the session holds it. After false, a client that waits repeats the request.
func (s *Server) putLock(x *Exchange) error {
	key, session, err := x.lockParams()
	if err != nil {
		return err
	}
	c := &command.Lock{Key: key, Session: session}
	wait, err := x.Query.waiting()
	c.Wait = wait > 0
	if err == nil {
		c.Keep, err = x.Query.Boolean(ParamKeep)
	}
	if err == nil {
		c.Value, err = x.readValue(key)
	}
	if err == nil && c.Keep && len(c.Value) > 0 {
		err = BadRequest("Conflicting flags: keep preserves the key's value, so the request must have no body")
	}
	if err != nil {
		return err
	}
	// An edge would forward the write of a key that it does not hold, but could not see the session's
	// turn. The write reports all other errors.
	if _, err := x.lockRecord(key); errors.Is(err, command.ErrOutsideSubset) {
		return err
	}
	if len(c.Value) <= smallLockValue {
		c.Value = bytes.Clone(c.Value)
		x.ReleaseBody()
	}
	w := lockWaiter{x: x, lock: c, wait: wait, root: x.Root()}
	held, err := w.run()
	if err != nil {
		return namingSession(err, session)
	}
	return x.ReplyValue(held)
}

// deleteLock serves DELETE /v1/lock/KEY. It releases the lock or leaves its queue, destroys the
// session, and responds with true if the session held the lock.
func (s *Server) deleteLock(x *Exchange) error {
	key, session, err := x.lockParams()
	if err != nil {
		return err
	}
	res, err := x.Propose(&command.Unlock{Key: key, Session: session})
	if err != nil {
		return err
	}
	return x.ReplyValue(res.OK)
}

// deleteWaiter serves DELETE /v1/lock-queue/KEY. It leaves the queue and keeps the session. It releases no lock, because
// a delayed release could take the lock from the same session after it has acquired it again. It is a route of its
// own because an older node would ignore a parameter of deleteLock, and destroy the session.
func (s *Server) deleteWaiter(x *Exchange) error {
	key, session, err := x.lockParams()
	if err != nil {
		return err
	}
	res, err := x.Propose(&command.Withdraw{Key: key, Session: session, Mode: command.WithdrawWaiter})
	if err != nil {
		return err
	}
	if res.OK {
		return Reworded(command.ErrKeyLocked, "The session holds the lock, so it cannot leave the queue").Advise("release the lock with DELETE /v1/lock/KEY")
	}
	if left, ok := s.queued.LoadAndDelete([2]string{key, session}); ok {
		close(left.(chan struct{}))
	}
	return x.ReplyValue(false)
}

// lockParams returns the key and the session of a request to a lock's queue.
func (x *Exchange) lockParams() (key, session string, err error) {
	key, session = x.pathKey(false), x.Query.Get(ParamSession)
	switch err := CheckKey(key); {
	case err != nil:
		return "", "", err
	case key == "":
		return "", "", ErrMissingKey
	case session == "":
		return "", "", BadRequest("missing session").Advise("create a session first, and pass its ID as the session parameter")
	case len(session) > maxSessionID:
		return "", "", BadRequest("Session id is too long (" + SizesOf(int64(len(session)), maxSessionID) + ")")
	}
	return key, session, x.checkQueuesSupported()
}

// checkQueuesSupported fails unless all members support lock queues. It returns the same error as an
// unknown path, so that clients fall back as they do at an older node.
func (x *Exchange) checkQueuesSupported() error {
	members, _, err := ReadFrom(x, command.ReadOptions{Mode: command.ReadStale}, command.View.Members)
	for _, m := range members {
		if m.Level < command.LevelQueues {
			return &Problem{
				Status: nethttp.StatusNotFound, Code: codeUnknownPath,
				Text: fmt.Sprintf("Lock queues require protocol version %d, but %s supports only version %d", command.LevelQueues, m.Name, m.Level),
				Hint: "upgrade all members, or use the acquire and release parameters of PUT /v1/kv",
			}
		}
	}
	return err
}

// seenLock is a lock as this node's replica has it.
type seenLock struct {
	holder string
	// These are the revisions of the key, of the last restore and of the replica.
	modified, restored, revision uint64
}

// lockRecord reads the lock on key, which need not exist.
func (x *Exchange) lockRecord(key string) (rec seenLock, err error) {
	info, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		found, err := v.Get(key)
		rec = seenLock{holder: strings.Clone(found.Session), modified: found.ModifyRevision, restored: v.Restored()}
		if errors.Is(err, command.ErrKeyNotFound) {
			return nil
		}
		return err
	})
	rec.revision = info.Revision
	return rec, err
}

// namingSession gives command.ErrInvalidSession the text that Consul's lock clients compare, and
// returns other errors unchanged.
func namingSession(err error, session string) error {
	if errors.Is(err, command.ErrInvalidSession) {
		return Reworded(command.ErrInvalidSession, command.ErrInvalidSession.Message+" "+strconv.Quote(session))
	}
	return err
}
