package edgedb

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// busyReplica is a closed replica, with its file and its values at each revision. A deleted key has the empty value.
type busyReplica struct {
	*Replica
	files  [][]byte
	values []map[string]string
}

// newBusyReplica overwrites and deletes random keys, and compacts their history.
func newBusyReplica(t *testing.T, random *rand.Rand) *busyReplica {
	const keys = 300
	b := &busyReplica{Replica: openHolding(t, t.TempDir(), ""), files: [][]byte{nil}, values: []map[string]string{{}}}
	perCommit, retained := 1<<random.IntN(7), uint64(1)<<random.IntN(6)
	for rev, n := uint64(1), keys; rev <= 30; rev, n = rev+1, perCommit {
		u, values := next(b.Replica), maps.Clone(b.values[rev-1])
		u.Head.Oldest = rev - min(rev, retained)
		for k, i := range random.Perm(keys)[:n] {
			c := set(rev, k, fmt.Sprintf("config/%03d", i), fmt.Sprint(rev, strings.Repeat("v", 50)))
			c.Deleted = values[c.Record.Key] != "" && random.IntN(5) == 0
			if c.Deleted {
				c.Record.Value = nil
			}
			u.Changes, values[c.Record.Key] = append(u.Changes, c), string(c.Record.Value)
		}
		must(t, b.Apply(u))
		b.files, b.values = append(b.files, readFile(t, b.Path())), append(b.values, values)
	}
	must(t, b.Close())
	return b
}

// withLostWrites returns the last file, in which some pages have their content of an earlier revision, and a few are torn.
func (b *busyReplica) withLostWrites(random *rand.Rand) []byte {
	last, size := len(b.files)-1, os.Getpagesize()
	data, old, share := bytes.Clone(b.files[last]), b.files[last-1-random.IntN(12)], random.Float64()
	for at := 2 * size; at < len(old); at += size {
		if random.Float64() < share*share {
			copy(data[at:at+size], old[at:])
		} else if random.IntN(100) == 0 {
			clear(data[at+512*random.IntN(2) : at+size])
		}
	}
	return data
}

// countServed returns the number of keys that r can read, and fails if one is wrong for r's revision.
func (b *busyReplica) countServed(t *testing.T, what string, r *Replica) (served int) {
	v, err := r.View()
	must(t, err)
	defer v.Close()
	for key, want := range b.values[v.Revision()] {
		rec, err := v.Get(key)
		if errors.Is(err, command.ErrCorrupt) {
			continue
		}
		served++
		if string(rec.Value) != want || (err != nil && !errors.Is(err, command.ErrKeyNotFound)) {
			t.Errorf("%s: %s at revision %d is %.5q with error %v, want %.5q", what, key, v.Revision(), rec.Value, err, want)
			break
		}
	}
	return served
}

// A failing disk can lose the writes of many commits. Its pages then look intact, but are out of date.
func TestRescue_ServesNothingWrongFromOutdatedPages(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	random, running, restarted := seed.Rand(t), 0, 0
	for round := range storetest.Rounds(20) {
		b := newBusyReplica(t, random)
		for try := range 20 {
			r := open(t, crashed(t, b.Replica))
			overwrite(t, r.Path(), 0, b.withLostWrites(random)...)
			b.countServed(t, fmt.Sprintf("round %d.%d, at first", round, try), r)
			r.Check()
			running += b.countServed(t, fmt.Sprintf("round %d.%d, after Check", round, try), r)
			must(t, r.Close())
			if try%2 == 1 {
				must(t, os.Remove(r.path(spareName)))
			}
			r = open(t, r.dir)
			restarted += b.countServed(t, fmt.Sprintf("round %d.%d, after a restart", round, try), r)
			must(t, errors.Join(r.Close(), os.RemoveAll(r.dir)))
		}
	}
	t.Logf("%d reads were served after Check, and %d after a restart", running, restarted)
	if running == 0 || restarted == 0 {
		t.Error("every read has failed")
	}
}
