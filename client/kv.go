package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Get returns the record stored under key. If the key does not exist, Get returns
// [ErrKeyNotFound] and a valid Meta, whose Index can be passed to [Block] to wait for the
// key.
//
// Without options, the result reflects everything that this client has written or read before,
// whichever server responds, unless the cluster itself has lost that data. See the package
// documentation for the other consistency modes.
func (c *Client) Get(ctx context.Context, key string, opts ...ReadOption) (command.Record, Meta, error) {
	var records recordList
	meta, err := c.readKV(ctx, key, read(opts), &records)
	if err != nil {
		return command.Record{}, meta, err
	}
	if len(records) != 1 {
		return command.Record{}, meta, fmt.Errorf("%s sent %d entries for one key", meta.Address, len(records))
	}
	return records[0], meta, nil
}

// List returns the records of all keys that start with prefix, sorted by key in byte order. The options
// [After], [Before], [Reverse] and [Limit] select a part of them. If no key matches, it returns an empty
// slice and a nil error. Use [Client.Export] to stream a large prefix instead of holding it in memory.
func (c *Client) List(ctx context.Context, prefix string, opts ...ReadOption) ([]command.Record, Meta, error) {
	o := read(opts)
	o.query.Set("recurse", "")
	path, err := keyPath("/v1/kv/", "key", prefix)
	if err != nil {
		return nil, Meta{}, err
	}
	r, records := o.request(path), recordList{}
	r.leading = new(leadingItems)
	a, err := c.doRead(ctx, r, &records)
	if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
		return nil, a.meta, err
	}
	if len(r.leading.records) > 0 {
		records = append(r.leading.records, records...)
	}
	return records, a.meta, nil
}

// Keys returns all keys that start with prefix, in the order of [Client.List] and with its options. If no
// key matches, it returns no keys and a nil error.
//
// If separator is not empty, each key is truncated after the first separator that follows the
// prefix, and duplicates are removed. With the separator "/", this lists one level of a directory
// tree.
func (c *Client) Keys(ctx context.Context, prefix, separator string, opts ...ReadOption) ([]string, Meta, error) {
	o := read(opts)
	o.query.Set("keys", "")
	o.query.SetNonEmpty("separator", separator)
	var keys []string
	meta, err := c.readKV(ctx, prefix, o, &keys)
	if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
		return nil, meta, err
	}
	return keys, meta, nil
}

// Count returns the number of keys that start with prefix. Its cost does not depend on that number.
func (c *Client) Count(ctx context.Context, prefix string, opts ...ReadOption) (uint64, Meta, error) {
	o := read(opts)
	o.query.Set("count", "")
	var size struct{ Keys *uint64 } // a pointer, because a response with only zero values would seem not to be from Holdfast
	meta, err := c.readKV(ctx, prefix, o, &size)
	if size.Keys == nil || err != nil {
		return 0, meta, err
	}
	return *size.Keys, meta, nil
}

func (c *Client) readKV(ctx context.Context, key string, o readOptions, v any) (Meta, error) {
	path, err := keyPath("/v1/kv/", "key", key)
	if err != nil {
		return Meta{}, err
	}
	a, err := c.doRead(ctx, o.request(path), v)
	return a.meta, err
}

// doRead is like do, but converts a 404 response that has an index to ErrKeyNotFound, and
// returns the metadata of that response.
func (c *Client) doRead(ctx context.Context, r request, v any) (responseInfo, error) {
	a, err := c.do(ctx, r, v)
	if missing := notFoundMeta(err); missing != nil {
		return responseInfo{meta: *missing}, command.ErrKeyNotFound
	}
	if err == nil {
		err = checkOrder(r, a.meta)
	}
	return a, err
}

// checkOrder returns an error if a node has ignored the option Before or Reverse.
func checkOrder(r request, m Meta) error {
	if m.statesOrder || !(r.query.Has("before") || r.query.Has("reverse")) {
		return nil
	}
	return tooOldError(m, "the node cannot list a range or in reverse")
}

// Put stores value under key and reports whether it did. It returns false and a nil error if the
// condition of [CAS], [Acquire] or [Release] was not met. When Put returns true, the write is on
// disk on a majority of the voters.
//
// If the error is [ErrOutcomeUnknown], the write may or may not have happened. Use [Once]
// to have the client retry in that case.
func (c *Client) Put(ctx context.Context, key string, value []byte, opts ...WriteOption) (bool, Meta, error) {
	return c.writeKV(ctx, write(opts).request(http.MethodPut, value), key)
}

// Delete deletes key. Deleting a key that does not exist succeeds. Delete returns false and a nil
// error if the condition of [CAS] was not met. Its durability and errors are the same as for
// [Client.Put].
func (c *Client) Delete(ctx context.Context, key string, opts ...WriteOption) (bool, Meta, error) {
	return c.writeKV(ctx, write(opts).request(http.MethodDelete, nil), key)
}

// DeleteTree atomically deletes all keys that start with prefix. An empty prefix deletes every key
// in the store.
func (c *Client) DeleteTree(ctx context.Context, prefix string, opts ...WriteOption) (Meta, error) {
	o := write(opts)
	o.query.Set("recurse", "")
	_, meta, err := c.writeKV(ctx, o.request(http.MethodDelete, nil), prefix)
	return meta, err
}

func (c *Client) writeKV(ctx context.Context, r request, key string) (bool, Meta, error) {
	var err error
	if r.path, err = keyPath("/v1/kv/", "key", key); err != nil {
		return false, Meta{}, err
	}
	var ok bool
	a, err := c.do(ctx, r, &ok)
	if err == nil && ok && !a.hasTTL && r.query.Has("ttl") {
		err = fmt.Errorf("%s has written the key without its TTL, because its version does not support TTLs", a.meta.Address)
	}
	return ok, a.meta, err
}

// keyPath appends a key or prefix to an API route. It rejects a leading slash, because the server
// would drop it and access a different key. The error message refers to the key by the name passed
// as what.
func keyPath(route, what, key string) (string, error) {
	if strings.HasPrefix(key, "/") {
		return "", leadingSlashError(what, key)
	}
	return route + key, nil
}
