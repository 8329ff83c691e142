package client_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// fence acquires and releases a lock, and returns its fencing token.
func fence(t *testing.T, c *client.Client, key string) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	none := time.Duration(0)
	l, err := c.Lock(ctx, key, client.LockOptions{LockDelay: &none})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	return l.Fence
}

func TestLock_FenceAlwaysIncreases(t *testing.T) {
	long.Skip(t)
	c := exampleClient()
	defer c.Close()
	ctx := t.Context()
	const key = "fenced/lock"
	last := uint64(0)
	higher := func(after string) {
		t.Helper()
		now := fence(t, c, key)
		if now <= last {
			t.Errorf("after %s the fence is %d, and was %d", after, now, last)
		}
		last = now
	}
	higher("nothing")
	stream, _, err := c.Snapshot(ctx)
	if err != nil {
		t.Fatal(err)
	}
	file, err := io.ReadAll(stream)
	if err != nil || stream.Close() != nil {
		t.Fatal(err)
	}
	higher("another holder")
	higher("another holder")
	if _, err := c.DeleteTree(ctx, "fenced/"); err != nil {
		t.Fatal(err)
	}
	higher("a delete")
	if _, err := c.Restore(ctx, bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	higher("a restore")
}

// A lock without LockOptions.Value preserves the key's value and flags, even if they change
// concurrently.
func TestLock_PreservesValueAndFlags(t *testing.T) {
	long.Skip(t)
	c := exampleClient()
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	const key = "kept/web"
	holds := func(when, want string) {
		t.Helper()
		rec, _, err := c.Get(ctx, key, client.Consistent())
		if err != nil || string(rec.Value) != want || rec.Flags != 9 {
			t.Errorf("%s it holds %.20q with flags %d, want %.20q: %v", when, rec.Value, rec.Flags, want, err)
		}
	}
	if _, _, err := c.Put(ctx, key, []byte("port 80"), client.Flags(9)); err != nil {
		t.Fatal(err)
	}
	none := time.Duration(0)
	l, err := c.Lock(ctx, key, client.LockOptions{LockDelay: &none})
	if err != nil {
		t.Fatal(err)
	}
	holds("locked", "port 80")
	if err := l.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	holds("free again", "port 80")

	// One goroutine increments a counter in the key while another locks and unlocks it. No
	// increment may be lost.
	counted := make(chan uint64)
	stop, end := context.WithCancel(ctx)
	go func() {
		n := uint64(0)
		for ; stop.Err() == nil; n++ {
			rec, _, err := c.Get(ctx, key, client.Consistent())
			if want := fmt.Sprint("count ", n); err != nil || (n > 0 && string(rec.Value) != want) {
				t.Errorf("it holds %q, want %q: %v", rec.Value, want, err)
				break
			}
			if _, _, err := c.Put(ctx, key, fmt.Append(nil, "count ", n+1), client.Flags(9)); err != nil {
				t.Error(err)
				break
			}
		}
		counted <- n
	}()
	for range 20 {
		fence(t, c, key)
	}
	end()
	holds("in the end", fmt.Sprint("count ", <-counted))

	if _, _, err := c.Put(ctx, key, make([]byte, 450_000), client.Flags(9)); err != nil {
		t.Fatal(err)
	}
	fence(t, c, key)
	holds("after that", string(make([]byte, 450_000)))
}
