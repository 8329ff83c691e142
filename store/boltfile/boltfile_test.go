package boltfile

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func TestGet_ReadsFileWrittenByBolt(t *testing.T) {
	long.Skip(t)
	path := filepath.Join(t.TempDir(), "x.db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	err = db.Update(func(tx *bbolt.Tx) error {
		small, err := tx.CreateBucket([]byte("small")) // stored inline in the root's leaf
		if err != nil {
			return err
		}
		small.Put([]byte("k"), []byte("v"))
		large, err := tx.CreateBucket([]byte("large"))
		if err != nil {
			return err
		}
		for i := range 3000 { // several tree levels, and values with overflow pages
			k, v := fmt.Sprintf("key%05d", i*7), strings.Repeat("x", i*11%9000)
			want[k] = v
			if err := large.Put([]byte(k), []byte(v)); err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	p, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if v, err := p.Get("small", "k"); err != nil || string(v) != "v" {
		t.Errorf("small: %q, %v", v, err)
	}
	for k, v := range want {
		if got, err := p.Get("large", k); err != nil || string(got) != v {
			t.Fatalf("%s: %d bytes, %v", k, len(got), err)
		}
	}
	for _, absent := range []string{"", "key00001", "zzz"} {
		if v, err := p.Get("large", absent); v != nil || err != nil {
			t.Errorf("%q: %q, %v", absent, v, err)
		}
	}
	if v, err := p.Get("none", "k"); v != nil || err != nil {
		t.Errorf("no bucket: %q, %v", v, err)
	}
}

// Verify must accept every file that bbolt writes.
func TestVerify_AcceptsFileWrittenByBolt(t *testing.T) {
	long.Skip(t)
	path := filepath.Join(t.TempDir(), "x.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	for round := range 30 {
		err := db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(fmt.Appendf(nil, "b%d", round%3))
			if err != nil {
				return err
			}
			switch round {
			case 20:
				return tx.DeleteBucket([]byte("b0"))
			case 21:
				if _, err := b.CreateBucket([]byte("inner")); err != nil {
					return err
				}
			}
			for range r.IntN(2000) {
				k := fmt.Appendf(nil, "%d", r.IntN(3000))
				if r.IntN(3) == 0 {
					err = b.Delete(k)
				} else {
					err = b.Put(k, make([]byte, r.IntN(300)*r.IntN(30)))
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := Verify(path); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}
