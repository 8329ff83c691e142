package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// One iteration is the catch-up of a member that missed 200,000 overwrites of 256 bytes, spread
// over 1,000,000 keys. The member opens its state and applies the entries, 64 at a time. The final
// flush on closing the state is not measured.
func BenchmarkCatchUp(b *testing.B) {
	const keys, missed, perEntry, perBatch = 1_000_000, 200_000, 40, 64
	dir := b.TempDir()
	open := func() (*store.State, *FSM) {
		s, err := store.OpenState(store.StateConfig{Dir: dir})
		if err != nil {
			b.Fatal(err)
		}
		return s, New(s, func(err error) { b.Error(err) })
	}
	closeState := func(s *store.State) {
		if err := s.Close(); err != nil {
			b.Fatal(err)
		}
	}
	value := bytes.Repeat([]byte("v"), 256)
	index, version := uint64(0), uint64(0)
	entry := func(keys []int) *raft.Log {
		index++
		e := logentry.NewEntry(320 * len(keys))
		for _, k := range keys {
			version++
			binary.BigEndian.PutUint64(value, version)
			e = command.Append(e, &command.Put{Key: fmt.Sprintf("app/%03d/setting/%07d", k%1000, k), Value: value})
		}
		return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: e}
	}
	s, f := open()
	order := rand.Perm(keys)
	for rest := order; len(rest) > 0; rest = rest[1000:] {
		f.Apply(entry(rest[:1000]))
	}
	closeState(s)

	var batches [][]*raft.Log
	for b.Loop() {
		b.StopTimer()
		batches = batches[:0]
		var batch []*raft.Log
		for range missed / perEntry {
			some := make([]int, perEntry)
			for i := range some {
				some[i] = rand.IntN(keys)
			}
			if batch = append(batch, entry(some)); len(batch) == perBatch {
				batches = append(batches, batch)
				batch = nil
			}
		}
		batches = append(batches, batch)
		b.StartTimer()
		s, f := open()
		for _, batch := range batches {
			f.ApplyBatch(batch)
		}
		b.StopTimer()
		closeState(s)
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*missed), "µs/put")
}

// BenchmarkApplyTxns applies entries of 16 transactions that each set 10 of 10,000 keys at random.
func BenchmarkApplyTxns(b *testing.B) {
	s, err := store.OpenState(store.StateConfig{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	f := New(s, func(err error) { b.Error(err) })
	keys, value := make([]string, 10_000), make([]byte, 256)
	for i := range keys {
		keys[i] = fmt.Sprintf("bench/%010d", i)
	}
	txn := command.Txn{Ops: make([]command.TxnOp, 10)}
	b.ReportAllocs()
	for index := uint64(1); b.Loop(); index++ {
		e := logentry.NewEntry(16 * 3000)
		for range 16 {
			for i := range txn.Ops {
				txn.Ops[i] = command.TxnOp{Verb: command.VerbSet, Key: keys[rand.IntN(len(keys))], Value: value, Flags: index}
			}
			e = command.Append(e, &txn)
		}
		f.ApplyBatch([]*raft.Log{{Index: index, Term: 1, Type: raft.LogCommand, Data: e}})
	}
	if err := s.Close(); err != nil {
		b.Error(err)
	}
}

// BenchmarkOnceWhileResultsExpire applies writes with idempotency keys, each of which deletes an earlier result.
func BenchmarkOnceWhileResultsExpire(b *testing.B) {
	s, err := store.OpenState(store.StateConfig{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	f := New(s, func(err error) { b.Error(err) })
	for index := uint64(1); b.Loop(); index++ {
		once := &command.Once{Key: fmt.Sprint(rand.Uint64()), Retention: 100 * time.Millisecond, Limit: 1 << 20, Command: putOf("k", "", index)}
		f.Apply(entry(index, command.Stamp(index)*command.Stamp(time.Millisecond), once))
	}
}
