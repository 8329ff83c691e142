package node_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

func asEdge(t *testing.T, name, site string) context.Context {
	return provenance.WithEdge(t.Context(), provenance.EdgeOrigin{Node: name, Site: site})
}

// atEveryFeeder runs a test for a member that is the leader, and for one that forwards to it. The
// cluster has the edges a and b at shop-1, c at shop-2, and free at a site without a policy.
func atEveryFeeder(t *testing.T, test feederTest) {
	atEveryFeederWith(t, func() (func(*node.Config), feederTest) { return nil, test })
}

type feederTest = func(t *testing.T, c *cluster, feeder *node.Node)

// atEveryFeederWith is like atEveryFeeder, but also edits the nodes' configuration. The runs are
// parallel, so each calls setUp for functions of its own.
func atEveryFeederWith(t *testing.T, setUp func() (edit func(*node.Config), test feederTest)) {
	for role, choose := range map[string]func(*cluster) *member{
		"leader":  (*cluster).leader,
		"learner": func(c *cluster) *member { return c.add("e1", "east", command.RoleLearner) },
	} {
		t.Run(role, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				edit, test := setUp()
				c := newCluster(t, edit)
				feeder := choose(c)
				c.addEdges("plant", "free") // a site without a policy is admitted only before others are limited
				c.setPolicy(command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "{site}/"}, WritePrefixes: []string{"{site}/", "inbox/"}})
				c.addEdges("shop-1", "a", "b")
				c.addEdges("shop-2", "c")
				test(t, c, feeder.n.Load())
			})
		})
	}
}

func txnOf(ops ...command.TxnOp) *command.Txn { return &command.Txn{Ops: ops} }

func onceOf(key string, c command.Command) *command.Once {
	return &command.Once{Key: key, Retention: time.Hour, Limit: 1 << 20, Command: c}
}

func TestPropose_LimitsAnEdgeToItsSite(t *testing.T) {
	atEveryFeeder(t, func(t *testing.T, c *cluster, feeder *node.Node) {
		set := command.TxnOp{Verb: command.VerbSet, Key: "shop-1/k"}
		setting := func(name string) command.Command {
			return &command.SettingsChange{Changes: []command.SettingChange{{Name: name, Value: []byte("{}")}}}
		}
		transfer := &command.RemoteCopy{Writes: []command.CopiedWrite{{Key: "shop-1/k"}}}
		for what, test := range map[string]struct {
			command.Command
			want error
		}{
			"its own key":            {&command.Put{Key: "shop-1/k"}, nil},
			"a key it does not hold": {&command.Put{Key: "inbox/k"}, nil},
			"a read-only key":        {&command.Put{Key: "config/k"}, command.ErrForbidden},
			"a read inside":          {txnOf(set, command.TxnOp{Verb: command.VerbGetTree, Key: "config/"}), nil},
			"a get outside":          {txnOf(set, command.TxnOp{Verb: command.VerbGetOrEmpty, Key: "inbox/k"}), command.ErrOutsideSubset},
			"a check outside":        {onceOf("1", txnOf(set, command.TxnOp{Verb: command.VerbCheckNotExists, Key: "shop-2/k"})), command.ErrOutsideSubset},
			"a wider tree":           {txnOf(set, command.TxnOp{Verb: command.VerbGetTree, Key: "shop-1"}), command.ErrOutsideSubset},
			"the use of a token":     {setting(command.SettingsOfUses + "t"), nil},
			"a token":                {setting("acl/token/t"), command.ErrNotOnEdge},
			"the outcome of a job":   {setting(command.SettingsOfOutcomes + "j"), command.ErrNotOnEdge},
			"a transfer":             {transfer, command.ErrNotOnEdge},
			"an idempotent transfer": {onceOf("2", transfer), command.ErrNotOnEdge},
			"a mirror":               {&command.MirrorSet{Mirror: command.Mirror{ID: "m", Scope: command.Scope{Prefix: "shop-1/"}}}, command.ErrNotOnEdge},
			"a compaction":           {&command.Compact{Revision: 1}, command.ErrNotOnEdge},
		} {
			if res, err := feeder.Propose(asEdge(t, "a", "shop-1"), test.Command); !errors.Is(err, test.want) || res.OK != (test.want == nil) {
				t.Errorf("%s: %+v, %v, want %v", what, res, err, test.want)
			}
		}
		if err := c.leader().fleet.Load().RemoveEdge(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		for _, o := range []provenance.EdgeOrigin{{Node: "a", Site: "plant"}, {Node: "b", Site: "shop-1"}, {Node: "unknown", Site: "plant"}, {}} {
			if _, err := feeder.Propose(provenance.WithEdge(t.Context(), o), &command.Put{Key: "shop-1/k"}); !errors.Is(err, command.ErrForbidden) {
				t.Errorf("as %+v: %v", o, err)
			}
		}
	})
}

func TestPropose_RejectsEdgeOfRestrictedMember(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		feeder := c.add("e1", "east", command.RoleLearner).n.Load()
		c.addEdges("plant", "free")
		c.setPolicy(command.SitePolicy{Site: "east", WritePrefixes: []string{"east/"}})
		if _, err := feeder.Propose(asEdge(t, "free", "plant"), &command.Put{Key: "east/k"}); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("a write: %v", err)
		}
		if _, err := feeder.RenewSession(asEdge(t, "free", "plant"), "s"); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("a renewal: %v", err)
		}
	})
}

func TestPropose_AuthorizesAndRecordsTheEdge(t *testing.T) {
	long.Skip(t)
	atEveryFeederWith(t, func() (func(*node.Config), feederTest) {
		var seen atomic.Pointer[provenance.Forwarded]
		return func(cfg *node.Config) {
				cfg.Authorize = func(_ context.Context, f *provenance.Forwarded) (*command.Author, error) {
					seen.Store(f)
					return f.Author, nil
				}
			}, func(t *testing.T, c *cluster, feeder *node.Node) {
				plain := asEdge(t, "free", "plant")
				claimed := provenance.WithAuthor(provenance.WithProof(plain, provenance.Proof{Secret: "s"}), &command.Author{Node: "n1", Site: "home"})
				for i, ctx := range []context.Context{plain, claimed} {
					res, err := feeder.Propose(ctx, &command.Put{Key: fmt.Sprint(i)})
					if err != nil {
						t.Fatal(err)
					}
					if f := seen.Swap(nil); f.Node != "free" || f.Site != "plant" || f.Voter || (f.Proof != nil && f.Proof.Secret == "s") != (ctx == claimed) {
						t.Errorf("authorized as %+v", f)
					}
					v, err := c.leader().state.View()
					if err != nil {
						t.Fatal(err)
					}
					change, err := v.ChangeAt(command.Position{Revision: res.Revision})
					if a := command.DecodeAuthor(change.Author); err != nil || a == nil || a.Node != "free" || a.Site != "plant" {
						t.Errorf("the author is %+v: %v", a, err)
					}
					v.Close()
				}
			}
	})
}

func TestPropose_LimitsAnEdgeToItsSitesSessions(t *testing.T) {
	long.Skip(t)
	atEveryFeeder(t, func(t *testing.T, c *cluster, feeder *node.Node) {
		for _, owner := range []string{"b", "c", "free", "n1"} {
			c.propose(&command.SessionCreate{Session: command.Session{ID: "of-" + owner, Node: owner}})
		}
		for _, edge := range []struct{ name, site, own string }{{"a", "shop-1", "b"}, {"free", "plant", "free"}} {
			ctx, key := asEdge(t, edge.name, edge.site), edge.site+"/lock"
			for owner, want := range map[string]error{edge.own: nil, "c": command.ErrForbidden, "n1": command.ErrForbidden} {
				id := "of-" + owner
				if _, err := feeder.RenewSession(ctx, id); !errors.Is(err, want) {
					t.Errorf("%s renews %s: %v, want %v", edge.name, id, err, want)
				}
				for _, w := range []command.Command{
					&command.SessionCreate{Session: command.Session{ID: "new", Node: owner}},
					&command.Put{Key: key, Mode: command.PutAcquire, Session: id},
					txnOf(command.TxnOp{Verb: command.VerbUnlock, Key: key, Session: id}),
					&command.SessionDestroy{ID: id},
				} {
					if res, err := feeder.Propose(ctx, w); !errors.Is(err, want) || res.OK != (want == nil) {
						t.Errorf("%s sends %+v: %+v, %v, want %v", edge.name, w, res, err, want)
					}
				}
			}
			if _, err := feeder.RenewSession(ctx, "unknown"); !errors.Is(err, command.ErrSessionNotFound) {
				t.Errorf("renewing an unknown session: %v", err)
			}
			if res, err := feeder.Propose(ctx, &command.Put{Key: key, Mode: command.PutAcquire, Session: "unknown"}); err != nil || !errors.Is(res.Err, command.ErrInvalidSession) {
				t.Errorf("locking with an unknown session: %+v, %v", res, err)
			}
		}
	})
}

func TestPropose_ReplaysOnlyAnEdgesOwnResults(t *testing.T) {
	long.Skip(t)
	atEveryFeeder(t, func(t *testing.T, c *cluster, feeder *node.Node) {
		c.write("shop-1/k", "own")
		c.write("shop-2/k", "foreign")
		readAndWrite := func(site string, read command.Verb) *command.Txn {
			return txnOf(command.TxnOp{Verb: read, Key: site + "/k"}, command.TxnOp{Verb: command.VerbSet, Key: "inbox/k"})
		}
		ctx := asEdge(t, "a", "shop-1")
		for _, read := range []command.Verb{command.VerbGet, command.VerbGetTree, command.VerbCheckIndex} {
			own := onceOf("own "+read.String(), readAndWrite("shop-1", read))
			first, err := c.leader().n.Load().Propose(t.Context(), own)
			if again, againErr := feeder.Propose(ctx, own); err != nil || againErr != nil || again.Err != nil || fmt.Sprint(again.Txn) != fmt.Sprint(first.Txn) {
				t.Errorf("%v: first %+v, %v; repeated %+v, %v", read, first, err, again, againErr)
			}
			if _, err := feeder.Propose(asEdge(t, "c", "shop-2"), onceOf(read.String(), readAndWrite("shop-2", read))); err != nil {
				t.Fatal(err)
			}
			for _, harmless := range []command.Command{readAndWrite("shop-1", read), &command.Put{Key: "shop-1/k"}} {
				if res, err := feeder.Propose(ctx, onceOf(read.String(), harmless)); err != nil || !errors.Is(res.Err, command.ErrKeyReused) || res.Txn != nil {
					t.Errorf("%v with another site's key: %+v, %v", read, res.Txn, err)
				}
			}
		}
	})
}

func TestCall_RejectsMalformedRequestsForEdges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		for req, want := range map[string]error{
			"": command.ErrInvalidCommand, "\x05a": command.ErrInvalidCommand, "\x01a\x01b": command.ErrInvalidCommand,
			"\x01a\x01b" + string(rune(peerproto.MethodRemove)): command.ErrNotOnEdge,
		} {
			if err := c.leader().asLearner(c.followers()[0], peerproto.MethodForEdge, []byte(req)); !errors.Is(err, want) {
				t.Errorf("%q: %v, want %v", req, err, want)
			}
		}
	})
}

// A learner that could act for an edge at the home site would escape the binding of tokens to sites.
func TestPropose_RejectsEdgeAtAnotherMembersSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		feeder := c.add("e1", "east", command.RoleLearner)
		home := c.leader().cfg.Self.Site
		if err := feeder.register(edgeRecord("forged", home)); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("a registration: %v", err)
		}
		c.addEdges(home, "real")
		c.addEdges("east", "local")
		if _, err := feeder.n.Load().Propose(asEdge(t, "real", home), &command.Put{Key: "k"}); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("a write for the home site: %v", err)
		}
		if _, err := feeder.n.Load().Propose(asEdge(t, "local", "east"), &command.Put{Key: "k"}); err != nil {
			t.Errorf("a write for the learner's own site: %v", err)
		}
	})
}
