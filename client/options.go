package client

import (
	"crypto/rand"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// ReadOption sets the consistency mode or another parameter of a read.
//
// Without a consistency option, a voter checks with the leader that it is up to date, and a learner
// reads its own replica. In both cases the result is at least as new as anything that this client
// has written or read.
type ReadOption func(*readOptions)

type readOptions struct {
	query   query
	wait    time.Duration
	follows bool
}

// asTracker is the ReadOption of a tracker. See request.follows.
func asTracker(o *readOptions) { o.follows = true }

// Consistent makes a read linearizable: it reflects every write that was acknowledged before the
// read began. It works on any node, costs a round trip to the leader, and fails with
// [ErrNoLeader] if no leader is available.
func Consistent() ReadOption {
	return func(o *readOptions) { o.query.Set("consistent", "") }
}

// Stale reads the responding node's replica without contacting the leader, however old the replica
// is. It works while the node is cut off from the cluster. Meta.Staleness reports the age of the
// result, which may be older than the result of an earlier read.
func Stale() ReadOption {
	return func(o *readOptions) { o.query.Set("stale", "") }
}

// MaxStale is like [Stale], but limits the age of the result. If the node's replica may be older
// than age, the node first catches up with the leader, and the read fails with
// [ErrTooStale] if it cannot. The server rejects an age that is not positive.
func MaxStale(age time.Duration) ReadOption {
	return func(o *readOptions) {
		o.query.Set("stale", "")
		o.query.Set("max_stale", age.String())
	}
}

// MinIndex requires the result to include revision n. A server that has not reached n yet blocks
// for at most the duration wait, or 5 seconds if wait is zero, and then returns
// [ErrRevisionNotReached]. The client then tries the next server, which waits again.
//
// To read another client's write, pass the Meta.Index of that write.
func MinIndex(n uint64, wait time.Duration) ReadOption {
	return func(o *readOptions) { o.await("min_index", n, wait) }
}

// AtRevision makes Get, List, Keys and Export read the state exactly as it was at revision n. The
// read fails with [ErrCompacted] if that revision has been compacted. If the node has not
// reached n yet, it waits as for [MinIndex]. All nodes return the same result, so the other
// consistency options have no effect.
func AtRevision(n uint64, wait time.Duration) ReadOption {
	return func(o *readOptions) { o.await("rev", n, wait) }
}

// Partial lets [Client.Export] omit the keys that the token may not read. Without it, Export fails
// with [ErrForbidden] if it would have to omit a key.
func Partial() ReadOption {
	return func(o *readOptions) { o.query.Set("partial", "") }
}

// IgnoreHidden keeps Meta.Filtered of a listing unset if all keys that the token may not read match one of the patterns.
// These have the syntax of [path.Match], and apply to the names that follow the prefix. A pattern with a slash is
// matched from the start of a name, and any other against each segment. A folder that matches covers all keys in it.
func IgnoreHidden(patterns ...string) ReadOption {
	return func(o *readOptions) { o.query.SetNonEmpty("ignore", strings.Join(patterns, "\n")) }
}

// WithoutValues makes [Client.Changes] leave out the values and the previous records.
func WithoutValues() ReadOption {
	return func(o *readOptions) { o.query.Set("omit", "values") }
}

// await sets a parameter that names a revision for which the server may have to wait.
func (o *readOptions) await(parameter string, n uint64, wait time.Duration) {
	o.query.Set(parameter, strconv.FormatUint(n, 10))
	if wait > 0 {
		Wait(wait)(o)
	} else {
		o.wait = max(o.wait, 5*time.Second)
	}
}

// Wait makes [Client.Changes] block for up to d until there is at least one change to return.
func Wait(d time.Duration) ReadOption {
	return func(o *readOptions) {
		o.query.Set("wait", d.String())
		o.wait = d
	}
}

// Block turns a read into a blocking query, like WaitIndex and WaitTime in Consul's client. The
// server responds when the index of the result exceeds n, or after about d. A timeout is not an
// error: the read returns the unchanged result. If n is zero, the read does not block.
//
// Pass the Meta.Index of the previous response as n. If the index goes down, the cluster was
// rebuilt or rolled back, and the caller should start again from zero.
func Block(n uint64, d time.Duration) ReadOption {
	return func(o *readOptions) {
		if n > 0 {
			o.query.Set("index", strconv.FormatUint(n, 10))
			o.query.Set("wait", d.String())
			o.wait = withJitter(d) + time.Second
		}
	}
}

// withJitter returns the longest time for which a node holds a blocking query with the given wait.
func withJitter(wait time.Duration) time.Duration { return wait + wait/16 }

func read(opts []ReadOption) readOptions {
	o := readOptions{}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// request returns a read request for path with these options.
func (o readOptions) request(path string) request {
	return request{method: http.MethodGet, path: path, query: o.query, wait: o.wait, follows: o.follows, reads: true, defaultMode: isDefaultMode(o.query)}
}

// WriteOption sets a condition or another parameter of a write.
type WriteOption func(*writeOptions)

type writeOptions struct {
	query query
	// idempotencyKey is empty if the write has none.
	idempotencyKey string
	wait           time.Duration // how long the server may hold the request
	// These fields repeat parameters of the query, for the writes that are sent as a transaction.
	ttl         time.Duration
	least, most *int64
}

// CAS makes a Put or Delete a check-and-set operation: it succeeds only if the key's ModifyRevision
// equals n, and otherwise returns false. For Put, an n of zero requires that the key does not
// exist. For [Client.Deploy], n is the revision of the prefix.
func CAS(n uint64) WriteOption {
	return func(o *writeOptions) { o.query.Set("cas", strconv.FormatUint(n, 10)) }
}

// IgnoreChanges exempts the keys that match one of the patterns from the [CAS] of [Client.Deploy]. The patterns are those
// of [IgnoreHidden].
func IgnoreChanges(patterns ...string) WriteOption {
	return func(o *writeOptions) { o.query.SetNonEmpty("ignore", strings.Join(patterns, "\n")) }
}

// Flags makes Put store n with the value. The number is opaque to the server. A Put without this
// option sets the key's flags to zero.
func Flags(n uint64) WriteOption {
	return func(o *writeOptions) { o.query.Set("flags", strconv.FormatUint(n, 10)) }
}

// TTL makes the key expire: the cluster deletes it when d has passed since the write or since the
// last [Client.Renew]. d must be at least a second, or zero for no TTL. A Put without this option
// removes the key's TTL. The option also applies to [Client.Increment] and [Client.Renew].
func TTL(d time.Duration) WriteOption {
	return func(o *writeOptions) {
		o.ttl = d
		if d == 0 {
			o.query.Del("ttl")
		} else {
			o.query.Set("ttl", d.String())
		}
	}
}

// Min makes [Client.Increment] fail with [ErrOutOfBounds] if its result would be less than n.
func Min(n int64) WriteOption {
	return func(o *writeOptions) {
		o.least = &n
		o.query.Set("min", strconv.FormatInt(n, 10))
	}
}

// Max makes [Client.Increment] fail with [ErrOutOfBounds] if its result would be greater than n.
func Max(n int64) WriteOption {
	return func(o *writeOptions) {
		o.most = &n
		o.query.Set("max", strconv.FormatInt(n, 10))
	}
}

// Acquire makes Put also lock the key for the given session. Put returns false if another session
// holds the lock or a lock delay is in effect, and [ErrInvalidSession] if the session does
// not exist. [Client.Lock] is a higher-level interface that also manages the session.
func Acquire(session string) WriteOption {
	return func(o *writeOptions) { o.query.Set("acquire", session) }
}

// Release makes Put also unlock the key. Put returns false if the given session does not hold the
// lock.
func Release(session string) WriteOption {
	return func(o *writeOptions) { o.query.Set("release", session) }
}

// Once makes a write safe to retry by giving it a random idempotency key. If the outcome of an
// attempt is unknown, the client sends the write again, to any server, until it learns the outcome.
// The cluster applies the write only once and returns the original result for each retry. If no
// server can confirm the outcome, the error is still [ErrOutcomeUnknown]. That is also the result if the
// revisions show a rebuild or a promotion since the client's last response.
//
// The cluster remembers the result for 15 minutes by default, which costs about as much as a small
// write. Once applies to Put, Delete, DeleteTree, Increment, Renew, Txn and Deploy.
func Once() WriteOption {
	return func(o *writeOptions) { o.idempotencyKey = newIdempotencyKey() }
}

// IdempotencyKey is like [Once], but uses the given key, so that a later call or another process
// can also retry the write. The key must consist of 1 to 128 printable ASCII characters. Using the
// same key for a different write fails with [ErrKeyReused].
func IdempotencyKey(key string) WriteOption {
	return func(o *writeOptions) { o.idempotencyKey = key }
}

// Await delays the response to a write until all members and edges at site have applied the write,
// or until d has passed. The site may also be a pattern, or a comma-separated list such as
// "shop-*,east". "all" or an empty string means all sites, and "site:all" a site of that name.
// If d is zero, the server waits for 5 seconds.
//
// After a timeout the write is committed, and the call returns its usual results with [ErrAwaitTimeout].
// Meta.MissingSites then names the sites that have not confirmed the write.
func Await(site string, d time.Duration) WriteOption {
	return func(o *writeOptions) {
		if site == "" || site == "all" {
			o.query.Set("await", "all")
		} else {
			o.query.Set("await", "site:"+strings.TrimPrefix(site, "site:"))
		}
		if d > 0 {
			o.query.Set("wait", d.String())
		}
		o.wait += max(d, 5*time.Second)
	}
}

func write(opts []WriteOption) writeOptions {
	o := writeOptions{}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// onlyWaits applies the options of a bulk operation. It returns an error for any option other than
// Journaled and Await.
func onlyWaits(opts []WriteOption) (writeOptions, error) {
	o := write(opts)
	others := o.query
	for _, name := range []string{"await", "journaled", "wait"} {
		others.Del(name)
	}
	if others != "" || o.idempotencyKey != "" {
		return o, errors.New("WaitFor accepts only the options Journaled and Await")
	}
	return o, nil
}

// request returns a write request with these options. The caller sets its path.
func (o writeOptions) request(method string, body []byte) request {
	return request{method: method, query: o.query, body: body, write: true, idempotencyKey: o.idempotencyKey, wait: o.wait}
}

// newIdempotencyKey returns a unique random key.
func newIdempotencyKey() string { return rand.Text() }

// Limit makes [Client.List], [Client.Keys] and [Client.Search] return only the first n results. Meta.More reports whether
// there are more. To get the next page, pass the last key to [After], or to [Before] in a [Reverse] listing, and read the
// same revision with [AtRevision].
func Limit(n int) ReadOption {
	return func(o *readOptions) { o.query.Set("limit", strconv.Itoa(n)) }
}

// After limits a listing to the keys that are greater than key in byte order. An empty key is no limit.
func After(key string) ReadOption {
	return func(o *readOptions) { o.query.SetNonEmpty("after", key) }
}

// Before limits a listing to the keys that are less than key in byte order. An empty key is no limit.
func Before(key string) ReadOption {
	return func(o *readOptions) { o.query.SetNonEmpty("before", key) }
}

// Reverse makes a listing begin with its greatest key.
func Reverse() ReadOption {
	return func(o *readOptions) { o.query.Set("reverse", "") }
}

// Progress makes [Client.Watch] deliver an [OpSync] event after the last change of each revision, so that a program can apply
// a transaction or a deploy as a whole.
func Progress() ReadOption {
	return func(o *readOptions) { o.query.Set("progress", "") }
}
