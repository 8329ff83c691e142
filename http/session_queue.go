package http

import (
	"errors"
	"fmt"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// queuedLinger is how long a queued session remains in the list of locks between two of its requests.
const queuedLinger = time.Second

// putLock serves PUT /v1/lock/KEY. It acquires a lock in order of arrival, and responds with true
// if the session holds it. After false, a client that waits repeats the request.
func (s *Server) putLock(x *exchange) error {
	key, session, err := x.lockParams()
	if err != nil {
		return err
	}
	c := &command.Lock{Key: key, Session: session}
	wait, err := x.q.waiting()
	if c.Wait = wait > 0; err == nil {
		c.Keep, err = x.q.boolean(paramKeep)
	}
	if err == nil {
		c.Value, err = x.readValue(key)
	}
	if err == nil && c.Keep && len(c.Value) > 0 {
		err = badRequest("Conflicting flags: keep preserves the key's value, so the request must have no body")
	}
	if err != nil {
		return err
	}
	// An edge would forward the write of a key that it does not hold, but could not see the session's
	// turn. The write reports all other errors.
	if _, _, err := x.lockRecord(key); errors.Is(err, command.ErrOutsideSubset) {
		return err
	}
	changed, stop := x.store.Watch(command.Target{Kind: command.TargetHolder, Key: session})
	defer stop()
	leaderless, began := s.leaderless.Wait(), time.Now()
	res, err := x.propose(c)
	if err != nil {
		return namingSession(err, session)
	}
	if res.OK || wait == 0 {
		return x.replyValue(res.OK)
	}
	x.releaseBody()
	defer x.noteWaiter(key, session)(queuedLinger)
	x.pending = pending{deadline: x.start.Add(wait)}
	if err := x.sleep(changed, leaderless); err != nil {
		return err
	}
	if s.stopping.Err() != nil {
		return command.ErrStopping
	}
	rec, revision, err := x.lockRecord(key)
	if err != nil {
		return err
	}
	held := rec.Session == session && rec.ModifyRevision > res.Revision && res.Queued && needsNoClaim(began)
	if held {
		x.indexHeader(revision)
	}
	return x.replyValue(held)
}

// needsNoClaim reports whether a session that joined a queue after the given time, and has had its
// turn by now, was certainly still fresh at its turn. As with the TTL of a session, the leader's
// clock may run up to twice as fast as this one. The wall clock is checked too, because the
// monotonic clock stops while the host is suspended.
func needsNoClaim(joined time.Time) bool {
	return max(time.Since(joined), time.Since(joined.Round(0))) < command.LockFreshness/2
}

// deleteLock serves DELETE /v1/lock/KEY. It releases the lock or leaves its queue, destroys the
// session, and responds with true if the session held the lock.
func (s *Server) deleteLock(x *exchange) error {
	key, session, err := x.lockParams()
	if err != nil {
		return err
	}
	res, err := x.propose(&command.Unlock{Key: key, Session: session})
	if err != nil {
		return err
	}
	return x.replyValue(res.OK)
}

// lockParams returns the key and the session of a request to a lock's queue.
func (x *exchange) lockParams() (key, session string, err error) {
	key, session = x.pathKey(false), x.q.get(paramSession)
	switch err := checkKey(key); {
	case err != nil:
		return "", "", err
	case key == "":
		return "", "", errMissingKey
	case session == "":
		return "", "", badRequest("missing session").advise("create a session first, and pass its ID as the session parameter")
	case len(session) > maxSessionID:
		return "", "", badRequest("Session id is too long (" + sizesOf(int64(len(session)), maxSessionID) + ")")
	}
	return key, session, x.checkQueuesSupported()
}

// checkQueuesSupported fails unless all members support lock queues. It returns the same error as an
// unknown path, so that clients fall back as they do at an older node.
func (x *exchange) checkQueuesSupported() error {
	members, _, err := readFrom(x, command.ReadOptions{Mode: command.ReadStale}, command.View.Members)
	for _, m := range members {
		if m.Level < command.LevelQueues {
			return &problem{
				status: nethttp.StatusNotFound, code: codeUnknownPath,
				text: fmt.Sprintf("Lock queues require protocol version %d, but %s supports only version %d", command.LevelQueues, m.Name, m.Level),
				hint: "upgrade all members, or use the acquire and release parameters of PUT /v1/kv",
			}
		}
	}
	return err
}

// lockRecord returns the record of key in this node's replica, without its value, and the revision
// of the replica. The record is empty if the key does not exist.
func (x *exchange) lockRecord(key string) (rec command.Record, revision uint64, err error) {
	info, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		found, err := v.Get(key)
		rec = command.Record{Session: strings.Clone(found.Session), ModifyRevision: found.ModifyRevision}
		if errors.Is(err, command.ErrKeyNotFound) {
			return nil
		}
		return err
	})
	return rec, info.Revision, err
}

// namingSession gives command.ErrInvalidSession the text that Consul's lock clients compare, and
// returns other errors unchanged.
func namingSession(err error, session string) error {
	if errors.Is(err, command.ErrInvalidSession) {
		return reworded(command.ErrInvalidSession, command.ErrInvalidSession.Message+" "+strconv.Quote(session))
	}
	return err
}
