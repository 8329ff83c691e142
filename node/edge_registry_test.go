package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node"
)

func edgeRecord(name, site string) command.EdgeRecord {
	return command.EdgeRecord{ID: name + "-01", Name: name, Site: site, Address: "192.0.2.1:8300", Version: "test"}
}

func (m *member) register(r command.EdgeRecord) error {
	return m.fleet.Load().RegisterEdge(m.t.Context(), r)
}

// addEdges registers edges at a site.
func (c *cluster) addEdges(site string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		if err := c.leader().register(edgeRecord(name, site)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// StoredEdge returns the leader's record for a name.
func (c *cluster) storedEdge(name string) command.EdgeRecord {
	c.t.Helper()
	v, err := c.leader().state.View()
	if err != nil {
		c.t.Fatal(err)
	}
	defer v.Close()
	r, err := command.ReadEdge(v, name)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

func (c *cluster) setPolicy(p command.SitePolicy) {
	c.t.Helper()
	c.propose(&command.SettingPut{Name: command.SettingsOfSitePolicies + p.Site, Value: node.MustEncode(p)})
}

// asLearner sends a request to m as a node with a learner's certificate would.
func (m *member) asLearner(from *member, method uint8, req []byte) error {
	hello := command.Hello{ID: from.id.ID, Name: from.name, Site: from.cfg.Self.Site, MayOnlyLearn: true}
	_, err := m.n.Load().Call(m.t.Context(), hello, method, req)
	return err
}

func TestRegisterEdge_WritesOnlyChanges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		learner, r := c.add("e1", "east", command.RoleLearner), edgeRecord("till", "shop")
		if err := c.leader().asLearner(learner, peerproto.MethodRegisterEdge, node.MustEncode(r)); err != nil {
			t.Fatal(err)
		}
		before := c.leader().state.Revision()
		if err := learner.register(r); err != nil || c.leader().state.Revision() != before {
			t.Errorf("an unchanged record: %v, revision %d after %d", err, c.leader().state.Revision(), before)
		}
		r.Version, r.Barred = "newer", []string{"till-02"}
		ctx := provenance.WithEdge(t.Context(), provenance.EdgeOrigin{Node: r.Name, Site: r.Site})
		if err := c.leader().fleet.Load().RegisterEdge(ctx, r); err != nil {
			t.Fatal(err)
		}
		if got := c.storedEdge("till"); !got.SameAs(r) || got.Barred != nil {
			t.Errorf("stored %+v", got)
		}
	})
}

func TestRegisterEdge_RejectsConflictsAndMalformedRecords(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var feeds fedEdges
		c := newClusterOf(t, nil, feeds.install)
		restricted := c.add("w1", "west", command.RoleLearner)
		c.setPolicy(command.SitePolicy{Site: "west", ReadOnly: true})
		c.addEdges("shop", "till")
		at := c.followers()[0]
		feeds.set(c.followers()[1].name, command.EdgeReport{ID: "till-01", State: command.EdgeCatchingUp})
		wiped := command.EdgeRecord{ID: "till-02", Name: "till", Site: "shop"}
		for what, test := range map[string]struct {
			command.EdgeRecord
			want error
		}{
			"the name of a member":    {edgeRecord("n1", "shop"), command.ErrNameInUse},
			"another site's edge":     {edgeRecord("till", "other"), command.ErrNameInUse},
			"a connected edge's name": {wiped, command.ErrNameInUse},
			"a slash in the name":     {edgeRecord("a/b", "shop"), command.ErrInvalidCommand},
			"a pattern as the site":   {edgeRecord("a", "shop-*"), command.ErrInvalidCommand},
			"another name's ID":       {command.EdgeRecord{ID: "a-b-01", Name: "a", Site: "shop"}, command.ErrInvalidCommand},
			"no ID":                   {command.EdgeRecord{Name: "till", Site: "shop"}, command.ErrInvalidCommand},
			"a long version":          {command.EdgeRecord{ID: "a-01", Name: "a", Site: "shop", Version: strings.Repeat("1", 301)}, command.ErrInvalidCommand},
		} {
			if err := at.register(test.EdgeRecord); !errors.Is(err, test.want) {
				t.Errorf("%s: %v, want %v", what, err, test.want)
			}
		}
		if err := restricted.register(edgeRecord("till", "shop")); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("at a restricted site: %v", err)
		}
		feeds.set(c.followers()[1].name, command.EdgeReport{ID: "till-01", State: command.EdgeUnreachable})
		if err := at.register(wiped); err != nil || c.storedEdge("till").ID != wiped.ID {
			t.Errorf("a wiped edge: %v, %+v", err, c.storedEdge("till"))
		}
	})
}

func TestRegisterEdge_CommitsConcurrentRegistrationsTogether(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		at, before := c.followers()[0], c.leader().n.Load().Raft().LastIndex()
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() {
				if err := at.register(edgeRecord(fmt.Sprint("till", i), fmt.Sprint("shop", i))); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		edges, err := c.leader().n.Load().Edges(t.Context(), "*")
		if entries := c.leader().n.Load().Raft().LastIndex() - before; err != nil || len(edges.Edges) != 1000 || entries > 250 {
			t.Errorf("%d edges in %d log entries: %v", len(edges.Edges), entries, err)
		}
	})
}

func TestRemoveEdge_BarsTheIDAndFreesTheName(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.Authorize = func(_ context.Context, f *provenance.Forwarded) (*command.Author, error) {
				if f.Action == provenance.ActionOperate && (f.Proof == nil || f.Proof.Secret != "operator") {
					return nil, command.ErrForbidden
				}
				return f.Author, nil
			}
		})
		c.addEdges("shop", "till")
		at, operator := c.followers()[0], provenance.WithProof(t.Context(), provenance.Proof{Secret: "operator"})
		if err := at.fleet.Load().RemoveEdge(t.Context(), "till"); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("without a token: %v", err)
		}
		if err := c.leader().asLearner(at, peerproto.MethodRemoveEdge, []byte(`{"name":"till"}`)); !errors.Is(err, command.ErrWrongCertificate) {
			t.Errorf("with a learner's certificate: %v", err)
		}
		for _, want := range []error{nil, command.ErrNoTarget} {
			if err := at.fleet.Load().RemoveEdge(operator, "till"); !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		}
		if err := at.register(command.EdgeRecord{ID: "till-02", Name: "till", Site: "other"}); err != nil {
			t.Errorf("a new edge with the name: %v", err)
		}
		if err := at.register(edgeRecord("till", "shop")); !errors.Is(err, command.ErrRemoved) {
			t.Errorf("the removed edge: %v", err)
		}
	})
}

func TestJoin_RejectsNameOfEdgeAndSiteWithSubset(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.addEdges("east", "till")
		c.addEdges("kiosk", "k1")
		c.setPolicy(command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}})
		c.setPolicy(command.SitePolicy{Site: "*", NoKeys: true})
		c.setPolicy(command.SitePolicy{Site: "closed", NoKeys: true})
		c.setPolicy(command.SitePolicy{Site: "west", ReadOnly: true})
		c.setPolicy(command.SitePolicy{Site: "plant-*", NoKeys: true, ReadOnly: true})
		for _, test := range []struct{ name, site, want string }{
			{"n9", "new", "gets no keys"}, {"p1", "plant-1", "plant-1 --no-keys=false"},
			{"till", "west", "is an edge"}, {"s1", "shop-1", "can have only edges"}, {"k2", "kiosk", "gets no keys"}, {"c1", "closed", "gets no keys"},
		} {
			m := c.prepare(test.name, test.site, command.RoleLearner, nil)
			m.start()
			select {
			case err := <-m.n.Load().Fatal():
				if !strings.Contains(err.Error(), test.want) {
					t.Errorf("%v, want %q", err, test.want)
				}
			case <-time.After(testTimeout):
				t.Errorf("%s was not rejected", test.name)
			}
			m.stop()
		}
	})
}

func TestLockOut_RemovesAndKeepsEdges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.addEdges("shop", "a", "b", "c")
		c.addEdges("other", "d")
		n := c.followers()[0].n.Load()
		for _, test := range []struct {
			command.LockoutRequest
			removed, kept []string
		}{
			{command.LockoutRequest{Node: "a"}, []string{"a-01"}, []string{"b-01", "c-01"}},
			{command.LockoutRequest{Node: "a"}, []string{"a-01"}, []string{"b-01", "c-01"}},
			{command.LockoutRequest{Node: "b-01"}, []string{"b-01"}, []string{"c-01"}},
			{command.LockoutRequest{Site: "shop"}, []string{"c-01"}, nil},
		} {
			l, err := n.LockOut(t.Context(), test.LockoutRequest)
			if err != nil || l.Site != "shop" || !slices.Equal(l.Removed, test.removed) || !slices.Equal(l.Kept, test.kept) {
				t.Fatalf("%+v: %+v, %v", test, l, err)
			}
			if r := c.storedEdge(test.removed[0][:1]); r.ID != "" || !slices.Equal(r.Barred, test.removed) {
				t.Errorf("%+v: the record is %+v", test, r)
			}
		}
		if c.storedEdge("d").ID == "" {
			t.Error("the edge of another site was removed")
		}
	})
}

func TestLockOut_WorksWithTheLongestNames(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		site, stem := strings.Repeat("s", 63), strings.Repeat("n", 62)
		c.addEdges(site, stem+"a", stem+"b")
		n := c.leader().n.Load()
		for _, name := range []string{stem + "a", stem + "b"} {
			if _, err := n.LockOut(t.Context(), command.LockoutRequest{Node: name}); err != nil || c.storedEdge(name).ID != "" {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if err := n.LiftLockout(t.Context(), site+"/"+stem+"a"); err != nil {
			t.Fatal(err)
		}
		v, err := c.leader().state.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if left, err := command.Lockouts(v); err != nil || len(left) != 1 || left[0].Node != stem+"b" {
			t.Errorf("%+v, %v", left, err)
		}
	})
}

func TestLockOut_WarnsIfTheNodeIsAtAnotherSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.addEdges("shop", "a")
		l, err := c.leader().n.Load().LockOut(t.Context(), command.LockoutRequest{Site: "shoop", Node: "a", Force: true})
		if err != nil || !strings.Contains(strings.Join(l.Warnings, " "), "a at site shop is not locked out") {
			t.Errorf("%+v, %v", l, err)
		}
	})
}

func TestRevokeJoinToken_KeepsRegisteredEdges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.addEdges("shop", "a")
		c.addEdges("other", "b")
		token := command.JoinTokenRecord{ID: "T", Site: "shop", Role: command.RoleEdge, Expires: time.Now(), Revoked: true}
		if err := c.leader().n.Load().RecordJoinToken(t.Context(), token); err != nil {
			t.Fatal(err)
		}
		v, err := c.leader().state.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if stored, err := command.JoinTokenRecords(v); err != nil || !slices.Equal(stored[0].Kept, []string{"a-01"}) {
			t.Errorf("%+v, %v", stored, err)
		}
	})
}

func TestPromoteSite_KeepsEdgesButCannotPromoteThem(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.addEdges("shop", "a")
		c.addEdges("east", "b")
		c.awaitInSync()
		c.loseHome()
		if _, err := east.n.Load().PromoteSite(t.Context(), "shop", "", false); !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), "only edges") {
			t.Errorf("a site with only edges: %v", err)
		}
		promote(t, east, "east")
		east.awaitRestart()
		west.stop()
		eventually(t, "an edge writes through the new home site", func() bool {
			_, err := east.n.Load().Propose(asEdge(t, "a", "shop"), &command.Put{Key: "k"})
			return err == nil
		})
	})
}

func TestRestore_KeepsTheRegistryOfEdges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var during func()
		c := newClusterOf(t, nil, func(m *member) {
			m.wrapState = func(s node.State) node.State { return spoolHook{s, func() { during() }} }
		})
		remove := func(name string) {
			if err := c.leader().fleet.Load().RemoveEdge(t.Context(), name); err != nil {
				t.Error(err)
			}
		}
		c.addEdges("shop", "kept", "removed-before", "removed-during")
		snapshotFile := c.leader().snapshotFile()
		remove("removed-before")
		c.addEdges("shop", "added-before")
		during = func() {
			remove("removed-during")
			c.addEdges("shop", "added-during")
		}
		if _, err := c.followers()[0].restore(snapshotFile); err != nil {
			t.Fatal(err)
		}
		if got := edgeNames(c.leader().edges("*")); got != "added-before added-during kept" {
			t.Errorf("the edges are %s", got)
		}
	})
}

func TestRegisterEdge_NeedsAPolicyAtTheHomeSiteUnderNoKeys(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		home := c.leader().cfg.Self.Site
		c.addEdges(home, "old")
		c.setPolicy(command.SitePolicy{Site: "*", NoKeys: true})
		c.addEdges(home, "old")
		if err := c.leader().register(edgeRecord("new", home)); !errors.Is(err, command.ErrForbidden) {
			t.Errorf("a new edge got %v", err)
		}
		c.setPolicy(command.SitePolicy{Site: home, Unrestricted: true})
		c.addEdges(home, "new")
	})
}
