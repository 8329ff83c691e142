// Package appload measures the loads of an application through the Go client of any store. Unlike
// `holdfast bench`, it needs no HTTP API, and it can write at one node while it watches another.
package appload

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"
)

// Store is a client of one node. Its methods are called concurrently.
type Store interface {
	Put(ctx context.Context, key string, value []byte) error
	Close()
}

// Getter is a Store that supports Get. A missing key is an error.
type Getter interface {
	Get(ctx context.Context, key string) error
}

// Lister is a Store that supports List. It returns the number of keys that it has read.
type Lister interface {
	List(ctx context.Context, prefix string) (int, error)
}

// Watcher is a Store that supports Notify. It calls fn with the current values under a prefix, and
// then with each new value, until ctx is done. It may repeat values.
type Watcher interface {
	Watch(ctx context.Context, prefix string, fn func(value []byte)) error
}

// KeyWatcher is like Watcher for one key.
type KeyWatcher interface {
	WatchKey(ctx context.Context, key string, fn func(value []byte)) error
}

// Dial returns a new client of the node at an address.
type Dial func(address string) (Store, error)

// Op is a kind of operation.
type Op string

// The kinds of operations.
const (
	Put    Op = "put"
	Get    Op = "get"    // a read with the client's default consistency
	List   Op = "list"   // a read of one prefix
	Notify Op = "notify" // a put that ends when all watchers have it; it needs Goroutines to be 1
)

// Root is the prefix of all keys.
const Root = "app/"

const (
	prefixes      = 1000
	keysPerPrefix = 10
	keys          = prefixes * keysPerPrefix
	valueSize     = 256
)

// Config describes a load.
type Config struct {
	Op         Op
	Address    string
	Goroutines int
	OwnClients bool // each goroutine has its own client
	// Watchers is the number of clients that watch one prefix at WatchAddress during Notify.
	Watchers     int
	WatchAddress string
	WatchKey     bool // they watch one key instead
	Fill         bool // write all keys first

	WarmUp, Duration time.Duration
	PIDs             []int // processes whose CPU time is measured
}

// Run measures a load in a closed loop. It fails if any operation fails.
func Run(ctx context.Context, cfg Config, dial Dial) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.WarmUp+cfg.Duration+time.Minute)
	defer cancel()
	stores := make([]Store, cfg.Goroutines)
	for i := range stores {
		stores[i] = stores[0]
		if i == 0 || cfg.OwnClients {
			s, err := dial(cfg.Address)
			if err != nil {
				return Result{}, err
			}
			defer s.Close()
			stores[i] = s
		}
	}
	if cfg.Fill {
		if err := fill(ctx, stores); err != nil {
			return Result{}, fmt.Errorf("write the initial keys: %w", err)
		}
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	n := newNotifier(cfg.Watchers)
	for range cfg.Watchers {
		watching.Go(func() { fail(fmt.Errorf("a watch has ended: %w", n.watch(ctx, dial, cfg))) })
	}
	return measure(cfg, func(goroutine int) error {
		switch s := stores[goroutine]; cfg.Op {
		case Put:
			return s.Put(ctx, key(rand.IntN(keys)), newValue())
		case Get:
			return s.(Getter).Get(ctx, key(rand.IntN(keys)))
		case List:
			got, err := s.(Lister).List(ctx, prefix(rand.IntN(prefixes)))
			if err == nil && got != keysPerPrefix {
				err = fmt.Errorf("listed %d keys, want %d", got, keysPerPrefix)
			}
			return err
		case Notify:
			return n.notify(ctx, s)
		}
		return fmt.Errorf("unknown operation %q", cfg.Op)
	})
}

// Serve is like Run, for a client in another module. It reads the Config from standard input, and
// writes the Result to standard output, both as JSON.
func Serve(dial Dial) error {
	var cfg Config
	if err := json.NewDecoder(os.Stdin).Decode(&cfg); err != nil {
		return fmt.Errorf("read the load: %w", err)
	}
	res, err := Run(context.Background(), cfg, dial)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(res)
}

func fill(ctx context.Context, stores []Store) error {
	return concurrently(len(stores), func(i int) error {
		for k := i; k < keys; k += len(stores) {
			if err := stores[i].Put(ctx, key(k), newValue()); err != nil {
				return err
			}
		}
		return nil
	})
}

func prefix(n int) string { return fmt.Sprintf(Root+"%03d/", n) }

func key(n int) string { return fmt.Sprintf(Root+"%03d/%d", n/keysPerPrefix, n%keysPerPrefix) }

// newValue returns a random value, so that every put changes its key.
func newValue() []byte {
	value := make([]byte, 0, valueSize)
	for len(value) < valueSize {
		value = binary.LittleEndian.AppendUint64(value, rand.Uint64())
	}
	return value
}
