package undo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

func sorted(t *testing.T, log Log) Past {
	return func(fn func(command.Change) error) error {
		return snapfile.SortChanges(disk.Scratch{Dir: t.TempDir()}, snapfile.Changes(log), fn)
	}
}

func discard([]command.UndoStep, command.UndoProgress) error { return nil }

// writeAs commits one transaction as the named token. An operation is "key=value", or "-key" for a delete.
func writeAs(t *testing.T, c Cluster, token string, ops ...string) uint64 {
	var txn command.Txn
	for _, op := range ops {
		if key, value, set := strings.Cut(op, "="); set {
			txn.Ops = append(txn.Ops, command.TxnOp{Verb: command.VerbSet, Key: key, Value: []byte(value)})
		} else {
			txn.Ops = append(txn.Ops, command.TxnOp{Verb: command.VerbDelete, Key: key[1:]})
		}
	}
	res, err := c.Propose(provenance.WithAuthor(t.Context(), &command.Author{Accessor: command.UUID{token[0]}, Token: token}), &txn)
	if err != nil || !res.OK {
		t.Fatal(res, err)
	}
	return res.Revision
}

func TestRun_SelectsByAuthorAndRange(t *testing.T) {
	// The history, from revision 2 on. Each key is named after what happens to it.
	history := [][]string{
		{"admin", "between=0", "deleted=0", "earlier=0", "later=0", "recreated=0", "removed=0", "theirs=0", "twice=0"},
		{"oncall", "earlier=3", "-recreated"},
		{"deploy", "between=4", "-deleted", "earlier=4", "later=4", "new=4", "recreated=4", "removed=4", "twice=4"},
		{"oncall", "between=5", "theirs=5"},
		{"deploy", "between=6", "twice=6"},
		{"oncall", "later=7", "-removed"},
	}
	for name, test := range map[string]struct {
		Request
		want      string
		conflicts uint64
	}{
		"author":           {Request{To: 2, Last: 7, Author: "deploy"}, "between=6 deleted=0 earlier=3 later=7 theirs=5 twice=0", 3},
		"author by force":  {Request{To: 2, Last: 7, Author: "deploy", Force: true}, "between=0 deleted=0 earlier=3 later=0 removed=0 theirs=5 twice=0", 0},
		"range":            {Request{To: 2, Last: 6}, "between=0 deleted=0 earlier=0 later=7 recreated=0 theirs=0 twice=0", 2},
		"author and range": {Request{To: 5, Last: 6, Author: command.UUID{'d'}.String()}, "between=5 earlier=4 later=7 new=4 recreated=4 theirs=5 twice=4", 0},
	} {
		t.Run(name, func(t *testing.T) {
			c, r := journaltest.NewCluster(t, "c"), test.Request
			for _, w := range history {
				r.Index = writeAs(t, c, w[0], w[1:]...)
			}
			r.Sparse, r.Past = true, sorted(t, HistoryLog(t.Context(), c, "", r.To, r.Last, ChangesAndBase))
			for _, r.Apply = range []bool{false, true, true} {
				sum, err := Run(t.Context(), c, r, discard)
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

func TestRun_ListsTheAuthorsWhenNoneMatches(t *testing.T) {
	c := journaltest.NewCluster(t, "c")
	writeAs(t, c, "oncall", "app/a=1")
	writeAs(t, c, "deploy", "app/b=1")
	writeAs(t, c, "elsewhere", "web/a=1")
	r := Request{Prefix: "app/", To: 1, Index: c.Put("app/c", "1"), Author: "deplyo", Sparse: true, Apply: true}
	r.Last, r.Past = r.Index, sorted(t, HistoryLog(t.Context(), c, r.Prefix, r.To, r.Index, ChangesAndBase))
	_, err := Run(t.Context(), c, r, discard)
	if !errors.As(err, new(*NoMatchError)) || !strings.Contains(err.Error(), `are "deploy", "oncall", and some changes have no author`) {
		t.Errorf("got %v", err)
	}
}

// compactingCluster is a cluster that compacts all history after each write.
type compactingCluster struct{ *journaltest.Cluster }

func (c compactingCluster) Propose(ctx context.Context, w command.Command) (command.Result, error) {
	res, err := c.Cluster.Propose(ctx, w)
	c.Do(&command.Compact{Revision: res.Revision})
	return res, err
}

func TestRun_ContinuesAfterItsIndexIsCompacted(t *testing.T) {
	long.Skip(t)
	useSmallBatches(t)
	const keys = 4 * batchKeys
	fill := func(c compactingCluster, value string) uint64 {
		var many command.PutMany
		for i := range keys {
			many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("%04d", i), Value: []byte(strings.Repeat(value, 400))})
		}
		return c.Do(&many)
	}
	for _, interrupted := range []bool{false, true} {
		c := compactingCluster{journaltest.NewCluster(t, "c")}
		r := Request{To: fill(c, "g"), Index: fill(c, "b"), Force: true, Apply: true}
		var backup []command.Change
		if err := History(t.Context(), c, "", r.To, false)(func(ch command.Change) error { backup = append(backup, ch); return nil }); err != nil {
			t.Fatal(err)
		}
		r.Sparse, r.Past = true, sorted(t, HistoryLog(t.Context(), c, "", r.To, r.Index, BaseOnly))
		if interrupted {
			if _, err := Run(t.Context(), c, r, func([]command.UndoStep, command.UndoProgress) error { return io.ErrClosedPipe }); err != io.ErrClosedPipe {
				t.Fatal(err)
			}
			r.Sparse, r.Past = false, func(fn func(command.Change) error) (err error) {
				for i := 0; i < len(backup) && err == nil; i++ {
					err = fn(backup[i])
				}
				return err
			}
		}
		// These writes come after the plan was made, so the undo must keep them.
		c.Put("4000", "later")
		c.Put("later", "later")
		sum, err := Run(t.Context(), c, r, discard)
		got := contents(t, c, 0)
		if err != nil || sum.Conflicts != 1 || strings.Count(got, "=ggg") != keys-1 || strings.Count(got, "=later") != 2 {
			t.Errorf("interrupted=%v: %+v, %v, %d keys reverted", interrupted, sum, err, strings.Count(got, "=ggg"))
		}
	}
}
