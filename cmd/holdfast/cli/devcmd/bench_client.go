package devcmd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// benchByClient runs a benchmark through the target's Go client.
func benchByClient(ctx context.Context, f *cliutil.Conn, cfg bench.Config) (*bench.Result, error) {
	switch cfg.Target {
	case bench.Holdfast:
		c, err := f.Open()
		if err != nil {
			return nil, err
		}
		cfg.Library = benchClient{c, f, new(sync.Map)}
		defer cfg.Library.Close()
		return bench.Run(ctx, cfg)
	case bench.Etcd:
		if cfg.TLS != nil || cfg.Token != "" {
			return nil, problem.New("remove the TLS and token flags, or remove --client", "--client does not support TLS or tokens for etcd")
		}
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		program, err := exec.LookPath(filepath.Join(filepath.Dir(self), "peers", "etcdclient"))
		if err != nil {
			return nil, problem.New("build it with make peers", "--client needs the etcdclient helper for etcd: %v", err)
		}
		return bench.RunIn(exec.CommandContext(ctx, program), cfg)
	}
	return nil, problem.New("remove --client", "--client only supports the targets holdfast and etcd")
}

// benchClient adapts Holdfast's Go client to bench.Library.
type benchClient struct {
	*client.Client
	conn     *cliutil.Conn
	sessions *sync.Map // from the holder of a lock to its benchSession
}

// Put implements bench.Library.
func (c benchClient) Put(ctx context.Context, key string, value []byte) error {
	_, _, err := c.Client.Put(ctx, key, value)
	return markUnknown(err)
}

// PutTTL implements bench.Library.
func (c benchClient) PutTTL(ctx context.Context, key string, value []byte) error {
	_, _, err := c.Client.Put(ctx, key, value, client.TTL(bench.KeyTTL))
	return markUnknown(err)
}

// markUnknown translates the error of a write that may have been applied for package bench.
func markUnknown(err error) error {
	if errors.Is(err, command.ErrOutcomeUnknown) {
		return errors.Join(err, bench.ErrOutcomeUnknown)
	}
	return err
}

// Get implements bench.Library.
func (c benchClient) Get(ctx context.Context, op bench.Op, key string) error {
	var mode []client.ReadOption
	switch op {
	case bench.Stale:
		mode = append(mode, client.Stale())
	case bench.Consistent:
		mode = append(mode, client.Consistent())
	}
	_, _, err := c.Client.Get(ctx, key, mode...)
	return err
}

// Txn implements bench.Library.
func (c benchClient) Txn(ctx context.Context, keys []string, values [][]byte) error {
	ops := make([]client.TxnOp, len(keys))
	for i, key := range keys {
		ops[i] = client.TxnOp{Verb: command.VerbSet, Key: key, Value: values[i]}
	}
	res, _, err := c.Client.Txn(ctx, ops)
	if err == nil && !res.OK {
		return errors.New(res.Errors[0].What)
	}
	return markUnknown(err)
}

// Delete implements bench.Library.
func (c benchClient) Delete(ctx context.Context, key string) error {
	_, _, err := c.Client.Delete(ctx, key)
	return markUnknown(err)
}

// List implements bench.Library.
func (c benchClient) List(ctx context.Context, prefix string, withValues bool) (int, error) {
	if withValues {
		records, _, err := c.Client.List(ctx, prefix, client.Consistent())
		return len(records), err
	}
	keys, _, err := c.Keys(ctx, prefix, "", client.Consistent())
	return len(keys), err
}

// Lock implements bench.Library.
func (c benchClient) Lock(ctx context.Context, _ int, key string, value []byte) error {
	l, err := c.Client.Lock(ctx, key, client.LockOptions{Value: value})
	if err != nil {
		return err
	}
	// The lock must be released even if the benchmark has been interrupted.
	return l.Unlock(context.WithoutCancel(ctx))
}

// benchSession is a session that is renewed when it is used.
type benchSession struct {
	id      string
	renewed time.Time
}

// session returns the ID of a holder's session.
func (c benchClient) session(ctx context.Context, holder int) (_ string, err error) {
	const ttl = 15 * time.Second
	stored, _ := c.sessions.Load(holder)
	s, ok := stored.(benchSession)
	switch age := time.Since(s.renewed); {
	case !ok || age >= ttl:
		s.id, _, err = c.CreateSession(ctx, client.Session{Name: "holdfast bench", TTL: ttl.String()})
	case age >= ttl/3:
		_, _, err = c.RenewSession(ctx, s.id)
	default:
		return s.id, nil
	}
	if err == nil {
		c.sessions.Store(holder, benchSession{s.id, time.Now()})
	}
	return s.id, err
}

// Acquire implements bench.Library.
func (c benchClient) Acquire(ctx context.Context, holder int, key string, value []byte) error {
	session, err := c.session(ctx, holder)
	if err != nil {
		return err
	}
	ok, _, err := c.Client.Put(ctx, key, value, client.Acquire(session))
	if ok {
		ok, _, err = c.Client.Put(ctx, key, value, client.Release(session))
	}
	if err == nil && !ok {
		return client.ErrLockHeld
	}
	return markUnknown(err)
}

// Revision implements bench.Library.
func (c benchClient) Revision(ctx context.Context, prefix string) (uint64, error) {
	_, meta, err := c.Count(ctx, prefix, client.Consistent())
	return meta.Applied, err
}

// Watch implements bench.Library.
func (c benchClient) Watch(ctx context.Context, prefix string, from uint64, fn func(value []byte) bool) error {
	enough := errors.New("the caller needs no more events")
	err := c.Client.Watch(ctx, prefix, client.Start{From: from}, func(e client.Event) error {
		if !fn(e.Record.Value) {
			return enough
		}
		return nil
	})
	if err == enough {
		return nil
	}
	return err
}

// Another implements bench.Library.
func (c benchClient) Another() (bench.Library, error) {
	other, err := c.conn.Open()
	return benchClient{other, c.conn, new(sync.Map)}, err
}
