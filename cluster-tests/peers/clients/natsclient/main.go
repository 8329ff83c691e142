// Natsclient runs a load of package appload on a NATS key-value bucket with three replicas. `make
// peers` builds it for `make bench-peers`.
//
// The load goes to the bucket's leader, whichever server it names. Each server's name must be its
// client address.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

func main() {
	if err := appload.Serve(dialLeader); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// bucket adapts the client of NATS to package appload.
type bucket struct {
	*nats.Conn
	kv jetstream.KeyValue
}

func (b bucket) Put(ctx context.Context, key string, value []byte) error {
	_, err := b.kv.Put(ctx, key, value)
	return err
}

// dialLeader connects to the bucket's leader. It retries while a new cluster starts.
func dialLeader(address string) (appload.Store, error) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		conn, err := nats.Connect(address)
		if err == nil {
			b, leader := bucket{Conn: conn}, ""
			if b.kv, leader, err = open(conn); leader == address {
				return b, nil
			} else if leader != "" {
				address = leader
			}
			conn.Close()
		}
		if time.Now().After(deadline) {
			return nil, errors.Join(errors.New("the bucket has no leader"), err)
		}
	}
}

// open creates the bucket if necessary, and returns it with the name of its leader.
func open(conn *nats.Conn) (jetstream.KeyValue, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, "", err
	}
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "bench", Replicas: 3, Storage: jetstream.FileStorage})
	if err != nil {
		return nil, "", err
	}
	stream, err := js.Stream(ctx, "KV_bench")
	if err != nil {
		return nil, "", err
	}
	return kv, stream.CachedInfo().Cluster.Leader, nil
}
