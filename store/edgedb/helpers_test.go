package edgedb

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}

func open(t testing.TB, dir string) *Replica {
	t.Helper()
	r, err := Open(dir, nil)
	must(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return r
}

// openHolding returns a new replica that serves the prefixes.
func openHolding(t testing.TB, dir string, prefixes ...string) *Replica {
	t.Helper()
	r := open(t, dir)
	must(t, r.Apply(Update{Catalog: subsetDiff(prefixes...)}))
	must(t, r.Adopt(Head{}, prefixes))
	return r
}

func jsonEntry(name string, v any) Entry {
	b, _ := json.Marshal(v)
	return Entry{Name: name, Value: b, CreateRevision: 1, ModifyRevision: 2}
}

func subsetDiff(prefixes ...string) CatalogDiff {
	return CatalogDiff{Put: []Entry{jsonEntry(EntrySubset, keyrecord.NewSubset(prefixes...))}}
}

func headAt(rev uint64) Head { return Head{Revision: rev, KVRevision: rev, CatalogRevision: rev} }

func set(rev uint64, k int, key, value string) command.Change {
	return command.Change{
		At: command.Position{Revision: rev, K: uint32(k)}, Wall: time.Unix(int64(rev), 0),
		Record: command.Record{Key: key, Value: []byte(value), CreateRevision: rev, ModifyRevision: rev},
	}
}

func deleted(rev uint64, key string) command.Change {
	return command.Change{At: command.Position{Revision: rev}, Deleted: true, Record: command.Record{Key: key, ModifyRevision: rev}}
}

// next returns the update that sets keys to values in the replica's next revision.
func next(r *Replica, keysAndValues ...string) Update {
	u := Update{Head: headAt(r.State().Head.Revision + 1)}
	for i := 0; i < len(keysAndValues); i += 2 {
		u.Changes = append(u.Changes, set(u.Head.Revision, i/2, keysAndValues[i], keysAndValues[i+1]))
	}
	return u
}

// numbered returns n keys under prefix with their values, as arguments for next.
func numbered(prefix string, n int, value string) (keysAndValues []string) {
	for i := range n {
		keysAndValues = append(keysAndValues, fmt.Sprintf("%s%05d", prefix, i), value)
	}
	return keysAndValues
}

func view(t testing.TB, r *Replica) *View {
	t.Helper()
	v, err := r.View()
	must(t, err)
	t.Cleanup(v.Close)
	return v
}

// list describes the served keys and their values.
func list(v *View) (string, error) {
	v.AllowPartial()
	var all []string
	err := v.Scan("", "", func(rec command.Record) bool {
		all = append(all, rec.Key+"="+string(rec.Value))
		return true
	})
	return strings.Join(all, " "), err
}

func contents(t testing.TB, r *Replica) string {
	t.Helper()
	v := view(t, r)
	defer v.Close()
	all, err := list(v)
	must(t, err)
	return all
}

func wantContents(t testing.TB, r *Replica, want string) {
	t.Helper()
	if got := contents(t, r); got != want {
		t.Fatalf("the replica has %.200q, want %.200q", got, want)
	}
}

// crashed returns a copy of the replica's directory, as a crash of the process would leave it.
func crashed(t testing.TB, r *Replica) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(dir, os.DirFS(r.dir)))
	return dir
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
