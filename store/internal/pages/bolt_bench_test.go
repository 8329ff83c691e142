package pages

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"
)

var boltKeys = flag.Int("bolt-keys", 1_000_000, "BenchmarkBoltAlone: number of keys in each file")

// BenchmarkBoltAlone measures the upper bound that bbolt sets for random writes to a large state. It
// updates the keys tables of two files at once, as a voter and a learner on one machine do. There is
// no history, no checksum, no log and no network.
func BenchmarkBoltAlone(b *testing.B) {
	// A flush takes up to a full memtable of small changes, and writes them in key order.
	const flush, transaction = 128 << 10, 2048
	files := []*bbolt.DB{filledBolt(b), filledBolt(b)}
	for b.Loop() {
		var all errgroup.Group
		for _, db := range files {
			all.Go(func() error {
				keys := make([]int, flush)
				for i := range keys {
					keys[i] = rand.IntN(*boltKeys)
				}
				slices.Sort(keys)
				for some := range slices.Chunk(keys, transaction) {
					if err := db.Update(func(tx *bbolt.Tx) error { return putBoltKeys(tx.Bucket(boltTable), some) }); err != nil {
						return err
					}
				}
				return nil
			})
		}
		if err := all.Wait(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N*flush)/b.Elapsed().Seconds(), "writes/s")
}

var (
	boltTable   = []byte("keys")
	boltPointer = make([]byte, 18) // the size of a typical pointer
)

func appendBoltKey(b []byte, i int) []byte { return fmt.Appendf(b, "key/%012d", i) }

func putBoltKeys(table *bbolt.Bucket, keys []int) error {
	table.FillPercent = 1 // no page grows, so none needs to be split
	for _, i := range keys {
		if err := table.Put(appendBoltKey(nil, i), boltPointer); err != nil {
			return err
		}
	}
	return nil
}

// filledBolt returns an open file with -bolt-keys keys.
func filledBolt(b *testing.B) *bbolt.DB {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	f, err := os.Create(filepath.Join(b.TempDir(), "state.db"))
	must(err)
	file := NewBulkFile(f)
	table, key := file.Table(0.9), []byte(nil)
	for i := range *boltKeys {
		key = appendBoltKey(key[:0], i)
		must(table.Put(key, boltPointer))
	}
	must(file.Seal([]BulkBucket{{Name: boltTable, Table: table}}))
	must(f.Sync())
	must(f.Close())
	db, err := bbolt.Open(f.Name(), 0o600, &bbolt.Options{FreelistType: bbolt.FreelistMapType, NoStatistics: true, InitialMmapSize: 64 << 30})
	must(err)
	b.Cleanup(func() { must(db.Close()) })
	return db
}
