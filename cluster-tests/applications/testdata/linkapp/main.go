// Linkapp does with the Go client what link.sh does with the CLI. It must also build with earlier releases.
//
// Usage: linkapp NAME ADDRESSES
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
)

func main() {
	ctx, name := context.Background(), os.Args[1]
	trust, err := client.TLS{CAFile: os.Getenv("HOLDFAST_CA_FILE")}.Config()
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Config{Addresses: strings.Split(os.Args[2], ","), TLS: trust, Token: os.Getenv("HOLDFAST_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		lock, err := c.Lock(ctx, "app/lock/"+name, client.LockOptions{})
		report("lock", err)
		if err == nil {
			<-lock.Lost()
			report("lock", context.Cause(lock.Context()))
		}
	}()
	for range time.Tick(time.Second) {
		value, _ := os.ReadFile("value") // exists only for large transfers
		_, _, err := c.Put(ctx, "app/beat/"+name, value)
		report("put", err)
		if len(value) > 0 {
			_, _, err = c.Get(ctx, "app/beat/"+name)
			report("get", err)
		}
	}
}

func report(activity string, err error) {
	if err != nil {
		fmt.Printf("%s error %q\n", activity, err)
	} else {
		fmt.Println(activity, "ok")
	}
}
