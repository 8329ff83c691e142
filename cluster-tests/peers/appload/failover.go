package appload

import (
	"context"
	"fmt"
	"time"
)

// The keys of make failover-test. An application appends its name to the prefixes.
const (
	WatchedKey  = "app/config/n"
	WritePrefix = "app/beat/"
	LockPrefix  = "app/lock/"
)

// WriteTimeout is the deadline that an application gives a write if its client library has none.
const WriteTimeout = 5 * time.Second

// Survivor is an application of make failover-test. Each function should have its own client, so that
// one does not find a failure for another.
type Survivor struct {
	Put   func(ctx context.Context, key string) error
	Watch func(ctx context.Context, key string, saw func(value []byte)) error
	Lock  func(ctx context.Context, key string) (lost <-chan struct{}, err error)
}

// Run writes, watches and holds a lock until the process is killed. It prints each event as
// "ACTIVITY ok [VALUE]" or "ACTIVITY error MESSAGE".
func (s Survivor) Run(name string) {
	ctx := context.Background()
	go func() {
		lost, err := s.Lock(ctx, LockPrefix+name)
		if err != nil {
			fmt.Println("lock error", err)
			return
		}
		fmt.Println("lock ok")
		<-lost
		fmt.Println("lock error lost")
	}()
	go keepTrying("watch", func() error {
		return s.Watch(ctx, WatchedKey, func(value []byte) { fmt.Printf("watch ok %s\n", value) })
	})
	keepTrying("put", func() error {
		err := s.Put(ctx, WritePrefix+name)
		if err == nil {
			fmt.Println("put ok")
		}
		return err
	})
}

// keepTrying calls step up to four times a second, and prints its errors.
func keepTrying(activity string, step func() error) {
	for range time.Tick(250 * time.Millisecond) {
		if err := step(); err != nil {
			fmt.Printf("%s error %q\n", activity, err)
		}
	}
}
