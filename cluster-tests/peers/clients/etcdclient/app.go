package main

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// appStore adapts etcd's client to package appload.
type appStore struct{ *etcd }

func dialApp(address string) (appload.Store, error) {
	conf := clientv3.Config{Endpoints: []string{address}, DialTimeout: 5 * time.Second}
	if strings.HasPrefix(address, "https://") { // a node of the benchmarks, with a self-signed certificate
		conf.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	e, err := connect(conf)
	return appStore{e}, err
}

func (s appStore) Get(ctx context.Context, key string) error { return s.etcd.Get(ctx, bench.Get, key) }

func (s appStore) List(ctx context.Context, prefix string) (int, error) {
	return s.etcd.List(ctx, prefix, true)
}

func (s appStore) Watch(ctx context.Context, prefix string, fn func(value []byte)) error {
	current, err := s.c.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	for _, kv := range current.Kvs {
		fn(kv.Value)
	}
	return s.etcd.Watch(ctx, prefix, uint64(current.Header.Revision)+1, func(value []byte) bool { fn(value); return true })
}
