package applications

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

// TestMain lets the test binary act as an application, with the arguments "application KIND NAME ADDRESSES".
func TestMain(m *testing.M) {
	if len(os.Args) != 5 || os.Args[1] != "application" {
		os.Exit(m.Run())
	}
	k, name, addresses := kind(os.Args[2]), os.Args[3], os.Args[4]
	if k == goClient {
		withOwnClient(addresses).Run(name)
	} else {
		withConsulClient(addresses, k).Run(name)
	}
}

func orExit[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func withOwnClient(addresses string) appload.Survivor {
	dial := func() *client.Client {
		trust := orExit(client.TLS{CAFile: os.Getenv("HOLDFAST_CA_FILE")}.Config())
		return orExit(client.New(client.Config{Addresses: strings.Split(addresses, ","), TLS: trust, Token: os.Getenv("HOLDFAST_TOKEN")}))
	}
	writer, watcher, holder := dial(), dial(), dial()
	return appload.Survivor{
		Put: func(ctx context.Context, key string) error {
			_, _, err := writer.Put(ctx, key, nil)
			return err
		},
		Watch: func(ctx context.Context, key string, saw func([]byte)) error {
			return watcher.Watch(ctx, key, client.Start{Init: true}, func(e client.Event) error {
				saw(e.Record.Value)
				return nil
			})
		},
		Lock: func(ctx context.Context, key string) (<-chan struct{}, error) {
			lock, err := holder.Lock(ctx, key, client.LockOptions{})
			if err != nil {
				return nil, err
			}
			return lock.Lost(), nil
		},
	}
}

// withConsulClient uses Consul's defaults, with the retries of docs/use/failover.md if k asks for them.
func withConsulClient(address string, k kind) appload.Survivor {
	dial := func() *consul.Client {
		config := consul.DefaultConfig()
		config.Address = address
		config.Token = os.Getenv("HOLDFAST_TOKEN")
		config.TLSConfig.CAFile = os.Getenv("HOLDFAST_CA_FILE")
		return orExit(consul.NewClient(config))
	}
	writer, watcher, holder := dial(), dial(), dial()
	var index uint64
	return appload.Survivor{
		Put: func(ctx context.Context, key string) error {
			ctx, cancel := context.WithTimeout(ctx, appload.WriteTimeout)
			defer cancel()
			_, err := writer.KV().Put(&consul.KVPair{Key: key}, new(consul.WriteOptions).WithContext(ctx))
			return err
		},
		Watch: func(_ context.Context, key string, saw func([]byte)) error {
			pair, meta, err := watcher.KV().Get(key, &consul.QueryOptions{WaitIndex: index})
			if err != nil {
				return err
			}
			index = meta.LastIndex
			saw(pair.Value)
			return nil
		},
		Lock: func(_ context.Context, key string) (<-chan struct{}, error) {
			options := &consul.LockOptions{Key: key}
			if k != consulClient {
				options.MonitorRetries = 10
			}
			return orExit(holder.LockOpts(options)).Lock(nil)
		},
	}
}
