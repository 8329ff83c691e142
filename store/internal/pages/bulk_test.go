package pages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

type pair struct{ key, value []byte }

// ascending returns n pairs in key order.
func ascending(n int, key func(i int) []byte, size func(i int) int) []pair {
	all := make([]pair, n)
	for i := range all {
		all[i] = pair{key(i), bytes.Repeat([]byte{byte(i)}, size(i))}
	}
	return all
}

func number(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }

func always(n int) func(int) int { return func(int) int { return n } }

// bulkWritten writes a file with one table for each name and returns its path. The names must
// ascend.
func bulkWritten(t *testing.T, names []string, tables [][]pair) string {
	path := filepath.Join(t.TempDir(), "bulk.db")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := NewBulkFile(f)
	var buckets []BulkBucket
	for _, name := range names {
		buckets = append(buckets, BulkBucket{[]byte(name), b.Table(0.9)})
	}
	// Fill the tables in turn, so that their pages are interleaved.
	for i, more := 0, true; more; i++ {
		more = false
		for j, records := range tables {
			if i < len(records) {
				more = true
				if err := buckets[j].Table.Put(records[i].key, records[i].value); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	for j, records := range tables {
		if n := buckets[j].Table.Records; n != uint64(len(records)) {
			t.Fatalf("%d records were counted, %d put", n, len(records))
		}
	}
	if err := b.Seal(buckets); err != nil {
		t.Fatal(err)
	}
	return path
}

// wantValidFile fails the test if bbolt's consistency check fails or a table has unexpected
// contents.
func wantValidFile(t *testing.T, db *bbolt.DB, names []string, tables [][]pair) {
	t.Helper()
	if err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		for j, name := range names {
			table, i := tx.Bucket([]byte(name)), 0
			for k, v := FirstRecord(table.Cursor()); k != nil; i++ {
				if i == len(tables[j]) || !bytes.Equal(k, tables[j][i].key) || !bytes.Equal(v, tables[j][i].value) {
					return fmt.Errorf("table %s: record %d is not what was put", name, i)
				}
				c := table.Cursor()
				c.Seek(k) // each key must also be found by a search from the root
				k, v = c.Next()
			}
			if i != len(tables[j]) {
				return fmt.Errorf("table %s: %d records of %d", name, i, len(tables[j]))
			}
			if m := table.Bucket(tableMark); m == nil || table.Root() == 0 {
				return fmt.Errorf("table %s has no mark, or lies within its parent", name)
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// bbolt must be able to read the records of a BulkFile, delete them and add new ones.
func TestBulkFile_IsAValidBoltFile(t *testing.T) {
	long.Skip(t)
	page := os.Getpagesize()
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	small := func(int) int { return r.IntN(300) }
	mixed := func(int) int {
		if r.IntN(8) == 0 {
			return r.IntN(20 * page)
		}
		return r.IntN(page)
	}
	long := func(i int) []byte { return append(number(i), bytes.Repeat([]byte("x"), 20<<10)...) }
	for name, all := range map[string][]pair{
		"empty":             nil,
		"one record":        ascending(1, number, always(10)),
		"one large record":  ascending(1, number, always(3*page)),
		"several levels":    ascending(60_000, number, always(100)),
		"small and uneven":  ascending(10_000, number, small),
		"mixed":             ascending(1000, number, mixed),
		"all large":         ascending(300, number, always(2*page+1)),
		"longer than write": ascending(5, number, always(bulkWrite+1)),
		"no values":         ascending(5000, number, always(0)),
		"long keys":         ascending(100, long, always(16)),
	} {
		t.Run(name, func(t *testing.T) {
			names := []string{"all", "none", "some"}
			tables := [][]pair{all, nil, all[:len(all)/3]}
			path := bulkWritten(t, names, tables)
			if err := boltfile.Verify(path); err != nil {
				t.Fatal(err)
			}
			if err := boltfile.Check(path); err != nil {
				t.Fatal(err)
			}
			db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, FreelistType: bbolt.FreelistMapType})
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			wantValidFile(t, db, names, tables)
			more := pair{bytes.Repeat([]byte{0xff}, 9), make([]byte, page)}
			if err := db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("none")).Put(more.key, more.value) }); err != nil {
				t.Fatal(err)
			}
			tables[1] = []pair{more}
			for order := r.Perm(len(all)); len(order) > 0; {
				n := min(len(order), len(all)/4+1)
				if err := db.Update(func(tx *bbolt.Tx) error {
					for _, i := range order[:n] {
						if err := tx.Bucket([]byte("all")).Delete(all[i].key); err != nil {
							return err
						}
					}
					return nil
				}); err != nil {
					t.Fatal(err)
				}
				order = order[n:]
				slices.Sort(order)
				tables[0] = nil
				for _, i := range order {
					tables[0] = append(tables[0], all[i])
				}
				r.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
				wantValidFile(t, db, names, tables)
			}
		})
	}
}

// Every page except a root needs enough elements for bbolt to merge it. The record counts cover the
// boundaries at which pages and levels fill up.
func TestBulkFile_PagesHaveAtLeastTwoElements(t *testing.T) {
	wide := func(i int) []byte { return append(number(i), make([]byte, 1000)...) } // only a few fit into a page
	for n := range 200 {
		all := ascending(n, wide, always(1))
		path := bulkWritten(t, []string{"all"}, [][]pair{all})
		p, err := boltfile.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		for id := uint64(2); id < p.Pages; {
			page, err := p.Page(id)
			if err != nil {
				t.Fatal(err)
			}
			id += uint64(len(page)) / uint64(p.PageSize)
			if flags := boltfile.ByteOrder.Uint16(page[8:]); flags == boltfile.FreelistPage {
				continue
			}
			node, err := boltfile.ParseNode(page)
			leaf, count := node.Leaf, node.Count
			if err != nil {
				t.Fatal(err)
			}
			e, err := node.Element(0)
			if err != nil {
				t.Fatal(err)
			}
			root := leaf && (e.Bucket || n == 0)
			if count < minPageElements && !root {
				t.Fatalf("%d records: page %d has %d elements", n, boltfile.ByteOrder.Uint64(page), count)
			}
		}
		_ = p.Close()
	}
}

func TestBulkTable_RejectsKeysOutOfOrder(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "bulk.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	table := NewBulkFile(f).Table(1)
	for _, r := range []struct {
		key  string
		good bool
	}{{"", false}, {string(tableMark), false}, {"b", true}, {"b", false}, {"a", false}, {"c", true}} {
		if err := table.Put([]byte(r.key), nil); errors.Is(err, command.ErrCorrupt) == r.good {
			t.Errorf("key %q: %v", r.key, err)
		}
	}
	if table.Records != 2 {
		t.Errorf("%d records", table.Records)
	}
}

// Writes are buffered, but their errors must still reach the caller.
func TestBulkTable_ReportsWriteErrors(t *testing.T) {
	f, err := os.OpenFile(os.DevNull, os.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := NewBulkFile(f)
	table := b.Table(1)
	for i := range 5 {
		if err = errors.Join(err, table.Put(number(i+1), make([]byte, bulkWrite))); err != nil {
			return
		}
	}
	t.Error("records went nowhere")
}
