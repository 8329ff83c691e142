// Etcdclient benchmarks etcd through etcd's Go client, as `holdfast bench --client` does for
// Holdfast. `make peers` builds it for `make bench-peers`. It reads a bench.Config as JSON from
// standard input, and writes the bench.Result to standard output. If gRPC has its own port, pass
// its URL as an argument.
//
// The command is a separate module, so that nothing else depends on etcd's client.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfast-db/holdfast/internal/devtools/bench"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	var cfg bench.Config
	if err := json.NewDecoder(os.Stdin).Decode(&cfg); err != nil {
		return fmt.Errorf("read the load: %w", err)
	}
	conf := clientv3.Config{Endpoints: cfg.Addresses, DialTimeout: 5 * time.Second}
	if len(os.Args) > 1 { // a node of make bench-peers, with a self-signed certificate
		conf.Endpoints, conf.TLS = os.Args[1:], &tls.Config{InsecureSkipVerify: true}
	}
	c, err := clientv3.New(conf)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	cfg.Library = etcd{c}
	res, err := bench.Run(context.Background(), cfg)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(res)
}

// etcd adapts etcd's client to package bench.
type etcd struct{ c *clientv3.Client }

func (e etcd) Put(ctx context.Context, key string, value []byte) error {
	_, err := e.c.Put(ctx, key, string(value))
	return err
}

// Get reads a key. The read is linearizable, which is the client's default, unless op is
// bench.Stale.
func (e etcd) Get(ctx context.Context, op bench.Op, key string) error {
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
