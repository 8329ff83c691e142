package pages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// These tests pin the assumptions that this package makes about bbolt. If one fails after a bbolt
// upgrade, review the whole package against bbolt's source before you change the test.

var testTable = []byte("t")

// openBolt returns a new bbolt file that has one empty table.
func openBolt(t *testing.T, pageSize int) *bbolt.DB {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "bolt.db"), 0o600,
		&bbolt.Options{PageSize: pageSize, NoSync: true, FreelistType: bbolt.FreelistMapType})
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	must(t, db.Update(func(tx *bbolt.Tx) error { return CreateTable(tx, testTable) }))
	return db
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// encode concatenates fixed-size values in the byte order of a bbolt file.
func encode(t *testing.T, values ...any) (b []byte) {
	t.Helper()
	for _, v := range values {
		var err error
		b, err = binary.Append(b, binary.NativeEndian, v)
		must(t, err)
	}
	return b
}

// The expected bytes are spelled out, so that the test does not depend on package boltfile.
func TestBoltFormat_PagesHaveTheExpectedBytes(t *testing.T) {
	const size = 4096
	db := openBolt(t, size)
	must(t, db.Update(func(tx *bbolt.Tx) error {
		table := tx.Bucket(testTable)
		for _, key := range []string{"a", "b", "c", "d"} {
			must(t, table.Put([]byte(key), bytes.Repeat([]byte(key), size)))
		}
		return nil
	}))
	file, err := os.ReadFile(db.Path())
	must(t, err)
	want := func(what string, offset uint64, values ...any) {
		t.Helper()
		if b := encode(t, values...); !bytes.HasPrefix(file[offset:], b) {
			t.Fatalf("bbolt has changed the format of %s:\n got %x\nwant %x", what, file[offset:][:len(b)], b)
		}
	}
	id := func(offset uint64) uint64 { return binary.NativeEndian.Uint64(file[offset:]) }
	type (
		// A page starts with its ID, its kind, its number of elements and its overflow pages.
		header struct {
			ID           uint64
			Flags, Count uint16
			Overflow     uint32
		}
		leafElement   struct{ Flags, Pos, KeySize, ValueSize uint32 }
		branchElement struct {
			Pos, KeySize uint32
			Child        uint64
		}
	)

	must(t, db.View(func(tx *bbolt.Tx) error {
		txID, top, root := uint64(tx.ID()), uint64(tx.Cursor().Bucket().Root()), uint64(tx.Bucket(testTable).Root())
		meta := txID % 2 * size
		freelist := id(meta + 48)
		fields := encode(t, uint32(0xED0CDAED), uint32(2), uint32(size), uint32(0), top, uint64(0), freelist, uint64(tx.Size()/size), txID)
		sum := fnv.New64a()
		_, _ = sum.Write(fields)
		want("the meta page", meta, header{txID % 2, 0x04, 0, 0}, fields, sum.Sum64())

		stats := db.Stats()
		want("the freelist", freelist*size, header{freelist, 0x10, uint16(stats.FreePageN + stats.PendingPageN), 0})
		want("the root bucket", top*size, header{top, 0x02, 1, 0}, leafElement{0x01, 16, 1, 16}, testTable, root, uint64(0))

		first, second := id(root*size+16+8), id(root*size+32+8)
		want("a branch", root*size, header{root, 0x01, 2, 0},
			branchElement{32, 1, first}, branchElement{17, 1, second}, tableMark, []byte("b"))
		want("a leaf with an inline bucket", first*size, header{first, 0x02, 2, 1},
			leafElement{0x01, 32, 1, 32}, leafElement{0, 49, 1, size}, tableMark, emptyBucket, []byte("aaaa"))
		return nil
	}))
}

func anyRecord(_, _ []byte) bool { return true }

// Checksums depend on bbolt never overwriting a page that is in use, and on its freelist naming
// every page that is not. Reads depend on the order and the layout of the tree.
func TestBoltFormat_ViewAndChecksumsFollowRandomWrites(t *testing.T) {
	db := openBolt(t, os.Getpagesize())
	sums := NewChecksums(db.Path(), anyRecord)
	defer sums.Close()
	must(t, db.View(sums.Update))
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	for range 40 {
		must(t, db.Update(func(tx *bbolt.Tx) (err error) {
			v := sums.View(tx)
			table := v.WriteTable(tx, testTable)
			for i := 0; i < 200 && err == nil; i++ {
				key := fmt.Appendf(nil, "%0200d", r.IntN(2000)) // long keys make the tree deep
				switch r.IntN(20) {
				case 0:
					err = table.Put(key, make([]byte, 3*os.Getpagesize()))
				case 1, 2, 3, 4, 5, 6:
					err = table.Delete(key)
				default:
					err = table.Put(key, key[r.IntN(len(key)):])
				}
			}
			return err
		}))
		must(t, db.View(sums.Update))
		must(t, db.View(func(tx *bbolt.Tx) error {
			v := sums.View(tx)
			must(t, errors.Join(v.VerifyTable(testTable), v.VerifyFreelist()))
			lost := Salvage(db.Path()+".none", tx, anyRecord).View(tx) // each page must be adoptable
			must(t, errors.Join(lost.VerifyTable(testTable), lost.VerifyFreelist()))
			root, err := v.Root(testTable)
			must(t, err)
			ours, theirs := v.Cursor(testTable, root), tx.Bucket(testTable).Cursor()
			must(t, ours.Seek(nil))
			for k, want := FirstRecord(theirs); k != nil || ours.Key != nil; k, want = theirs.Next() {
				got, err := v.Get(testTable, root, k)
				if err != nil || !bytes.Equal(ours.Key, k) || !bytes.Equal(ours.Value, want) || !bytes.Equal(got, want) {
					t.Fatalf("the cursor is at %q and bbolt at %q, or their values differ: %v", ours.Key, k, err)
				}
				must(t, ours.Next())
			}
			return nil
		}))
	}
	if sums.Incomplete() {
		t.Error("some pages in use have no checksum")
	}
	must(t, VerifyFile(db.Path()))
}

func TestBoltFormat_KeySizeLimitIsUnchanged(t *testing.T) {
	if MaxKeySize != bbolt.MaxKeySize {
		t.Errorf("bbolt's limit is %d bytes, not %d", bbolt.MaxKeySize, MaxKeySize)
	}
}
