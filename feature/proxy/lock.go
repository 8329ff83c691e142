package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	nethttp "net/http"
	"net/url"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

const (
	// promiseTime is how far ahead a line promises the lock. It outlasts a line that is late, and delays a release
	// that the program has not asked for.
	promiseTime = 3 * lineInterval
	// releaseTimeout limits the release of a lock, which otherwise expires.
	releaseTimeout = 10 * time.Second
	// maxLockValue limits the body of a request for a lock.
	maxLockValue = command.DefaultMaxValue
)

// lockLine is the state of a request for a lock. Its numbers are 0 while the lock is not held.
type lockLine struct {
	Fence uint64
	// Until is the Unix time in milliseconds before which no other session gets the lock, unless the program closes the stream.
	Until int64
	// Error says why the stream ends.
	Error string `json:",omitempty"`
}

// hold serves POST /v1/proxy/lock/KEY. It acquires the lock, and holds it for as long as the request is open.
func (p *proxy) hold(w nethttp.ResponseWriter, r *nethttp.Request, c *client.Client, key string) error {
	o, err := lockOptions(w, r)
	if err != nil {
		return err
	}
	p.locks.Add(1)
	defer p.locks.Done()

	lock, begun, err := acquire(r.Context(), w, c, key, o)
	if err == nil {
		var promised time.Time
		promised, err = confirm(r.Context(), w, lock)
		p.locks.Go(func() { p.release(lock, promised) }) // The stream must end first.
	} else if !begun {
		return err
	}
	_ = sendLine(w, lockLine{Error: err.Error()}) // The caller may be gone.
	return nil
}

func lockOptions(w nethttp.ResponseWriter, r *nethttp.Request) (o client.LockOptions, err error) {
	q, err := parameters(r, "ttl", "lock_delay", "try")
	if err != nil {
		return o, err
	}
	o = client.LockOptions{Name: "holdfast proxy", Try: relay.IsOn(q, "try")}
	o.TTL, err = duration(q, "ttl")
	if q.Has("lock_delay") && err == nil {
		o.LockDelay = new(time.Duration)
		*o.LockDelay, err = duration(q, "lock_delay")
	}
	if err != nil {
		return o, err
	}

	// net/http notices a closed connection only after the end of the body.
	value, err := io.ReadAll(nethttp.MaxBytesReader(w, r.Body, maxLockValue))
	if err != nil {
		return o, badRequest("cannot read the body: "+err.Error(), fmt.Sprintf("send the key's new value, of at most %d bytes, or nothing", maxLockValue))
	}
	if len(value) > 0 {
		o.Value = value
	}
	return o, nil
}

// duration returns the value of a parameter, or 0 if it is absent.
func duration(q url.Values, name string) (time.Duration, error) {
	d, err := time.ParseDuration(cmp.Or(q.Get(name), "0s"))
	if err != nil || d < 0 {
		return 0, badRequest(fmt.Sprintf("Invalid %s: %q", name, q.Get(name)), "give a duration such as 15s")
	}
	return d, nil
}

// acquire waits for the lock. It sends lines meanwhile, and reports whether it has.
func acquire(ctx context.Context, w nethttp.ResponseWriter, c *client.Client, key string, o client.LockOptions) (lock *client.Lock, begun bool, err error) {
	if o.Try { // Its caller needs the result as the status.
		if lock, err = c.Lock(ctx, key, o); errors.Is(err, client.ErrLockHeld) {
			err = &client.Error{Status: nethttp.StatusConflict, Code: command.ErrKeyLocked.Code, Message: err.Error(), Hint: "omit try to wait for it"}
		}
		return lock, false, err
	}
	decided := make(chan struct{})
	go func() {
		defer close(decided)
		lock, err = c.Lock(ctx, key, o)
	}()
	for {
		select {
		case <-decided:
			return lock, begun, err
		case <-time.After(lineInterval):
			begun = true
			_ = sendLine(w, lockLine{}) // A failure cancels ctx.
		}
	}
}

// confirm sends lines until the lock is lost or the request ends, and returns the reason. The lock must not be released
// before the time promised, which is zero if the program has closed the stream.
func confirm(ctx context.Context, w nethttp.ResponseWriter, lock *client.Lock) (promised time.Time, _ error) {
	for ctx.Err() == nil && lock.Context().Err() == nil {
		promised = time.Now().Add(promiseTime)
		until := min(promised.UnixMilli(), lock.ValidUntil().UnixMilli())
		_ = sendLine(w, lockLine{Fence: lock.Fence, Until: until}) // A failure cancels ctx.
		select {
		case <-time.After(lineInterval):
		case <-lock.Lost():
		case <-ctx.Done():
		}
	}
	if context.Cause(ctx) == context.Canceled {
		promised = time.Time{}
	}
	return promised, cmp.Or(context.Cause(ctx), context.Cause(lock.Context()))
}

// release releases the lock at the given time.
func (p *proxy) release(lock *client.Lock, at time.Time) {
	time.Sleep(time.Until(at))
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	if err := lock.Unlock(ctx); err != nil {
		p.log.Warn("cannot release a lock", "key", lock.Key, "error", err)
	}
}
