package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"
)

// Library is a client library that carries the load in place of this package's own connections. Its
// methods are called concurrently, and must not retain keys or values after they return.
type Library interface {
	Put(ctx context.Context, key string, value []byte) error
	// PutTTL is like Put, for a key that expires after KeyTTL.
	PutTTL(ctx context.Context, key string, value []byte) error
	// Get reads a key with the consistency that op specifies.
	Get(ctx context.Context, op Op, key string) error
	// Txn sets each key to its value in one transaction.
	Txn(ctx context.Context, keys []string, values [][]byte) error
	Delete(ctx context.Context, key string) error
	// List reads the keys under a prefix with linearizable consistency, and returns their number.
	List(ctx context.Context, prefix string, withValues bool) (int, error)
	// Lock acquires the lock on a key and releases it. The holder identifies the caller, which makes
	// one call at a time.
	Lock(ctx context.Context, holder int, key string, value []byte) error
	// Acquire is like Lock for a lock that is free, and uses one session for all calls of a holder.
	Acquire(ctx context.Context, holder int, key string, value []byte) error
	// Revision returns the current revision of the store. It may read keys under the prefix.
	Revision(ctx context.Context, prefix string) (uint64, error)
	// Watch calls fn with the new value of each change under a prefix, starting at the given
	// revision. The value of a delete is empty. Watch returns nil when fn returns false.
	Watch(ctx context.Context, prefix string, from uint64, fn func(value []byte) bool) error
	// Another returns a new client of the same servers, which the caller must close.
	Another() (Library, error)
	Close()
}

// ErrOutcomeUnknown is wrapped by the error of a failed write that may still have been applied.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// doer executes the requests of one connection.
type doer interface {
	do(ctx context.Context, r *request, timeout time.Duration) outcome
	// lost reports whether the connection has to be dialed again.
	lost() bool
	close()
}

// doer returns the doer for the i-th connection.
func (r *run) doer(i int) doer {
	if r.cfg.Library != nil {
		return caller{&r.cfg}
	}
	return r.peer(i)
}

// caller is a doer that sends requests through a Library.
type caller struct{ cfg *Config }

func (c caller) do(ctx context.Context, r *request, timeout time.Duration) outcome {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.call(ctx, r); err != nil {
		return outcome{failure: err.Error(), unknown: r.op.writes() && (errors.Is(err, ErrOutcomeUnknown) || ctx.Err() != nil)}
	}
	return outcome{}
}

func (c caller) call(ctx context.Context, r *request) error {
	library, key := c.cfg.Library, string(r.keys[0])
	switch r.op {
	case Put:
		return library.Put(ctx, key, r.values[0])
	case PutTTL:
		return library.PutTTL(ctx, key, r.values[0])
	case Txn:
		keys := make([]string, len(r.keys))
		for i := range keys {
			keys[i] = string(r.keys[i])
		}
		return library.Txn(ctx, keys, r.values)
	case Delete:
		if err := library.Put(ctx, key, r.values[0]); err != nil {
			return err
		}
		return library.Delete(ctx, key)
	case List, ListKeys:
		n, err := library.List(ctx, c.cfg.Prefix, r.op == List)
		if err == nil && n != c.cfg.Keys {
			err = fmt.Errorf("the prefix has %d keys, but --keys is %d", n, c.cfg.Keys)
		}
		return err
	case Replay:
		return c.replay(ctx)
	case Acquire:
		return library.Acquire(ctx, int(r.mark.conn), key, r.values[0])
	case Lock, OwnLock:
		return library.Lock(ctx, int(r.mark.conn), key, r.values[0])
	}
	return library.Get(ctx, r.op, key)
}

// replay reads the changes of the most recent revisions, one revision for each key.
func (c caller) replay(ctx context.Context) error {
	newest, err := c.cfg.Library.Revision(ctx, c.cfg.Prefix)
	if err != nil {
		return err
	}
	left := min(uint64(c.cfg.Keys), newest)
	return c.cfg.Library.Watch(ctx, c.cfg.Prefix, newest-left+1, func([]byte) bool { left--; return left > 0 })
}

func (caller) lost() bool { return false }
func (caller) close()     {}

// RunIn is like Run, but runs the benchmark in another program, so that this binary need not link
// that program's client library. The program reads cfg from stdin and writes the result to stdout,
// both as JSON.
func RunIn(program *exec.Cmd, cfg Config) (*Result, error) {
	load, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	var complaint bytes.Buffer
	program.Stdin, program.Stderr = bytes.NewReader(load), &complaint
	out, err := program.Output()
	var res Result
	if err == nil {
		err = json.Unmarshal(out, &res)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", program.Path, err, bytes.TrimSpace(complaint.Bytes()))
	}
	return &res, nil
}
