package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func main() {
	c, err := client.New(client.Config{Addresses: []string{"127.0.0.1:8500", "127.0.0.1:8501"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// Create the key if it does not exist. Once adds an idempotency key, which makes retries safe.
	created, _, err := c.Put(ctx, "app/colour", []byte("green"), client.CAS(0), client.Once())
	if err != nil {
		log.Fatal(err)
	}
	switch rec, meta, err := c.Get(ctx, "app/colour", client.Consistent()); {
	case errors.Is(err, command.ErrKeyNotFound):
		fmt.Println("the key was deleted")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Printf("%s at revision %d, from %s; created: %v\n", rec.Value, rec.ModifyRevision, meta.Node, created)
	}

	// Wait for the lock. Do the work under the lock's context, which is cancelled if the lock is lost.
	lock, err := c.Lock(ctx, "locks/backup", client.LockOptions{Name: "nightly backup"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("locked with fencing token", lock.Fence)
	if err := lock.Unlock(ctx); err != nil {
		log.Fatal(err)
	}

	// Watch a prefix until ctx is done. The watch resumes at another node if its node fails.
	err = c.Watch(ctx, "app/", client.Start{}, func(e client.Event) error {
		fmt.Println(e.Op, e.Record.Key)
		return nil
	})
	fmt.Println("watch stopped:", err)
}
