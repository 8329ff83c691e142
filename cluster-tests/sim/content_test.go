//go:build linux

package sim

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// The test sends a key that has every attribute along each path that a key can take. A path may lose only
// the attributes that it declares here.
func TestContent_SurvivesEveryCodecAndCopy(t *testing.T) {
	t.Parallel()
	full := command.Content{Value: []byte("v"), Flags: 7, TTL: time.Hour, Locked: true}
	for i := range reflect.TypeFor[command.Content]().NumField() {
		if reflect.ValueOf(full).Field(i).IsZero() {
			t.Fatalf("the key lacks the attribute %s", reflect.TypeFor[command.Content]().Field(i).Name)
		}
	}
	withPair(t, withAllRoles, plan{}, func(t *testing.T, a, b *side) {
		session, _, err := a.kv.CreateSession(a.ctx, client.Session{})
		a.must(err)
		put := func(key string) {
			_, _, err := a.kv.Put(a.ctx, key, full.Value, client.Flags(full.Flags), client.TTL(full.TTL), client.Acquire(session))
			a.must(err)
		}
		want := func(path string, got command.Record, lost command.Attributes) {
			t.Helper()
			if !got.Content().Equal(full.Without(lost)) {
				t.Errorf("%s: got %+v, want %+v", path, got.Content(), full.Without(lost))
			}
		}
		get := func(c *client.Client, key string) command.Record {
			t.Helper()
			rec, _, err := c.Get(a.ctx, key, client.Consistent())
			a.must(err)
			return rec
		}

		put("k")
		a.must(a.awaitInSync(recoverTime))
		for _, node := range []string{"a-n1", "a-e1", "a-y1"} {
			c := a.only(node, "")
			want("get at "+node, get(c, "k"), 0)
			listed, _, err := c.List(a.ctx, "k", client.Stale())
			a.must(err)
			want("list at "+node, listed[0], 0)
		}
		history, _, err := a.kv.History(a.ctx, "k", client.Span{})
		a.must(err)
		want("history", history[0].Record, 0)
		txn, _, err := a.kv.Txn(a.ctx, []client.TxnOp{{Verb: command.VerbGet, Key: "k"}})
		a.must(err)
		want("transaction", txn.Records[0], 0)
		decoded, err := compact.Records(compact.AppendEnd(compact.AppendRecord(nil, &history[0].Record, nil)))
		a.must(err)
		want("compact encoding", decoded[0], 0)

		// A session belongs to one name in one cluster, so no copy inherits it.
		const lock = command.AttrSession
		_, _, err = a.kv.Copy(a.ctx, "k", "copy", client.CopyOptions{})
		a.must(err)
		want("copy", get(a.kv, "copy"), lock)
		_, _, err = a.kv.Move(a.ctx, "copy", "moved/k", client.CopyOptions{})
		a.must(err)
		renamed := get(a.kv, "moved/k")
		want("rename", renamed, lock)
		a.write("moved/k=2")
		_, _, err = a.kv.Undo(a.ctx, "moved/", client.UndoOptions{Revision: renamed.ModifyRevision})
		a.must(err)
		want("undo", get(a.kv, "moved/k"), lock)
		var exported client.Pair
		_, exportErr := a.kv.Export(a.ctx, "k", func(p client.Pair) error { exported = p; return nil })
		_, err = b.kv.Import(b.ctx, func(yield func(client.Pair, error) bool) { yield(exported, nil) }, client.ImportOptions{})
		a.must(errors.Join(exportErr, err))
		want("export and import", get(b.kv, "k"), lock)

		move := jobTo(command.JobSend, "moved", b.at("moved/"))
		move.Mode = command.ModeMove
		a.begin(move)
		a.wantResults("moved", false, "moved k")
		want("move to another cluster", get(b.kv, "moved/k"), lock)
		put("sent/k")
		a.begin(jobTo(command.JobSend, "sent", b.at("sent/")))
		a.wantResults("sent", false, "copied without its session")
		want("send", get(b.kv, "sent/k"), lock)
		put("m/copied")
		a.begin(jobTo(command.JobMirror, "m", b.at("m/")))
		put("m/followed")
		a.mustJob(a.kv.SwitchJob(client.AllowEffects(a.ctx, command.EffectBreakLock), "m"))
		if job := a.awaitJob("m", in(command.JobDone, "")); len(job.Notes) == 0 {
			t.Error("the switchover does not report the loss of the session")
		}
		want("first copy of a mirror", get(b.kv, "m/copied"), lock)
		want("change in a mirror", get(b.kv, "m/followed"), lock)

		snapshot, err := a.Save(a.ctx)
		a.must(err)
		b.write("k=2")
		b.must(b.Restore(b.ctx, snapshot))
		want("snapshot file", get(b.kv, "k"), lock)
	})
}
