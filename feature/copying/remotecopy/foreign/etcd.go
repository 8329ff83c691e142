package foreign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

const (
	// etcd limits a page only by its number of keys. To get pages of about etcdPageBytes, the limit
	// is adjusted based on the size of the previous page.
	etcdPageBytes                    = 4 << 20
	etcdMinPageKeys, etcdMaxPageKeys = 16, 4096
	// etcdListAttempts is the maximum number of times that a listing starts if compactions keep
	// interrupting it.
	etcdListAttempts = 3
)

// etcd is a Store for a key prefix in etcd.
type etcd struct {
	link  *remotecopy.Link
	names Names
	dir   string
	// token is the result of the last login: nil before the first, and empty if authentication is disabled.
	token atomic.Pointer[string]
	// cluster is the ID of the etcd cluster that sent the first response.
	cluster atomic.Uint64
	newest  highWater

	mu    sync.Mutex
	watch *etcdWatch // nil unless a mirror follows the store
}

// withRange sets the key range of an etcd request, and returns the request. The range runs from the
// given key to the end of the store's prefix.
func (e *etcd) withRange(from string, request object) object {
	end := []byte(e.names.Prefix)
	if len(end) == 0 {
		end = []byte{0} // etcd's notation for no upper bound
	} else {
		end[len(end)-1]++ // cannot overflow, because UTF-8 never contains 0xff
	}
	request["key"], request["range_end"] = []byte(cmp.Or(from, "\x00")), end
	return request
}

// header returns the response header for etcd's newest state. It fails if revision is nonzero and
// cannot be read, or if the address now leads to another cluster.
func (e *etcd) header(ctx context.Context, revision uint64) (etcdHeader, error) {
	r, err := e.readRange(ctx, object{"key": []byte(e.names.Prefix + "-"), "count_only": true, "revision": revision})
	return r.Header, err
}

// readRange sends a range request, and checks that the response comes from the same etcd cluster as earlier ones.
func (e *etcd) readRange(ctx context.Context, request object) (r etcdRange, err error) {
	err = e.callKV(ctx, "/v3/kv/range", request, &r, &r.Header)
	return r, err
}

// callKV is like call, but for KV requests. h must point to the header within response. callKV
// checks the header and records its revision.
func (e *etcd) callKV(ctx context.Context, path string, request, response any, h *etcdHeader) error {
	observe := e.newest.expect(e.link)
	if err := e.call(ctx, path, request, response); err != nil {
		return err
	}
	if err := e.checkHeader(*h); err != nil {
		return err
	}
	observe(h.Revision)
	return nil
}

func (e *etcd) checkHeader(h etcdHeader) error {
	if h.Revision == 0 {
		return e.link.Failed(errors.New("the response has no revision, so it does not come from etcd"))
	}
	if !e.cluster.CompareAndSwap(0, h.Cluster) && e.cluster.Load() != h.Cluster {
		return command.ErrInvalidJob.With("a different cluster now responds at this address: etcd %x, expected %x", h.Cluster, e.cluster.Load())
	}
	return nil
}

// Info implements remotecopy.Store.
func (e *etcd) Info(ctx context.Context) (remotecopy.Info, error) {
	h, err := e.header(ctx, 0)
	return remotecopy.Info{
		Cluster: fmt.Sprintf("etcd %x", h.Cluster), Scope: e.names.Scope, Revision: h.Revision, NoFlags: true,
		Index: h.Revision, Interruptions: e.link.Interruptions(),
		LockPause: time.Minute, // the default TTL of etcd's lock clients
	}, err
}

// Snapshot implements remotecopy.Store. If etcd compacts the revision while it is read, the listing restarts at the newest one.
func (e *etcd) Snapshot(ctx context.Context, look remotecopy.SnapshotOptions) (*remotecopy.Snapshot, error) {
	for attempt := 1; ; attempt++ {
		h, err := e.header(ctx, 0)
		if err != nil {
			return nil, err
		}
		revision := cmp.Or(look.Revision, h.Revision)
		spool, err := e.list(ctx, object{"revision": revision}, revision)
		switch {
		case err == nil:
			return spool.As(remotecopy.EndOf(revision), func(ctx context.Context, _ string) (*remotecopy.Spool, error) {
				return e.list(ctx, object{"keys_only": true}, revision) // at the newest revision, which cannot be compacted
			}), nil
		case !errors.Is(err, command.ErrCompacted) || look.Revision != 0:
			return nil, err
		case attempt == etcdListAttempts:
			return nil, e.link.Failed(errors.New("etcd keeps compacting its history before the prefix is read; keep more history, or use a longer prefix"))
		}
	}
}

// list reads the prefix page by page with the given range options. It leaves out keys that were
// created after the revision createdBy.
func (e *etcd) list(ctx context.Context, options object, createdBy uint64) (*remotecopy.Spool, error) {
	return remotecopy.NewSpool(e.dir, func(add func(remotecopy.Item) error) error {
		add = e.names.Adding(add)
		for from, limit := e.names.Prefix, etcdMinPageKeys; ; {
			options["limit"] = limit
			page, err := e.readRange(ctx, e.withRange(from, options))
			if err != nil {
				return err
			}
			if n := uint64(len(page.KVs)); (page.More && n == 0) || (!page.More && n < page.Count) {
				return e.link.Failed(fmt.Errorf("the range response is incomplete: it has %d of %d keys", n, page.Count))
			}
			size := 1
			for _, kv := range page.KVs {
				if kv.Created <= createdBy {
					if err := add(kv.item()); err != nil {
						return err
					}
				}
				from, size = string(kv.Key)+"\x00", size+len(kv.Key)+len(kv.Value)
			}
			if !page.More {
				return nil
			}
			limit = min(max(etcdPageBytes/(size/limit+1), etcdMinPageKeys), 2*limit, etcdMaxPageKeys)
		}
	})
}

// Apply implements remotecopy.Store.
func (e *etcd) Apply(ctx context.Context, b remotecopy.Batch) (remotecopy.Applied, error) {
	if _, err := e.header(ctx, 0); err != nil {
		return remotecopy.Applied{}, err
	}
	return applyInTransactions(b.Items, func(items []remotecopy.Item) error {
		var conditions, writes []object
		for _, it := range items {
			key := []byte(e.names.toForeign(it.Key))
			if b.Touch {
				conditions = append(conditions, object{"key": key, "target": "MOD", "result": "GREATER", "mod_revision": 0})
				writes = append(writes, object{"request_put": object{"key": key, "ignore_value": true, "ignore_lease": true}})
				continue
			}
			if b.Mirror == "" {
				conditions = append(conditions, object{"key": key, "target": "MOD", "mod_revision": it.Revision})
			}
			if it.Deleted {
				writes = append(writes, object{"request_delete_range": object{"key": key}})
			} else {
				writes = append(writes, object{"request_put": object{"key": key, "value": it.Value}})
			}
		}
		var r struct {
			Header    etcdHeader
			Succeeded bool
			Responses []struct{}
		}
		switch err := e.callKV(ctx, "/v3/kv/txn", object{"compare": conditions, "success": writes}, &r, &r.Header); {
		case err != nil || (r.Succeeded && len(r.Responses) == len(writes)):
			return err
		case r.Succeeded || len(conditions) == 0:
			return e.link.Failed(errUnconfirmedWrite)
		case len(items) > 1 || b.Touch:
			return rejection("")
		}
		return e.conflictUnlessApplied(ctx, &items[0])
	})
}

// conflictUnlessApplied handles an item whose condition has failed. It returns nil if the key
// already has the desired state, for example from an earlier attempt. Otherwise it returns a
// rejection without a reason, which stands for a conflict.
func (e *etcd) conflictUnlessApplied(ctx context.Context, it *remotecopy.Item) error {
	now, err := e.readRange(ctx, object{"key": []byte(e.names.toForeign(it.Key))})
	if err != nil {
		return err
	}
	alreadyDeleted := it.Deleted && len(now.KVs) == 0
	alreadyWritten := !it.Deleted && len(now.KVs) == 1 &&
		it.Content().Without(command.AttrFlags|command.AttrLifetime).Equal(command.Content{Value: now.KVs[0].Value})
	if alreadyDeleted || alreadyWritten {
		return nil
	}
	return rejection("")
}

// LeftBehind implements Store.
func (e *etcd) LeftBehind(ctx context.Context) []string {
	left := leftovers{}
	var all struct {
		Leases []struct {
			ID int64 `json:",string"`
		}
		Users, Roles []string
	}
	for kind, path := range map[string]string{"leases": "/v3/lease/leases", "users": "/v3/auth/user/list", "roles": "/v3/auth/role/list"} {
		left.unknown(kind, e.call(ctx, path, object{}, &all))
	}
	for _, lease := range all.Leases {
		left.add("leases", fmt.Sprintf("%016x", lease.ID))
	}
	for kind, names := range map[string][]string{"users": all.Users, "roles": all.Roles} {
		for _, name := range names {
			left.add(kind, name)
		}
	}
	return left.lines()
}
