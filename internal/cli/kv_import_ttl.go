package cli

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

const lostTTLWarning = "these keys lose their TTL, and will no longer expire: "

const (
	// ttlCheckRecords limits the records that are checked, because reading keys is slower than importing them.
	ttlCheckRecords = 10_000
	// ttlCheckBytes limits the size of the values that wait for one lookup.
	ttlCheckBytes = 256 << 10
)

// ttlCheck finds the keys whose TTL an import removes, and the locked keys to which it adds one.
type ttlCheck struct {
	cmd    *cobra.Command
	client *client.Client
	prefix string
	budget time.Duration // the time that is left for lookups

	checked   uint64 // number of records
	stopped   bool   // set once a limit is reached or a lookup has failed
	keys      []string
	positions []uint64 // of keys in the input, from 0
}

// inspect returns the same sequence as pairs, but looks the keys up before it passes them on.
func (t *ttlCheck) inspect(ctx context.Context, pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	return func(yield func(client.Pair, error) bool) {
		var held []client.Pair
		size := 0
		flush := func() bool {
			if locked := t.lookUp(ctx, held); len(locked) > 0 {
				if err := warnOfExpiringLock(t.cmd, cliutil.Some(locked, namesShown)); err != nil {
					yield(client.Pair{}, err)
					return false
				}
			}
			for _, p := range held {
				if !yield(p, nil) {
					return false
				}
			}
			held, size = held[:0], 0
			return true
		}
		for p, err := range pairs {
			if err != nil {
				if flush() {
					yield(p, err)
				}
				return
			}
			held, size = append(held, p), size+len(p.Value)
			if (t.stopped || len(held) == keysync.MaxTxnOps || size >= ttlCheckBytes) && !flush() {
				return
			}
		}
		flush()
	}
}

// lookUp notes the keys that lose their TTL, and returns the locked keys that get one.
func (t *ttlCheck) lookUp(ctx context.Context, pairs []client.Pair) (locked []string) {
	if t.stopped || len(pairs) == 0 {
		return nil
	}
	ops := make([]client.TxnOp, len(pairs))
	for i, p := range pairs {
		ops[i] = client.TxnOp{Verb: command.VerbGetOrEmpty, Key: t.prefix + p.Key}
	}
	ctx, cancel := context.WithTimeout(ctx, t.budget)
	defer cancel()
	began := time.Now()
	res, _, err := t.client.Txn(ctx, ops)
	if t.budget -= time.Since(began); err != nil || len(res.Records) != len(pairs) {
		t.stopped = true // the import reports any cause that concerns it too
		return nil
	}
	for i, old := range res.Records {
		if old.TTL != 0 && pairs[i].TTL == "" {
			t.keys, t.positions = append(t.keys, old.Key), append(t.positions, t.checked)
		}
		if old.Session != "" && old.TTL == 0 && pairs[i].TTL != "" {
			locked = append(locked, old.Key)
		}
		t.checked++
	}
	t.stopped = t.checked >= ttlCheckRecords
	return locked
}

// warn names the keys that have lost their TTL, given the number of records that were imported.
func (t *ttlCheck) warn(imported uint64) {
	n, _ := slices.BinarySearch(t.positions, imported)
	if n == 0 {
		return
	}
	text := lostTTLWarning + cliutil.Some(t.keys[:n], namesShown)
	if imported > t.checked {
		text += "; there may be others, because not all records were checked"
	}
	cliutil.Warner(t.cmd)(text)
}
