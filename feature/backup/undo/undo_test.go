package undo

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func contents(t *testing.T, c Cluster, revision uint64) string {
	var all []string
	if err := export(t.Context(), c, command.Range{}, revision, func(rec command.Record) error { all = append(all, rec.Key+"="+string(rec.Value)); return nil }); err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

// useSmallBatches makes the first batch as small as the others.
func useSmallBatches(t *testing.T) {
	was := firstBatch
	firstBatch.Keys, firstBatch.Bytes = batchKeys, batchBytes
	t.Cleanup(func() { firstBatch = was })
}

func TestRun_KeepsWritesByOtherAuthors(t *testing.T) {
	me, other := command.UUID{1}.OfWorkload("me"), command.UUID{2}.OfWorkload("other")
	for name, test := range map[string]struct {
		Request
		want      string
		conflicts uint64
	}{
		"by its author":    {Request{Who: me}, "f/again=2 f/changed=0 f/deleted=0 f/later=0 f/locked=2 f/theirs=2 g=1", 3},
		"without a token":  {Request{}, "f/again=2 f/changed=1 f/deleted=0 f/later=0 f/locked=2 f/made=1 f/theirs=2 g=1", 5},
		"by a later login": {Request{Who: command.UUID{3}.OfWorkload("me"), Login: true}, "f/again=2 f/changed=0 f/deleted=0 f/later=0 f/locked=2 f/theirs=2 g=1", 3},
		"the change":       {Request{Last: 4}, "f/again=2 f/changed=0 f/deleted=0 f/locked=2 f/theirs=2 g=1", 2},
		"by force":         {Request{Force: true}, "f/again=0 f/changed=0 f/deleted=0 f/later=0 f/locked=2 g=1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			c, r := journaltest.NewCluster(t, "c"), test.Request
			write := func(who command.UUID, value string, keys ...string) uint64 {
				var txn command.Txn
				for _, key := range keys {
					verb := map[byte]command.Verb{'+': command.VerbSet, '-': command.VerbDelete, '!': command.VerbLock}[key[0]]
					txn.Ops = append(txn.Ops, command.TxnOp{Verb: verb, Key: key[1:], Value: []byte(value), Session: "s"})
				}
				res, _ := c.Propose(provenance.WithAuthor(t.Context(), &command.Author{Accessor: who}), &txn)
				return res.Revision
			}
			c.Do(&command.SessionCreate{Session: command.Session{ID: "s"}})
			r.To = write(other, "0", "+f/again", "+f/changed", "+f/deleted", "+f/later", "+f/locked", "+g")
			mistake := write(me, "1", "-f/again", "+f/changed", "-f/deleted", "+f/later", "+f/made", "+g")
			r.Index = write(other, "2", "+f/again", "-f/later", "!f/locked", "+f/theirs")
			for through, want := range map[uint64]uint64{mistake: mistake, r.Index: 0} {
				if only, err := OnlyChange(t.Context(), c, "f/", r.To, through); only != want || err != nil {
					t.Errorf("the only change up to %d is %d, %v", through, only, err)
				}
			}
			r.Prefix, r.Past = "f/", History(t.Context(), c, "f/", r.To, r.Last > 0)
			for _, r.Apply = range []bool{false, true, true} {
				repeated := c.Revision() > r.Index // the keys that are done are not listed again
				sum, err := Run(t.Context(), c, r, func(steps []command.UndoStep, _ command.UndoProgress) error {
					if s := steps[0]; (s.Key != "f/again" && !repeated) || s.Author.Accessor != other || s.Index != r.Index {
						t.Errorf("the first step is %+v", s)
					}
					return nil
				})
				if err != nil || sum.Conflicts != test.conflicts || (c.Revision() == r.Index+1) != r.Apply {
					t.Fatalf("%+v, %v, now at %d", sum, err, c.Revision())
				}
			}
			if got := contents(t, c, 0); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}

func TestRun_RollsBackTheLargestDeployInOneRevision(t *testing.T) {
	for keys, want := range map[int]uint64{command.MaxDeployKeys: 1, command.MaxDeployKeys + batchKeys + 1: 3} {
		c := journaltest.NewCluster(t, "c")
		var many command.PutMany
		for i := range keys {
			many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("%05d", i), Value: []byte("old")})
		}
		r := Request{To: c.Do(&many), Index: c.Do(&command.DeleteTree{}), Force: true, Apply: true}
		r.Past = History(t.Context(), c, "", r.To, false)
		if sum, err := Run(t.Context(), c, r, discard); err != nil || sum.Created != uint64(keys) || c.Revision() != r.Index+want {
			t.Errorf("%d keys: %+v in %d revisions, %v", keys, sum, c.Revision()-r.Index, err)
		}
	}
}

// racingCluster is a cluster on which another client writes a key just before each transaction.
type racingCluster struct{ *journaltest.Cluster }

func (c racingCluster) Propose(ctx context.Context, w command.Command) (command.Result, error) {
	c.Put("0007", "new")
	return c.Cluster.Propose(ctx, w)
}

func TestRun_ResumesAfterInterruptionAndKeepsConcurrentWrites(t *testing.T) {
	useSmallBatches(t)
	c := racingCluster{journaltest.NewCluster(t, "c")}
	var many command.PutMany
	for i := range 3 * batchKeys {
		many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("%04d", i), Value: []byte("old")})
	}
	r := Request{To: c.Do(&many), Index: c.Do(&command.DeleteTree{}), Force: true, Apply: true}
	r.Past = History(t.Context(), c, "", r.To, false)
	if _, err := Run(t.Context(), c, r, func([]command.UndoStep, command.UndoProgress) error { return io.ErrClosedPipe }); err != io.ErrClosedPipe {
		t.Fatal(err)
	}
	sum, err := Run(t.Context(), c, r, func([]command.UndoStep, command.UndoProgress) error { return nil })
	if err != nil || sum.Transactions != 2 || sum.Conflicts != 1 || contents(t, c, 0) != strings.Replace(contents(t, c, r.To), "0007=old", "0007=new", 1) {
		t.Errorf("%+v, %v", sum, err)
	}
}

func TestRun_DoesNotRecreateAKeyThatWasDeletedAgain(t *testing.T) {
	c := journaltest.NewCluster(t, "c")
	r := Request{To: writeAs(t, c, "me", "a=0", "b=0"), Index: c.Do(&command.DeleteTree{}), Force: true, Apply: true}
	r.Past = History(t.Context(), c, "", r.To, false)
	ignore := func([]command.UndoStep, command.UndoProgress) error { return nil }
	if _, err := Run(t.Context(), c, r, ignore); err != nil {
		t.Fatal(err)
	}
	writeAs(t, c, "other", "-a")
	if sum, err := Run(t.Context(), c, r, ignore); err != nil || sum.Conflicts != 1 || contents(t, c, 0) != "b=0" {
		t.Errorf("%+v, %v; the keys are %s", sum, err, contents(t, c, 0))
	}
}

func TestRun_DecidesAlikeWhenItOmitsSteps(t *testing.T) {
	c := journaltest.NewCluster(t, "c")
	to := writeAs(t, c, "other", "again=0", "changed=0", "deleted=0", "later=0", "twice=0")
	mistake := writeAs(t, c, "me", "-again", "changed=1", "-deleted", "later=1", "made=1", "-twice")
	writeAs(t, c, "other", "again=2", "later=2", "theirs=2", "twice=2")
	index := writeAs(t, c, "other", "-twice")
	for _, r := range []Request{{}, {Who: command.UUID{'m'}}, {Who: command.UUID{'o'}}, {Mistake: mistake}, {Last: mistake}, {Force: true}} {
		r.To, r.Index, r.Sparse, r.Past = to, index, true, sorted(t, HistoryLog(t.Context(), c, "", to, index, BaseOnly))
		if r.Last > 0 {
			r.Past = sorted(t, HistoryLog(t.Context(), c, "", to, r.Last, ChangesAndBase))
		}
		plan := func() (sum command.UndoSummary, steps []command.UndoStep) {
			sum, err := Run(t.Context(), c, r, func(batch []command.UndoStep, _ command.UndoProgress) error {
				steps = append(steps, batch...)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return sum, steps
		}
		want, all := plan()
		if r.Last > 0 && want.Conflicts != 3 {
			t.Errorf("%+v: a key that was recreated and deleted again must be a conflict", all)
		}
		r.Brief, r.MaxSteps = true, 1
		got, some := plan()
		if got != want || uint64(len(some)) != min(want.Changes(), 1)+min(want.Conflicts, 1) || !reflect.DeepEqual(some[0], all[0]) {
			t.Errorf("%+v with %+v, want %+v with the first of %+v", got, some, want, all)
		}
	}
}

func TestRun_ListsAKeyThatChangesAfterTheFirstBatch(t *testing.T) {
	useSmallBatches(t)
	c := journaltest.NewCluster(t, "c")
	var many command.PutMany
	for i := range 3 * batchKeys {
		many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("%04d", i), Value: []byte("old")})
	}
	r := Request{To: c.Do(&many), Index: c.Do(&command.DeleteTree{}), Apply: true, Brief: true}
	r.Past = History(t.Context(), c, "", r.To, false)
	var listed []string
	var total command.UndoProgress
	sum, err := Run(t.Context(), c, r, func(steps []command.UndoStep, progress command.UndoProgress) error {
		total = progress
		if progress.Keys == batchKeys {
			c.Put("2000", "new")
		}
		for _, s := range steps {
			listed = append(listed, s.Key+" "+s.Conflict)
		}
		return nil
	})
	if err != nil || sum.Conflicts != 1 || total.Keys != 3*batchKeys || !slices.Equal(listed, []string{"2000 " + command.ConflictMeanwhile}) {
		t.Errorf("%+v after %+v with %q, %v", sum, total, listed, err)
	}
	if contents(t, c, 0) != strings.Replace(contents(t, c, r.To), "2000=old", "2000=new", 1) {
		t.Error("the keys differ from the earlier ones")
	}
}
