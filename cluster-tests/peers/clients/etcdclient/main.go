// Etcdclient benchmarks etcd through etcd's Go client, as `holdfast bench --client` does for
// Holdfast. `make peers` builds it for `make bench-peers`. It reads a bench.Config as JSON from
// standard input, and writes the bench.Result to standard output. If gRPC has its own port, pass
// its URL as an argument. With the argument "app", it runs a load of package appload instead, and with
// "failover NAME URLS", the application of `make failover-test`.
//
// The command is in a separate module, so that nothing else depends on etcd's client.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	if len(os.Args) > 1 && os.Args[1] == "app" {
		return appload.Serve(dialApp)
	}
	if len(os.Args) == 4 && os.Args[1] == "failover" {
		return survive(os.Args[2], strings.Split(os.Args[3], ","))
	}
	var cfg bench.Config
	if err := json.NewDecoder(os.Stdin).Decode(&cfg); err != nil {
		return fmt.Errorf("read the load: %w", err)
	}
	conf := clientv3.Config{Endpoints: cfg.Addresses, DialTimeout: 5 * time.Second}
	if len(os.Args) > 1 { // a node of make bench-peers, with a self-signed certificate
		conf.Endpoints, conf.TLS = os.Args[1:], &tls.Config{InsecureSkipVerify: true}
	}
	c, err := connect(conf)
	if err != nil {
		return err
	}
	defer c.Close()
	cfg.Library = c
	res, err := bench.Run(context.Background(), cfg)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(res)
}

// etcd adapts etcd's client to package bench.
type etcd struct {
	c        *clientv3.Client
	conf     clientv3.Config
	sessions sync.Map // from the holder of a lock to its *concurrency.Session
	lease    func() (*clientv3.LeaseGrantResponse, error)
}

func connect(conf clientv3.Config) (*etcd, error) {
	c, err := clientv3.New(conf)
	lease := sync.OnceValues(func() (*clientv3.LeaseGrantResponse, error) {
		return c.Grant(c.Ctx(), int64(bench.KeyTTL.Seconds()))
	})
	return &etcd{c: c, conf: conf, lease: lease}, err
}

func (e *etcd) Another() (bench.Library, error) { return connect(e.conf) }

func (e *etcd) Close() { _ = e.c.Close() }

func (e *etcd) Put(ctx context.Context, key string, value []byte) error {
	_, err := e.c.Put(ctx, key, string(value))
	return err
}

// PutTTL uses one lease for all keys, which is the fastest way to give keys a TTL in etcd.
func (e *etcd) PutTTL(ctx context.Context, key string, value []byte) error {
	lease, err := e.lease()
	if err == nil {
		_, err = e.c.Put(ctx, key, string(value), clientv3.WithLease(lease.ID))
	}
	return err
}

// Get reads a key. The read is linearizable, which is the client's default, unless op is
// bench.Stale.
func (e *etcd) Get(ctx context.Context, op bench.Op, key string) error {
	var mode []clientv3.OpOption
	if op == bench.Stale {
		mode = append(mode, clientv3.WithSerializable())
	}
	res, err := e.c.Get(ctx, key, mode...)
	if err == nil && len(res.Kvs) != 1 {
		err = errors.New("the key is not there")
	}
	return err
}

func (e *etcd) Txn(ctx context.Context, keys []string, values [][]byte) error {
	puts := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		puts[i] = clientv3.OpPut(key, string(values[i]))
	}
	_, err := e.c.Txn(ctx).Then(puts...).Commit()
	return err
}

func (e *etcd) Delete(ctx context.Context, key string) error {
	_, err := e.c.Delete(ctx, key)
	return err
}

func (e *etcd) List(ctx context.Context, prefix string, withValues bool) (int, error) {
	options := []clientv3.OpOption{clientv3.WithPrefix()}
	if !withValues {
		options = append(options, clientv3.WithKeysOnly())
	}
	res, err := e.c.Get(ctx, prefix, options...)
	if err != nil {
		return 0, err
	}
	return len(res.Kvs), nil
}

// Lock uses one session for all locks of a holder, which is the fastest way to use etcd's locks.
func (e *etcd) Lock(ctx context.Context, holder int, key string, _ []byte) error {
	session, ok := e.sessions.Load(holder)
	if !ok {
		var err error
		if session, err = concurrency.NewSession(e.c); err != nil {
			return err
		}
		e.sessions.Store(holder, session)
	}
	m := concurrency.NewMutex(session.(*concurrency.Session), key)
	if err := m.Lock(ctx); err != nil {
		return err
	}
	return m.Unlock(ctx)
}

func (e *etcd) Acquire(ctx context.Context, holder int, key string, value []byte) error {
	return e.Lock(ctx, holder, key, value)
}

func (e *etcd) Revision(ctx context.Context, prefix string) (uint64, error) {
	res, err := e.c.Get(ctx, prefix, clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return uint64(res.Header.Revision), nil
}

// Watch does not ask for previous values, although Holdfast always sends them.
func (e *etcd) Watch(ctx context.Context, prefix string, from uint64, fn func(value []byte) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for res := range e.c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(int64(from))) {
		if err := res.Err(); err != nil {
			return err
		}
		for _, event := range res.Events {
			if !fn(event.Kv.Value) {
				return nil
			}
		}
	}
	return errors.Join(errors.New("the watch has ended"), ctx.Err())
}
