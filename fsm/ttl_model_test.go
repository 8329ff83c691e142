package fsm

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// Each run begins with restored keys, and starts to use command.ProtocolFleets at a different step.
func TestExpire_IsPunctualAfterAnySequenceOfWrites(t *testing.T) {
	keys := []string{"a", "b", "c"}
	source := newMachine(t)
	for _, key := range keys {
		source.must(putFor(key, "0", time.Minute))
	}
	archive := archiveOf(t, source.s)
	for round := range 12 {
		m, r := newMachine(t), rand.New(rand.NewPCG(seed.Value(), uint64(round)))
		pieces, restore := staging("id", archive)
		for _, c := range append(pieces, restore) {
			m.must(c)
		}
		deadlines := map[string]time.Duration{"a": 0, "b": 0, "c": 0} // 0 until the TTL starts
		for step := range 600 {
			if step == round*round {
				m.must(&command.SetSessionDeadlines{})
			}
			m.now += time.Duration(r.IntN(4)) * time.Second
			key, value := keys[r.IntN(len(keys))], strconv.Itoa(r.IntN(3))
			ttl := []time.Duration{5 * time.Second, 20 * time.Second, 20 * time.Second, time.Minute}[r.IntN(4)]
			switch r.IntN(14) {
			case 0, 1, 2, 3:
				m.must(putFor(key, value, ttl))
				deadlines[key] = m.now + ttl
			case 4:
				ops := []command.TxnOp{{Verb: command.VerbDelete, Key: key}, {Verb: command.VerbSet, Key: key, Value: []byte(value), TTL: ttl}}
				m.must(txnOf(ops[r.IntN(2):]...))
				deadlines[key] = m.now + ttl
			case 5:
				if m.do(txnOf(renewOf(key, 0))).OK {
					deadlines[key] = m.now + m.record(key).TTL
				}
			case 6, 7:
				m.must(txnOf(command.TxnOp{Verb: command.VerbIncr, Key: key, Incr: command.NewIncrement(1, nil, nil)}))
			case 8:
				m.must([]command.Command{putOf(key, value, 0), &command.Delete{Key: key}, &command.DeleteTree{Prefix: key}}[r.IntN(3)])
				delete(deadlines, key)
			case 9:
				if err := m.s.Flush(context.Background()); err != nil {
					t.Fatal(err)
				}
			default:
				m.must(&command.Expire{Deadlines: m.deadlines()})
				for key, at := range deadlines {
					if at == 0 {
						deadlines[key] = m.now + time.Minute
					} else if at <= m.now {
						delete(deadlines, key)
					}
				}
			}
			queue := m.deadlines()
			for _, d := range queue {
				if at, ok := deadlines[d.Key]; !ok || time.Duration(d.At) > at {
					t.Fatalf("round %d, step %d: the queue has %v, but the deadlines are %v", round, step, d, deadlines)
				}
			}
			rec, _ := m.s.Get(key)
			if at, ok := deadlines[key]; len(queue) != len(deadlines) || ok != (rec.TTL != 0) || (at != 0 && rec.Expires.IsZero()) {
				t.Fatalf("round %d, step %d: got %+v and the queue %v, but the deadlines are %v", round, step, rec, queue, deadlines)
			}
		}
		m.must(&command.DeleteTree{})
		if m.system("\x00e/")+len(m.deadlines()) > 0 {
			t.Errorf("round %d: deadlines remain without their keys", round)
		}
	}
}
