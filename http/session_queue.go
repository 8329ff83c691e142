package http

import (
	"bytes"
	"encoding/base64"
	"errors"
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
	if err := x.checkLockInSubset(key); err != nil {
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

// postLock serves POST /v1/lock/KEY. It creates a session and tries once to acquire the lock with it, in one
// write. The client chooses the session's ID, so that it can end the session even if it gets no response.
func (s *Server) postLock(x *Exchange) error {
	key, id, err := x.lockParams()
	if err != nil {
		return err
	}
	if !IsUUID(id) {
		return BadRequest("Invalid session: " + strconv.Quote(id) + " is not a UUID").Advise("generate a random UUID for each request")
	}
	session, value, err := x.readSessionAndValue(key)
	if err != nil {
		return err
	}
	if err := x.checkLockInSubset(key); err != nil {
		return err
	}
	session.ID = id
	fill(&session.Node, s.nodeName())
	res, err := x.Propose(&command.Lock{Key: key, Session: id, Value: value, Keep: value == nil, Create: &session})
	if err != nil {
		return err
	}
	return x.ReplyValue(res.OK)
}

// readSessionAndValue parses the optional body of POST /v1/lock/KEY. Each of its two parts has its usual size limit.
func (x *Exchange) readSessionAndValue(key string) (_ command.Session, value []byte, _ error) {
	maxValue := x.s.cfg.MaxValue
	body, err := x.ReadBody(maxSessionBody+int64(base64.StdEncoding.EncodedLen(int(maxValue))), "Request is too large", hintMaxValue)
	if err != nil {
		return command.Session{}, nil, err
	}
	var r struct {
		sessionRequest
		Value []byte
	}
	if len(body) > 0 {
		if err := Decode(body, &r); err != nil {
			return command.Session{}, nil, BadRequest("Request decode failed: " + err.Error())
		}
	}
	if size := int64(len(r.Value)); size > maxValue {
		return command.Session{}, nil, valueTooLarge(key, SizesOf(size, maxValue))
	}
	if size := int64(len(body) - base64.StdEncoding.EncodedLen(len(r.Value))); size > maxSessionBody {
		return command.Session{}, nil, TooLarge(sessionTooLarge+" ("+SizesOf(size, maxSessionBody)+")", hintSessionSize)
	}
	session, err := r.session(x.s.cfg.SessionTTLMin)
	return session, r.Value, err
}

// checkLockInSubset returns command.ErrOutsideSubset if this node is an edge that does not hold key. It would forward
// the write, but could not see the session's turn. The write reports all other errors.
func (x *Exchange) checkLockInSubset(key string) error {
	if _, err := x.lockRecord(key); errors.Is(err, command.ErrOutsideSubset) {
		return err
	}
	return nil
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
// a delayed release could take the lock from the same session after it has acquired it again.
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
	return key, session, nil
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
