package foreign

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// consul is a Store for a prefix of Consul's KV store. Consul keeps no history, so a mirror waits
// for the prefix's index to change and then compares all keys again.
type consul struct {
	link  *remotecopy.Link
	names Names
	dir   string
	// counted is the last time at which Changes counted all keys and found the number that the
	// mirror's position records. See recountEvery.
	counted atomic.Pointer[time.Time]
	// confirmed is the last position that a query found unchanged.
	confirmed atomic.Pointer[confirmation]
	newest    highWater
}

// confirmation records that a revision was the store's newest at a given time.
type confirmation struct {
	revision uint64
	at       time.Time
}

// consulWait is the duration of a mirror's blocking queries. Each query makes Consul's leader load the whole prefix.
const consulWait = 10 * time.Second

// recountEvery is how often Changes counts all keys under the prefix, to detect deletes that
// Consul's index for the prefix does not show. The index drops back when Consul removes the
// tombstones of deleted keys after 15 minutes, and deleting a parent prefix leaves no tombstone
// under the mirrored prefix. A position therefore records the number of keys in its Lineage field,
// and Changes compares the new count with that number.
const recountEvery = time.Minute

func lineageOf(keys uint64) []byte { return binary.AppendUvarint(nil, keys) }

// consulEntry is a KV entry, as encoded in Consul's API and in its snapshots.
type consulEntry struct {
	Key, Session       string
	Value              []byte
	Flags, ModifyIndex uint64
	// Namespace and Partition are set by Consul Enterprise.
	Namespace, Partition string
}

// consulSession is a session, as encoded in Consul's API and in its snapshots.
type consulSession struct {
	ID        string
	Behavior  command.Behavior
	TTL       string
	LockDelay time.Duration
}

// item converts the entry, given the known sessions by their IDs.
func (e *consulEntry) item(sessions map[string]consulSession) remotecopy.Item {
	s, known := sessions[e.Session]
	return remotecopy.Item{
		Key: e.Key, Value: e.Value, Flags: e.Flags, Revision: e.ModifyIndex,
		Locked: e.Session != "", Ephemeral: s.Behavior == command.BehaviorDelete, MaybeEphemeral: e.Session != "" && !known,
	}
}

// sessions returns the sessions that the token may read, by their IDs.
func (c *consul) sessions(ctx context.Context) (map[string]consulSession, error) {
	res, err := c.do(ctx, http.MethodGet, "/v1/session/list?consistent", nil)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	all := map[string]consulSession{}
	switch res.StatusCode {
	case http.StatusOK:
		err = eachListed(c.link, json.NewDecoder(res.Body), func(s consulSession) error { all[s.ID] = s; return nil })
	case http.StatusForbidden, http.StatusNotFound:
	default:
		err = c.failure(res, responseText(res))
	}
	return all, err
}

func (c *consul) do(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	return c.link.Do(ctx, method, path, map[string]string{"X-Consul-Token": c.link.Credentials.Token}, body)
}

func escapedPath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// validInPath reports whether a key can be used in a URL path. Consul redirects requests for other
// keys, and accepts those keys only in transactions.
func validInPath(key string) bool {
	return key == "" || path.Clean("/kv/"+key) == "/kv/"+strings.TrimSuffix(key, "/")
}

// responseText returns the start of a response body, with whitespace collapsed.
func responseText(res *http.Response) string {
	b, _ := io.ReadAll(io.LimitReader(res.Body, 512))
	return strings.Join(strings.Fields(string(b)), " ")
}

func (c *consul) failure(res *http.Response, text string) error {
	if res.StatusCode == http.StatusForbidden {
		return remotecopy.Forbidden("at %v: %s", c.link.Endpoint, text)
	}
	return c.link.Failed(fmt.Errorf("%s: %s", res.Status, text))
}

// isFiltered reports whether Consul has left out results that the token may not read.
func isFiltered(res *http.Response) bool {
	return res.Header.Get("X-Consul-Results-Filtered-By-Acls") == "true"
}

// read makes a consistent read of a key or prefix. If there are results and use is not nil, it
// calls use to decode them.
func (c *consul) read(ctx context.Context, key, query string, use func(*json.Decoder) error) (at remotecopy.HistoryPoint, h http.Header, err error) {
	res, err := c.do(ctx, http.MethodGet, escapedPath("/v1/kv/"+key)+"?consistent"+query, nil)
	if err != nil {
		return at, nil, err
	}
	defer res.Body.Close()
	index, noIndex := strconv.ParseUint(res.Header.Get("X-Consul-Index"), 10, 64)
	switch {
	case res.StatusCode != http.StatusOK && res.StatusCode != http.StatusNotFound:
		err = c.failure(res, responseText(res))
	case noIndex != nil: // do not mistake a proxy's 404 for an empty store
		err = c.link.Failed(errors.New("it responded with " + res.Status + " and does not appear to be Consul"))
	case isFiltered(res):
		err = remotecopy.Forbidden("at %v: Consul's ACLs hide some of the keys from the token", c.link.Endpoint)
	case res.StatusCode == http.StatusOK && use != nil:
		err = use(json.NewDecoder(res.Body))
	default:
		_, _ = io.Copy(io.Discard, res.Body) // so that the connection can be reused
	}
	return remotecopy.EndOf(max(index, 1)), res.Header, err
}

// topLevel is the query for the cheapest read that returns the index of a whole prefix.
const topLevel = "&keys&separator=/"

// probe reads a key that is unlikely to exist, and returns the index of the whole store, which Consul reports for a
// missing key. It fails for a token that may read nothing, whose listings would just be empty.
func (c *consul) probe(ctx context.Context) (index uint64, h http.Header, err error) {
	observe := c.newest.expect(c.link)
	at, h, err := c.read(ctx, c.names.Prefix+"-", "", nil)
	if err != nil {
		return 0, nil, err
	}
	applied, _ := strconv.ParseUint(h.Get("X-Holdfast-Applied"), 10, 64) // 0 unless the store is Holdfast
	index = max(at.Revision, applied)
	observe(index)
	return index, h, nil
}

// Info implements remotecopy.Store. Consul has no cluster ID, so its address serves as the ID.
func (c *consul) Info(ctx context.Context) (remotecopy.Info, error) {
	info := remotecopy.Info{Cluster: remotecopy.ConsulAt + c.link.Addresses[0], Scope: c.names.Scope, MinWait: consulWait}
	if !validInPath(c.names.Prefix) {
		return info, command.ErrInvalidJob.With("Consul cannot list the prefix %q, because it has an empty, \".\" or \"..\" path segment", c.names.Prefix)
	}
	index, h, err := c.probe(ctx)
	info.Index, info.Interruptions = index, c.link.Interruptions()
	if err != nil || h.Get("X-Holdfast-Node") == "" {
		return info, err
	}
	// The server is Holdfast, serving the Consul API. Use its real cluster ID, because an
	// undetected move from a cluster to itself would delete all keys.
	res, err := c.do(ctx, http.MethodGet, "/v1/changes/?from=1&to=0", nil)
	if err != nil {
		return info, err
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusInternalServerError {
		return info, c.failure(res, responseText(res))
	}
	info.Cluster = cmp.Or(res.Header.Get("X-Holdfast-Cluster"), info.Cluster)
	// Holdfast filters Consul-style listings without saying so. Its transfer endpoint rejects a token that cannot read the
	// whole scope. Releases without that endpoint cannot be checked.
	reply, err := c.link.Call(ctx, &remotecopy.Request{Scope: c.names.Scope})
	if errors.Is(err, remotecopy.ErrUnsupported) {
		return info, nil
	} else if err != nil {
		return info, err
	}
	root := strings.TrimSuffix(reply.Info.Scope.Prefix, info.Scope.Prefix)
	for _, m := range reply.Info.Mirrors {
		m.Scope, _ = m.Intersect(command.Scope{Prefix: root})
		m.Prefix = strings.TrimPrefix(m.Prefix, root)
		info.Mirrors = append(info.Mirrors, m)
	}
	return info, nil
}

// Snapshot implements remotecopy.Store. It spools a single listing, which Consul serves from one
// consistent state.
func (c *consul) Snapshot(ctx context.Context, _ remotecopy.SnapshotOptions) (*remotecopy.Snapshot, error) {
	var (
		at       remotecopy.HistoryPoint
		keys     uint64
		pause    time.Duration
		sessions map[string]consulSession // read at the first locked key
	)
	spool, err := remotecopy.NewSpool(c.dir, func(add func(remotecopy.Item) error) (err error) {
		add = c.names.Adding(distinct(add))
		at, _, err = c.read(ctx, c.names.Prefix, "&recurse", func(d *json.Decoder) error {
			return eachListed(c.link, d, func(e consulEntry) (err error) {
				keys++
				if e.Session != "" && sessions == nil {
					if sessions, err = c.sessions(ctx); err != nil {
						return err
					}
				}
				if s, ok := sessions[e.Session]; ok {
					pause = max(pause, (&command.Session{TTL: s.TTL, LockDelay: s.LockDelay}).GiveUpTime())
				}
				return add(e.item(sessions))
			})
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	at.Lineage = lineageOf(keys)
	c.counted.Store(nil) // make the next call of Changes verify the key count
	snapshot := spool.As(at, c.listKeys)
	snapshot.LockPause = pause
	return snapshot, nil
}

// listKeys implements remotecopy.Relist. Consul may omit a key from a listing if the token may not read it, but it rejects a
// direct read of that key.
func (c *consul) listKeys(ctx context.Context, missing string) (*remotecopy.Spool, error) {
	if _, err := c.Info(ctx); err != nil {
		return nil, err
	}
	return remotecopy.NewSpool(c.dir, func(add func(remotecopy.Item) error) error {
		add = c.names.Adding(add)
		if key := c.names.toForeign(missing); key != "" && validInPath(key) {
			if _, _, err := c.read(ctx, key, "", func(d *json.Decoder) error {
				return eachListed(c.link, d, func(e consulEntry) error { return add(remotecopy.Item{Key: e.Key}) })
			}); err != nil {
				return err
			}
		}
		_, _, err := c.read(ctx, c.names.Prefix, "&keys", func(d *json.Decoder) error {
			return eachListed(c.link, d, func(key string) error { return add(remotecopy.Item{Key: key}) })
		})
		return err
	})
}

// Close implements Store.
func (*consul) Close() {}

// distinct wraps add so that it rejects different keys that Consul lists under the same name. This
// happens because Consul's JSON replaces each invalid UTF-8 byte with U+FFFD.
func distinct(add func(remotecopy.Item) error) func(remotecopy.Item) error {
	seen := map[string]bool{}
	return func(it remotecopy.Item) error {
		if seen[it.Key] {
			return command.ErrInvalidJob.With("Consul lists several keys that are not UTF-8 as %q: rename them, leave them out with --except, or import a snapshot",
				it.Key)
		}
		if strings.ContainsRune(it.Key, utf8.RuneError) {
			seen[it.Key] = true
		}
		return add(it)
	}
}

// eachListed decodes a JSON array and calls fn for each element. It fails if the array is
// truncated.
func eachListed[E any](link *remotecopy.Link, d *json.Decoder, fn func(E) error) error {
	if first, err := d.Token(); err != nil {
		return link.Failed(err)
	} else if first != json.Delim('[') {
		return link.Failed(errors.New("the listing is not a JSON array"))
	}
	for d.More() {
		var e E
		if err := d.Decode(&e); err != nil {
			return link.Failed(err)
		}
		if err := fn(e); err != nil {
			return err
		}
	}
	if _, err := d.Token(); err != nil {
		return link.Failed(fmt.Errorf("the listing is truncated: %w", err))
	}
	return nil
}

// Changes implements remotecopy.Store. A CountOnly query is served from the result of the last
// regular query, so that measuring the lag puts no load on Consul.
func (c *consul) Changes(ctx context.Context, q remotecopy.ChangeQuery) (remotecopy.Changes, error) {
	if q.CountOnly {
		changes := remotecopy.Changes{Reached: q.After, Unconfirmed: true}
		if last := c.confirmed.Load(); last != nil && last.revision == q.After.Revision {
			changes.AsOf = last.at
		}
		return changes, nil
	}
	query, now, last := topLevel, time.Now(), c.counted.Load()
	recount := last == nil || now.Sub(*last) >= recountEvery
	if recount {
		query = "&keys"
	}
	if q.Wait > 0 && !recount {
		query += fmt.Sprintf("&index=%d&wait=%dms", q.After.Revision, q.Wait/time.Millisecond)
	}
	var keys uint64
	at, _, err := c.read(ctx, c.names.Prefix, query, func(d *json.Decoder) error {
		return eachListed(c.link, d, func(string) error { keys++; return nil })
	})
	switch {
	case err != nil:
	case at.Revision != q.After.Revision, (recount || keys == 0) && !bytes.Equal(lineageOf(keys), q.After.Lineage):
		err = remotecopy.ErrNoHistory
	case recount:
		c.counted.Store(&now)
	}
	if err == nil {
		c.confirmed.Store(&confirmation{at.Revision, time.Now()})
	}
	return remotecopy.Changes{Reached: q.After}, err
}

// Apply implements remotecopy.Store.
func (c *consul) Apply(ctx context.Context, b remotecopy.Batch) (remotecopy.Applied, error) {
	if b.Mirror == "" || len(b.Items) == 0 {
		return c.apply(ctx, b)
	}
	// Consul restores a snapshot without dropping connections, so a drop in its index is the only
	// sign that the mirror's writes were lost. Read the index before writing, because the writes
	// could raise it enough to hide a drop. Read it again afterwards, so that the next check
	// compares with the raised value.
	if _, _, err := c.probe(ctx); err != nil {
		return remotecopy.Applied{}, err
	}
	applied, err := c.apply(ctx, b)
	if err == nil {
		_, _, err = c.probe(ctx)
	}
	return applied, err
}

func (c *consul) apply(ctx context.Context, b remotecopy.Batch) (remotecopy.Applied, error) {
	return applyInTransactions(b.Items, func(items []remotecopy.Item) error {
		err := c.write(ctx, items, b.Mirror == "")
		if len(items) == 1 && errors.Is(err, rejection("")) {
			return c.conflictUnlessApplied(ctx, &items[0])
		}
		return err
	})
}

func (c *consul) write(ctx context.Context, items []remotecopy.Item, conditional bool) error {
	path, body, err := c.request(items, conditional)
	if err != nil {
		return err
	}
	res, err := c.do(ctx, http.MethodPut, path, body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK && path == consulTxnPath {
		return c.checkResults(res.Body, items)
	}
	switch text, status := responseText(res), res.StatusCode; {
	case status == http.StatusOK && text == "true":
		return nil
	case status == http.StatusOK && text != "false":
		return c.link.Failed(errUnconfirmedWrite)
	case strings.Contains(text, "Permission denied"), status == http.StatusRequestEntityTooLarge, status == http.StatusBadRequest:
		return rejection(cmp.Or(text, res.Status))
	case status == http.StatusOK, status == http.StatusConflict && conditional:
		return rejection("")
	case status == http.StatusConflict:
		return rejection(cmp.Or(text, res.Status))
	default:
		return c.failure(res, text)
	}
}

const consulTxnPath = "/v1/txn"

// checkResults checks that the response to a transaction confirms it. Consul returns a result for each put, in order, and
// none for a delete. The field Results is there even if it is empty.
func (c *consul) checkResults(body io.Reader, items []remotecopy.Item) error {
	text, err := io.ReadAll(io.LimitReader(body, 16<<20)) // far above the keys and values of one transaction
	if err != nil {
		return c.link.Failed(err)
	}
	var (
		response struct {
			Results json.RawMessage
			Errors  []struct{}
		}
		results []struct{ KV struct{ Key string } }
	)
	if json.Unmarshal(text, &response) != nil || len(response.Errors) > 0 || json.Unmarshal(response.Results, &results) != nil {
		return c.link.Failed(errUnconfirmedWrite)
	}
	for _, it := range items {
		switch {
		case len(results) > 0 && results[0].KV.Key == c.names.toForeign(it.Key):
			results = results[1:]
		case !it.Deleted:
			return c.link.Failed(errUnconfirmedWrite)
		}
	}
	return nil
}

// request returns the path and body of the request that writes items. This is normally a
// transaction, which accepts any text as a key. A value that would be too large for a transaction
// in base64 is written with a plain PUT.
func (c *consul) request(items []remotecopy.Item, conditional bool) (path string, body []byte, err error) {
	type op struct {
		Verb, Key    string
		Value        []byte `json:",omitempty"`
		Flags, Index uint64
	}
	var ops []struct{ KV op }
	for _, it := range items {
		o := op{Verb: "set", Key: c.names.toForeign(it.Key), Value: it.Value, Flags: it.Flags}
		if !utf8.ValidString(o.Key) || o.Key == "" {
			return "", nil, rejection("Consul only accepts keys that are non-empty UTF-8 text")
		}
		switch {
		case conditional && it.Deleted:
			o.Verb, o.Index = "delete-cas", it.Revision
		case conditional:
			o.Verb, o.Index = "cas", it.Revision
		case it.Deleted:
			o.Verb = "delete"
		}
		ops = append(ops, struct{ KV op }{o})
	}
	if o := ops[0].KV; len(o.Value) > txnBytes { // such a value is always the only item
		if !validInPath(o.Key) {
			return "", nil, rejection("Consul only accepts this key name in a transaction, and the value is too large for one")
		}
		path = fmt.Sprintf("%s?flags=%d", escapedPath("/v1/kv/"+o.Key), o.Flags)
		if conditional {
			path += fmt.Sprint("&cas=", o.Index)
		}
		return path, o.Value, nil
	}
	body, err = json.Marshal(ops)
	return consulTxnPath, body, err
}

// conflictUnlessApplied handles an item whose condition has failed. It returns nil if the key
// already has the desired state, for example from an earlier attempt. Otherwise it returns a
// rejection without a reason, which stands for a conflict.
func (c *consul) conflictUnlessApplied(ctx context.Context, it *remotecopy.Item) error {
	if !validInPath(c.names.toForeign(it.Key)) {
		return rejection("")
	}
	var now []consulEntry
	if _, _, err := c.read(ctx, c.names.toForeign(it.Key), "", func(d *json.Decoder) error { return d.Decode(&now) }); err != nil {
		return err
	}
	alreadyDeleted := it.Deleted && len(now) == 0
	alreadyWritten := !it.Deleted && len(now) == 1 &&
		it.Content().Without(command.AttrLifetime).Equal(command.Content{Value: now[0].Value, Flags: now[0].Flags})
	if alreadyDeleted || alreadyWritten {
		return nil
	}
	return rejection("")
}

// LeftBehind implements Store.
func (c *consul) LeftBehind(ctx context.Context) []string {
	left := leftovers{}
	var services map[string]any
	left.unknown("services", c.list(ctx, "/v1/catalog/services", &services))
	for _, name := range slices.Sorted(maps.Keys(services)) {
		left.add("services", name)
	}
	for kind, path := range map[string]string{"sessions": "/v1/session/list", "prepared queries": "/v1/query", "ACL policies": "/v1/acl/policies"} {
		var all []struct{ Name string }
		left.unknown(kind, c.list(ctx, path, &all))
		for _, one := range all {
			left.add(kind, one.Name)
		}
	}
	return left.lines()
}

// list decodes the JSON response for path into the given value. It leaves the value unchanged if
// the feature is disabled.
func (c *consul) list(ctx context.Context, path string, into any) error {
	res, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		if isFiltered(res) {
			return errors.New("the token is not authorized to read all of them")
		}
		return json.NewDecoder(res.Body).Decode(into)
	case http.StatusNotFound, http.StatusUnauthorized:
		return nil
	}
	return errors.New(res.Status)
}
