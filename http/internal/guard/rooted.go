package guard

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// WithRoot returns the Store for a token that sees the keys under a prefix, its root, as the whole store.
// It adds the root to the keys in requests and removes it from the keys in results. Some tools
// create a key that equals the root, as a folder marker. That key would have an empty name, so it
// is omitted. The given store must be guarded.
func WithRoot(store Store, root string) Store { return rooted{store, root} }

type rooted struct {
	store Store
	root  string
}

// KeyTooLongError reports that a key exceeds the size limit once the root is added.
type KeyTooLongError struct{ root string }

// Error implements error.
func (e *KeyTooLongError) Error() string {
	return "Invalid key: it is too long once the token's root prefix " + e.root + " is added"
}

// Propose implements Store.
func (n rooted) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	c = command.WithRoot(c, n.root)
	if err := command.Validate(c); err != nil {
		return command.Result{}, &KeyTooLongError{n.root}
	}
	res, err := n.store.Propose(ctx, c)
	if res.Txn != nil && c.Kind() != command.KindDryRun {
		stripped := *res.Txn
		stripped.Records, stripped.Errors = slices.Clone(stripped.Records), slices.Clone(stripped.Errors)
		for i := range stripped.Records {
			n.strip(&stripped.Records[i])
		}
		quoted := strconv.Quote(n.root)
		// The error texts contain quoted keys.
		for i := range stripped.Errors {
			e := &stripped.Errors[i]
			e.What = strings.ReplaceAll(e.What, quoted[:len(quoted)-1], `"`)
		}
		res.Txn = &stripped
	}
	return res, err
}

func (n rooted) strip(rec *command.Record) { rec.Key = strings.TrimPrefix(rec.Key, n.root) }

// Read implements Store.
func (n rooted) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return n.store.Read(ctx, o, func(v command.View) error { return fn(rootedView{v, v, n}) })
}

// Watch implements Store.
func (n rooted) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	if t.Kind == command.TargetKey || t.Kind == command.TargetPrefix {
		t.Key = n.root + t.Key
	}
	return n.store.Watch(t)
}

// NoteWaiter implements Store.
func (n rooted) NoteWaiter(key string, w nodestatus.Waiter) func(time.Duration) {
	return n.store.NoteWaiter(n.root+key, w)
}

// Waiters implements Store.
func (n rooted) Waiters(ctx context.Context) nodestatus.Waiters {
	all := n.store.Waiters(ctx)
	byKey := map[string][]nodestatus.Waiter{}
	for key, waiters := range all.ByKey {
		if key, ok := strings.CutPrefix(key, n.root); ok {
			byKey[key] = waiters
		}
	}
	all.ByKey = byKey
	return all
}

// The following methods involve no key names. The guard hides the sessions of other roots, and rejects
// WriteSnapshot and Restore for a token with a root.

func (n rooted) AwaitWrite(ctx context.Context, res command.Result) bool {
	return n.store.AwaitWrite(ctx, res)
}

func (n rooted) RenewSession(ctx context.Context, id string) (command.Session, error) {
	return n.store.RenewSession(ctx, id)
}

func (n rooted) WriteSnapshot(ctx context.Context, begin func(uint64) io.Writer) error {
	return n.store.WriteSnapshot(ctx, begin)
}

func (n rooted) Restore(ctx context.Context, r io.Reader) (uint64, error) {
	return n.store.Restore(ctx, r)
}

// rootedView is a view of the keys under the root.
type rootedView struct {
	viewMetadata
	view command.View
	n    rooted
}

// bound adds the root to a key at which a scan starts or ends. The empty key is no limit, and is unchanged.
func (v rootedView) bound(key string) string {
	if key == "" {
		return ""
	}
	return v.n.root + key
}

func (v rootedView) full(keys command.Range) command.Range {
	return command.Range{Prefix: v.n.root + keys.Prefix, After: v.bound(keys.After), Before: v.bound(keys.Before), Reverse: keys.Reverse}
}

func (v rootedView) record(rec command.Record, err error) (command.Record, error) {
	v.n.strip(&rec)
	return rec, err
}

func (v rootedView) each(fn func(command.Record) bool) func(command.Record) bool {
	return func(rec command.Record) bool {
		if rec.Key == v.n.root {
			return true
		}
		v.n.strip(&rec)
		return fn(rec)
	}
}

func (v rootedView) eachKey(fn func(string, uint64) bool) func(string, uint64) bool {
	return func(key string, at uint64) bool { return key == v.n.root || fn(strings.TrimPrefix(key, v.n.root), at) }
}

func (v rootedView) eachChange(fn func(command.Change) bool) func(command.Change) bool {
	return func(ch command.Change) bool {
		if ch.Record.Key == v.n.root {
			return true
		}
		v.n.strip(&ch.Record)
		return fn(ch)
	}
}

func (v rootedView) Get(key string) (command.Record, error) {
	return v.record(v.view.Get(v.n.root + key))
}

func (v rootedView) GetAt(key string, revision uint64) (command.Record, error) {
	return v.record(v.view.GetAt(v.n.root+key, revision))
}

func (v rootedView) Scan(prefix, after string, fn func(command.Record) bool) error {
	return v.view.Scan(v.n.root+prefix, v.bound(after), v.each(fn))
}

func (v rootedView) ScanAt(keys command.Range, revision uint64, fn func(command.Record) bool) error {
	return v.view.ScanAt(v.full(keys), revision, v.each(fn))
}

func (v rootedView) ScanChangesAt(prefix, after string, revision uint64, fn func(command.Change) bool) error {
	return v.view.ScanChangesAt(v.n.root+prefix, v.bound(after), revision, v.eachChange(fn))
}

func (v rootedView) ScanKeys(prefix, after string, fn func(string, uint64) bool) error {
	return v.view.ScanKeys(v.n.root+prefix, v.bound(after), v.eachKey(fn))
}

func (v rootedView) ScanKeysAt(keys command.Range, revision uint64, fn func(string, uint64) bool) error {
	return v.view.ScanKeysAt(v.full(keys), revision, v.eachKey(fn))
}

func (v rootedView) TreeSize(prefix string) (keys, bytes uint64, err error) {
	keys, bytes, err = v.view.TreeSize(v.n.root + prefix)
	if prefix == "" && err == nil && keys > 0 {
		if folder, err := v.view.Get(v.n.root); err == nil {
			return keys - 1, bytes - uint64(len(folder.Key)+len(folder.Value)), nil
		}
	}
	return keys, bytes, err
}

func (v rootedView) PrefixRevision(prefix string) (uint64, error) {
	return v.view.PrefixRevision(v.n.root + prefix)
}

func (v rootedView) PrefixRevisionAt(prefix string, revision uint64) (uint64, error) {
	return v.view.PrefixRevisionAt(v.n.root+prefix, revision)
}

func (v rootedView) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	return v.view.ChangesAfter(v.n.root+prefix, after, to, v.eachChange(fn))
}

func (v rootedView) KeyHistory(key string, fn func(command.Change) bool) error {
	return v.view.KeyHistory(v.n.root+key, v.eachChange(fn))
}

func (v rootedView) Locks(prefix string, fn func(key, session string) bool) error {
	return v.view.Locks(v.n.root+prefix, func(key, session string) bool { return key == v.n.root || fn(key[len(v.n.root):], session) })
}

func (v rootedView) Unclaimed(key string) (bool, error) { return v.view.Unclaimed(v.n.root + key) }

func (v rootedView) RetainedLocks(prefix string, fn func(key, session string) bool) error {
	return v.view.RetainedLocks(v.n.root+prefix, func(key, session string) bool { return key == v.n.root || fn(key[len(v.n.root):], session) })
}

func (v rootedView) ChangeAt(at command.Position) (command.Change, error) {
	ch, err := v.view.ChangeAt(at)
	v.n.strip(&ch.Record)
	return ch, err
}

// Session and Sessions need no change, because guardedView hides the sessions of other roots.

func (v rootedView) Session(id string) (command.Session, error)   { return v.view.Session(id) }
func (v rootedView) Sessions(fn func(command.Session) bool) error { return v.view.Sessions(fn) }
