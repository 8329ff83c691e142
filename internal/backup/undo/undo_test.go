package undo

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal/journaltest"
)

func contents(t *testing.T, c Cluster, revision uint64) string {
	var all []string
	if err := c.Export(t.Context(), "", revision, func(rec command.Record) error { all = append(all, rec.Key+"="+string(rec.Value)); return nil }); err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

func TestRun_KeepsWritesByOtherAuthors(t *testing.T) {
	me, other := command.UUID{1}, command.UUID{2}
	for name, test := range map[string]struct {
		Request
		want      string
		conflicts uint64
	}{
		"by its author":   {Request{Who: me}, "f/again=2 f/changed=0 f/deleted=0 f/later=0 f/locked=2 f/theirs=2 g=1", 3},
		"without a token": {Request{}, "f/again=2 f/changed=1 f/deleted=0 f/later=0 f/locked=2 f/made=1 f/theirs=2 g=1", 5},
		"the change":      {Request{Last: 4}, "f/again=2 f/changed=0 f/deleted=0 f/locked=2 f/theirs=2 g=1", 2},
		"by force":        {Request{Force: true}, "f/again=0 f/changed=0 f/deleted=0 f/later=0 f/locked=2 g=1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			c, r := journaltest.NewCluster(t, "c"), test.Request
			write := func(who command.UUID, value string, keys ...string) uint64 {
				var txn command.Txn
				for _, key := range keys {
					verb := map[byte]command.Verb{'+': command.VerbSet, '-': command.VerbDelete, '!': command.VerbLock}[key[0]]
					txn.Ops = append(txn.Ops, command.TxnOp{Verb: verb, Key: key[1:], Value: []byte(value), Session: "s"})
				}
				res, _ := c.Propose(command.WithAuthor(t.Context(), &command.Author{Accessor: who}), &txn)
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
				sum, err := Run(t.Context(), c, r, func(steps []command.UndoStep) error {
					if s := steps[0]; s.Key != "f/again" || s.Author.Accessor != other || s.Index != r.Index {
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

// racingCluster is a cluster on which another client writes a key just before each transaction.
type racingCluster struct{ *journaltest.Cluster }

func (c racingCluster) Propose(ctx context.Context, w command.Command) (command.Result, error) {
	c.Put("0007", "new")
	return c.Cluster.Propose(ctx, w)
}

func TestRun_ResumesAfterInterruptionAndKeepsConcurrentWrites(t *testing.T) {
	c := racingCluster{journaltest.NewCluster(t, "c")}
	var many command.PutMany
	for i := range 3 * batchKeys {
		many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("%04d", i), Value: []byte("old")})
	}
	r := Request{To: c.Do(&many), Index: c.Do(&command.DeleteTree{}), Force: true, Apply: true}
	r.Past = History(t.Context(), c, "", r.To, false)
	if _, err := Run(t.Context(), c, r, func([]command.UndoStep) error { return io.ErrClosedPipe }); err != io.ErrClosedPipe {
		t.Fatal(err)
	}
	sum, err := Run(t.Context(), c, r, func([]command.UndoStep) error { return nil })
	if err != nil || sum.Transactions != 2 || sum.Conflicts != 1 || contents(t, c, 0) != strings.Replace(contents(t, c, r.To), "0007=old", "0007=new", 1) {
		t.Errorf("%+v, %v", sum, err)
	}
}
