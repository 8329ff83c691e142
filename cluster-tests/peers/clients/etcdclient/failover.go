package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

// survive runs the application of make failover-test. It is tuned for failover: its watch requires a
// leader, and its keepalive has the shortest interval that gRPC allows.
func survive(name string, endpoints []string) error {
	var writer, watcher, holder *clientv3.Client
	for _, c := range []**clientv3.Client{&writer, &watcher, &holder} {
		var err error
		*c, err = clientv3.New(clientv3.Config{Endpoints: endpoints, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second})
		if err != nil {
			return err
		}
	}
	next := int64(1)
	appload.Survivor{
		Put: func(ctx context.Context, key string) error {
			ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), appload.WriteTimeout)
			defer cancel()
			_, err := writer.Put(ctx, key, "")
			return err
		},
		Watch: func(ctx context.Context, key string, saw func([]byte)) (err error) {
			for res := range watcher.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithRev(next)) {
				err = res.Err()
				for _, event := range res.Events {
					next = event.Kv.ModRevision + 1
					saw(event.Kv.Value)
				}
			}
			return err
		},
		Lock: func(ctx context.Context, key string) (<-chan struct{}, error) {
			session, err := concurrency.NewSession(holder, concurrency.WithTTL(15)) // the default of the other clients
			if err != nil {
				return nil, err
			}
			return session.Done(), concurrency.NewMutex(session, key).Lock(ctx)
		},
	}.Run(name)
	return nil
}
