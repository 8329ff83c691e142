package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// One iteration atomically deletes a prefix with 1,000,000 keys, which blocks all other writes. The
// next write is measured too, because it waits for the write buffer to drain.
func BenchmarkDeleteTree(b *testing.B) {
	const keys = 1_000_000
	for b.Loop() {
		b.StopTimer()
		s, err := store.OpenState(store.StateConfig{Dir: b.TempDir()})
		if err != nil {
			b.Fatal(err)
		}
		f, index := New(s, func(err error) { b.Error(err) }), uint64(0)
		do := func(c command.Command) {
			index++
			f.Apply(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: command.Append(logentry.NewEntry(0), c)})
		}
		for k := 0; k < keys; k += 1000 {
			var many command.PutMany
			for i := range 1000 {
				many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("big/%05d/%02d", (k+i)/100, (k+i)%100), Value: []byte("012345678901234567890123456789")})
			}
			do(&many)
		}
		if err := s.Flush(b.Context()); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		began := time.Now()
		do(&command.DeleteTree{Prefix: "big/"})
		b.ReportMetric(time.Since(began).Seconds(), "s/delete")
		began = time.Now()
		do(&command.Put{Key: "other"})
		b.ReportMetric(time.Since(began).Seconds(), "s/next-put")
		b.StopTimer()
		if err := s.Close(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}
