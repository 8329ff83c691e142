package foreign

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/move"
)

const (
	// etcd bounds a page by keys alone, so their number follows the size of the page before.
	etcdPageBytes               = 4 << 20
	etcdLeastKeys, etcdMostKeys = 16, 4096
	// etcdCatchUp is how long a watch is given for changes that are there already: etcd looks every 100 ms.
	etcdCatchUp = 500 * time.Millisecond
)

// etcd is a prefix of etcd's keys.
type etcd struct {
	link  *move.Link
	names Names
	dir   string
	token atomic.Value // string
	// cluster is the ID of the one that answered first.
	cluster atomic.Uint64
}

// under completes a request for the keys of the prefix from one on.
func (e *etcd) under(from string, request object) object {
	end := []byte(e.names.Prefix)
	if len(end) == 0 {
		end = []byte{0} // which means that there is no end
	} else {
		end[len(end)-1]++ // text has no 0xff
	}
	request["key"], request["range_end"] = []byte(cmp.Or(from, "\x00")), end
	return request
}

// header is that of the newest state. It fails when a revision other than 0 cannot be read, and when the address
// has come to lead to another cluster.
func (e *etcd) header(ctx context.Context, revision uint64) (etcdHeader, error) {
	var r etcdRange
	err := e.call(ctx, "/v3/kv/range", object{"key": []byte(e.names.Prefix + "-"), "count_only": true, "revision": revision}, &r)
	if err == nil && r.Header.Revision == 0 {
		err = e.link.Failed(errors.New("it does not answer as etcd would"))
	}
	if id := r.Header.Cluster; err == nil && !e.cluster.CompareAndSwap(0, id) && e.cluster.Load() != id {
		err = command.ErrInvalidJob.With("another cluster answers than at first: etcd %x, not %x", id, e.cluster.Load())
	}
	return r.Header, err
}

// Info implements move.Store.
func (e *etcd) Info(ctx context.Context) (move.Info, error) {
	h, err := e.header(ctx, 0)
	return move.Info{Cluster: fmt.Sprintf("etcd %x", h.Cluster), Scope: e.names.Scope, Revision: h.Revision, NoFlags: true}, err
}

// Snapshot implements move.Store.
func (e *etcd) Snapshot(ctx context.Context, look move.Look) (*move.Snapshot, error) {
	h, err := e.header(ctx, 0)
	if err != nil {
		return nil, err
	}
	revision := cmp.Or(look.Revision, h.Revision)
	spool, err := move.NewSpool(e.dir, func(add func(move.Item) error) error { return e.each(ctx, revision, e.names.Adding(add)) })
	if err != nil {
		return nil, err
	}
	return spool.As(move.EndOf(revision)), nil
}

func (e *etcd) each(ctx context.Context, revision uint64, add func(move.Item) error) error {
	for from, limit := e.names.Prefix, etcdLeastKeys; ; {
		var page etcdRange
		if err := e.call(ctx, "/v3/kv/range", e.under(from, object{"limit": limit, "revision": revision}), &page); err != nil {
			return err
		}
		size := 1
		for _, kv := range page.KVs {
			if err := add(kv.item()); err != nil {
				return err
			}
			from, size = string(kv.Key)+"\x00", size+len(kv.Key)+len(kv.Value)
		}
		if !page.More {
			return nil
		}
		limit = min(max(etcdPageBytes/(size/limit+1), etcdLeastKeys), 2*limit, etcdMostKeys)
	}
}

// Changes implements move.Store, by a watch that ends with its first events. etcd never splits a revision among them.
func (e *etcd) Changes(ctx context.Context, q move.ChangeQuery) (move.Changes, error) {
	c := move.Changes{Reached: q.After}
	h, err := e.header(ctx, 0)
	if err != nil {
		return c, err
	}
	if h.Revision < q.After.Revision {
		return c, command.ErrCompacted.With("etcd has gone back from revision %d to %d", q.After.Revision, h.Revision)
	}
	start := q.After.Revision
	if q.After.IsEnd() {
		start++
	}
	if start > h.Revision && q.Wait == 0 {
		return c, nil
	}
	watching, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	request := object{"create_request": e.under(e.names.Prefix, object{"start_revision": start})}
	err = e.stream(watching, "/v3/watch", request, func(d *json.Decoder) error {
		for {
			if done, err := e.takeEvents(d, &q, &c); done || err != nil {
				return err
			}
			// Only silence ends the wait: events that have begun to arrive may take their time.
			silence := time.AfterFunc(max(q.Wait, etcdCatchUp), func() { cancel(errSilence) })
			d.More()
			silence.Stop()
		}
	})
	if err != nil && context.Cause(watching) != errSilence {
		return c, err
	}
	c.More = c.More || err == nil && c.Reached.Revision < h.Revision
	// A watch from the very revision that was compacted is not refused, and may lack its deletes.
	_, err = e.header(ctx, start-1)
	return c, err
}

var errSilence = errors.New("nothing has changed")

// takeEvents reads one answer of a watch, and reports whether it had events.
func (e *etcd) takeEvents(d *json.Decoder, q *move.ChangeQuery, c *move.Changes) (bool, error) {
	var answer struct {
		Error  struct{ Message string }
		Result struct {
			Canceled  bool
			Reason    string `json:"cancel_reason"`
			Compacted uint64 `json:"compact_revision,string"`
			Events    []struct {
				Type string
				KV   etcdKV
			}
		}
	}
	switch err := e.decode(d, &answer); {
	case err != nil:
		return false, err
	case answer.Result.Compacted != 0:
		return false, command.ErrCompacted.With("etcd keeps revisions from %d on", answer.Result.Compacted)
	case answer.Result.Canceled || answer.Error.Message != "":
		return false, e.failure(answer.Result.Reason + answer.Error.Message)
	}
	var at command.Position
	for _, event := range answer.Result.Events {
		if at.K++; event.KV.Revision != at.Revision {
			at = command.Position{Revision: event.KV.Revision}
		}
		it, ours := event.KV.item(), false
		it.Deleted = event.Type == "DELETE"
		if it.Key, ours = e.names.ours(it.Key); ours && q.After.Before(at) && !c.Add(q, at, it) {
			return true, nil
		}
	}
	if at.Revision != 0 {
		c.Reached = move.EndOf(at.Revision)
	}
	return at.Revision != 0, nil
}

// Apply implements move.Store.
func (e *etcd) Apply(ctx context.Context, b move.Batch) (move.Applied, error) {
	if _, err := e.header(ctx, 0); err != nil {
		return move.Applied{}, err
	}
	return applyInTransactions(b.Items, func(items []move.Item) error {
		var conditions, writes []object
		for _, it := range items {
			key := []byte(e.names.theirs(it.Key))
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
		var answer struct{ Succeeded bool }
		switch err := e.call(ctx, "/v3/kv/txn", object{"compare": conditions, "success": writes}, &answer); {
		case err != nil || answer.Succeeded:
			return err
		case len(items) > 1 || b.Touch:
			return refusal("")
		}
		return e.unlessThere(ctx, &items[0])
	})
}

// unlessThere is the conflict of an item whose condition failed, unless the key is as wanted: by an earlier try, say.
func (e *etcd) unlessThere(ctx context.Context, it *move.Item) error {
	var now etcdRange
	if err := e.call(ctx, "/v3/kv/range", object{"key": []byte(e.names.theirs(it.Key))}, &now); err != nil {
		return err
	}
	if it.Deleted && len(now.KVs) == 0 || !it.Deleted && len(now.KVs) == 1 && bytes.Equal(now.KVs[0].Value, it.Value) {
		return nil
	}
	return refusal("")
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
