package upstream

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	tokenEntries  = edgedb.EntryOfSetting + command.SettingsOfSecrets
	policyEntries = edgedb.EntryOfSetting + command.SettingsOfTokens + "policy/"
)

// catalogLink carries a catalog from an upstream to an edge, through the encodings of the protocol.
type catalogLink struct {
	*testing.T
	upstream, stored *edgedb.Catalog
	feed             catalogFeed
	// reconciler is nil while there is no gap.
	reconciler     *protocol.Reconciler
	bytes, largest int // in both directions, and of one message
}

func (l *catalogLink) carry(b []byte) ([]byte, error) {
	l.bytes, l.largest = l.bytes+len(b), max(l.largest, len(b))
	return b, nil
}

func (l *catalogLink) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// connect begins a new link.
func (l *catalogLink) connect() {
	l.feed = catalogFeed{}
	l.receive(l.feed.begin(&protocol.FollowStart{Catalog: l.stored.Digest()}, &Offer{Catalog: l.upstream}))
}

func (l *catalogLink) receive(sent protocol.Update) {
	u, err := protocol.DecodeUpdate(l.carry(sent.Encode()))
	l.must(err)
	l.reconciler = nil
	if u.Gap == protocol.GapNone {
		l.stored = u.CatalogAfter(l.stored)
		return
	}
	l.reconciler = protocol.NewReconciler(u.CatalogAfter(l.stored), u.Gap)
	l.stored = l.stored.With(l.reconciler.SafeDiff(l.stored))
}

// step makes one round trip: for a page if there is a gap, and otherwise for an update.
func (l *catalogLink) step() {
	o, r := &Offer{Catalog: l.upstream}, l.reconciler
	if r == nil {
		var u protocol.Update
		u.Catalog, u.Gap = l.feed.advance(o, protocol.MinPage)
		l.receive(u)
		return
	}
	req := r.Request(protocol.MinPage)
	b, _ := l.carry(req.Encode())
	received, err := protocol.DecodeCatalogRequest(b)
	l.must(err)
	sent := l.feed.page(o, received)
	page, err := protocol.DecodeCatalogPage(l.carry(sent.Encode()))
	l.must(err)
	l.must(r.Receive(req, page))
	if r.Done() {
		l.stored, l.reconciler = r.Catalog, nil
	} else {
		l.stored = l.stored.With(r.SafeDiff(l.stored))
	}
}

// finish takes steps until the edge has the upstream's catalog.
func (l *catalogLink) finish() {
	l.Helper()
	for steps := 0; l.reconciler != nil || l.stored.Digest() != l.upstream.Digest(); steps++ {
		l.step()
		if steps > 5000 {
			l.Fatal("the catalogs do not converge")
		}
	}
}

func (l *catalogLink) has(name string) bool {
	_, ok := l.stored.Get(name)
	return ok
}

// entries returns n entries with random names under a prefix, and values of the given size.
func entries(r *rand.Rand, prefix string, n, size int) (d edgedb.CatalogDiff) {
	value := make([]byte, size)
	for range n {
		d.Put = append(d.Put, edgedb.Entry{Name: fmt.Sprintf("%s%016x", prefix, r.Uint64()), Value: value, ModifyRevision: 1})
	}
	return d
}

func TestReconciler_FetchesOnlyWhatDiffersInBoundedPages(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	tokens := entries(r, tokenEntries, 10_000, 200)
	l := &catalogLink{T: t, upstream: (*edgedb.Catalog)(nil).With(tokens)}
	l.connect()
	for range 100 {
		l.step()
	}
	l.connect() // an interruption loses nothing
	l.finish()
	if size := 10_000 * protocol.EntrySize(tokens.Put[0]); l.bytes > size*11/10 || l.largest > 2*protocol.InitialPage {
		t.Errorf("a first catalog of %d bytes took %d, in messages of up to %d", size, l.bytes, l.largest)
	}
	for name, d := range map[string]edgedb.CatalogDiff{
		"new": entries(r, tokenEntries, 1, 200), "changed": {Put: []edgedb.Entry{{Name: tokens.Put[0].Name}}}, "deleted": {Delete: []string{tokens.Put[1].Name}},
	} {
		l.upstream, l.bytes = l.upstream.With(d), 0
		l.connect()
		l.finish()
		if l.bytes > 5000 {
			t.Errorf("a reconnection after one %s token took %d bytes", name, l.bytes)
		}
	}
}

func TestReconciler_RevocationsOvertakeAdditions(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	tokens, policy := entries(r, tokenEntries, 100, 200), edgedb.Entry{Name: policyEntries + "p"}
	for _, reconnects := range []bool{false, true} {
		l := &catalogLink{T: t, upstream: (*edgedb.Catalog)(nil).With(tokens).With(edgedb.CatalogDiff{Put: []edgedb.Entry{policy}})}
		l.connect()
		l.finish()
		l.upstream = l.upstream.With(entries(r, tokenEntries, 5000, 200)).With(edgedb.CatalogDiff{Delete: []string{tokens.Put[0].Name, policy.Name}})
		l.bytes = 0
		if reconnects {
			l.connect()
		}
		for l.has(tokens.Put[0].Name) || l.has(policy.Name) {
			l.step()
		}
		if l.bytes > 2*protocol.MinPage {
			t.Errorf("reconnects=%v: the revocations waited for %d bytes", reconnects, l.bytes)
		}
		l.upstream = l.upstream.With(edgedb.CatalogDiff{Delete: []string{tokens.Put[1].Name}})
		l.step()
		if l.has(tokens.Put[1].Name) || l.reconciler == nil {
			t.Errorf("reconnects=%v: a revocation did not arrive with the next of many pages", reconnects)
		}
		l.finish()
	}
}

// Every entry that cannot wait must be from one state of the upstream, and no token may be from an
// older or a newer state than its policies. The test gives the first policy a new revision with each
// change, so that it identifies the state.
func TestReconciler_StoresOnlySafeStatesWhileTheCatalogChanges(t *testing.T) {
	long.Skip(t)
	const clock = policyEntries + "clock"
	for seed := range seed.Series(8) {
		r, l := rand.New(rand.NewPCG(seed, 3)), &catalogLink{T: t}
		states := []*edgedb.Catalog{nil}
		for l.connect(); len(states) < 40; {
			var d edgedb.CatalogDiff
			switch kind := r.IntN(8); kind {
			case 0, 1, 2, 3:
				d = entries(r, []string{tokenEntries, tokenEntries, edgedb.EntryOfSession, policyEntries}[kind], r.IntN(150), 300)
			case 4:
				d = entries(r, policyEntries, 3, maxUrgent/2)
			}
			l.upstream.Scan("", "", func(e edgedb.Entry) bool {
				switch r.IntN(30) {
				case 0:
					d.Delete = append(d.Delete, e.Name)
				case 1:
					d.Put = append(d.Put, edgedb.Entry{Name: e.Name, ModifyRevision: e.ModifyRevision + 1})
				}
				return true
			})
			d.Put = append(d.Put, edgedb.Entry{Name: clock, ModifyRevision: uint64(len(states))})
			l.upstream = l.upstream.With(d)
			states = append(states, l.upstream)
			for range r.IntN(6) {
				if r.IntN(10) == 0 {
					l.connect()
				} else {
					l.step()
				}
				at, _ := l.stored.Get(clock)
				lacks := states[at.ModifyRevision].DiffFrom(l.stored)
				for _, e := range lacks.Put {
					if l.has(e.Name) || strings.HasPrefix(e.Name, policyEntries) {
						t.Fatalf("seed %d: the edge is in state %d, but does not have its version of %s", seed, at.ModifyRevision, e.Name)
					}
				}
				if len(lacks.Delete) > 0 && !slices.Equal(lacks.Delete, []string{edgedb.EntryPartial}) {
					t.Fatalf("seed %d: the edge is in state %d, but has %q", seed, at.ModifyRevision, lacks.Delete)
				}
			}
		}
		l.finish()
	}
}

func TestCatalogFeed_WithdrawsNothingThatARelayHasYetToFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay := &catalogLink{T: t, upstream: (*edgedb.Catalog)(nil).With(entries(rand.New(rand.NewPCG(5, 5)), tokenEntries, 500, 200))}
		relay.connect()
		var feed catalogFeed
		sibling := &protocol.FollowStart{Catalog: relay.upstream.Digest()}
		if err := feed.check(sibling, &Offer{Catalog: relay.stored}); !errors.Is(err, command.ErrNotReady) {
			t.Errorf("at first, a sibling with all tokens gets %v", err)
		}
		time.Sleep(partialWait)
		if err := feed.check(sibling, &Offer{Catalog: relay.stored}); err == nil || errors.Is(err, command.ErrNotReady) {
			t.Errorf("after a while, it gets %v", err)
		}
		relay.finish()
		if feed.check(&protocol.FollowStart{Catalog: 1}, &Offer{Catalog: relay.stored}) != nil {
			t.Error("a relay with a complete catalog rejects a sibling")
		}
	})
}

func TestReconciler_RejectsInvalidPages(t *testing.T) {
	for name, page := range map[string]protocol.CatalogPage{
		"no finding":             {},
		"a wrong digest":         {Findings: []protocol.Finding{{}}, Digest: 1},
		"a rest after its range": {Findings: []protocol.Finding{{Rest: "n"}}},
	} {
		r := &protocol.Reconciler{Differing: []edgedb.NameRange{{From: "a", To: "m"}}}
		if err := r.Receive(r.Request(protocol.MinPage), page); err == nil {
			t.Errorf("a page with %s was accepted", name)
		}
	}
}

func TestDecodeCatalogRequest_RejectsCostlyProbes(t *testing.T) {
	names := func(from, to string) protocol.Probe {
		return protocol.Probe{From: from, To: to}
	}
	for name, probes := range map[string][]protocol.Probe{
		"overlapping": {names("a", "c"), names("b", "d")}, "repeated": {{}, {}}, "reversed": {names("b", "a")},
		"too long": {{Lists: true, Entries: make([]protocol.Fingerprint, protocol.MaxListed+1)}},
	} {
		if _, err := protocol.DecodeCatalogRequest((&protocol.CatalogRequest{Probes: probes}).Encode()); err == nil {
			t.Errorf("%s probes were accepted", name)
		}
	}
}
