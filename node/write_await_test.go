package node_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// writeAndAwait proposes a write and calls AwaitWrite, as the HTTP API does. It returns the results
// of both.
func (m *member) writeAndAwait(c command.Command) (command.Result, bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	res, err := m.n.Load().Propose(ctx, c)
	if err != nil {
		m.t.Fatalf("%T at %s: %v", c, m.name, err)
	}
	return res, m.n.Load().AwaitWrite(ctx, res)
}

func TestAwaitWrite_MakesWriteVisibleLocally(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		learner := c.add("e1", "east", command.RoleLearner)
		c.write("first", "x")
		c.awaitInSync()
		for _, m := range []*member{learner, c.followers()[0]} {
			for round := range 5 {
				key := fmt.Sprintf("%s-%d", m.name, round)
				one, other := key+"-one", key+"-other"
				// check expects the key to have the given holder and value after w. An empty value
				// means that the key may be absent.
				check := func(what string, ok bool, w command.Command, holder, value string) {
					t.Helper()
					if res, shown := m.writeAndAwait(w); res.OK != ok || !shown {
						t.Errorf("%s at %s: %+v, shown: %v", what, m.name, res, shown)
					}
					var rec command.Record
					_, err := m.replica.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
						rec, err = v.Get(key)
						return err
					})
					if (err != nil && (value != "" || !errors.Is(err, command.ErrKeyNotFound))) || rec.Session != holder || string(rec.Value) != value {
						t.Errorf("read after %s at %s: %q held by %q, %v", what, m.name, rec.Value, rec.Session, err)
					}
				}
				put := func(value string, mode command.PutMode, session string) command.Command {
					return &command.Put{Key: key, Value: []byte(value), Mode: mode, Session: session}
				}
				check("a session", true, &command.SessionCreate{Session: command.Session{ID: one}}, "", "")
				check("another session", true, &command.SessionCreate{Session: command.Session{ID: other}}, "", "")
				check("a put", true, put("a", command.PutAlways, ""), "", "a")
				check("a cas that fails", false, put("b", command.PutCAS, ""), "", "a")
				check("an acquire", true, put("c", command.PutAcquire, one), one, "c")
				check("a refused acquire", false, put("d", command.PutAcquire, other), one, "c")
				check("a release", true, put("e", command.PutRelease, one), "", "e")
				check("a transaction", true, &command.Txn{Ops: []command.TxnOp{{Verb: command.VerbLock, Key: key, Value: []byte("f"), Session: other}}}, other, "f")
				check("the end of a session", true, &command.SessionDestroy{ID: other}, "", "f")
				check("a delete", true, &command.Delete{Key: key}, "", "")
			}
		}
	})
}

func TestAwaitWrite_TimesOutOnceOnStalledReplica(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e, gate := c.heldUpLearner()
		for i, most := range []time.Duration{3 * node.WriteWait, node.WriteWait} { // the second write does not wait
			began := time.Now()
			if res, shown := e.writeAndAwait(&command.Put{Key: "k", Value: []byte{byte(i)}}); !res.OK || shown {
				t.Errorf("%+v, shown: %v", res, shown)
			}
			if took := time.Since(began); took > most {
				t.Errorf("write %d took %v", i, took)
			}
		}
		gate.open()
		eventually(t, "the copy shows its writes again", func() bool {
			_, shown := e.writeAndAwait(&command.Put{Key: "k", Value: []byte("y")})
			return shown
		})
	})
}
