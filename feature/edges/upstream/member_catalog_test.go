package upstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// fakeState is the part of a member's state that catalogs are made from. It records its changes.
type fakeState struct {
	MemberView
	home     string
	settings map[string]command.Setting
	sessions map[string]command.Session
	revision uint64
	touched  touched
	reads    int // of settings and sessions
}

func newFakeState() *fakeState {
	return &fakeState{home: "home", settings: map[string]command.Setting{}, sessions: map[string]command.Session{}}
}

func (f *fakeState) Cluster() command.Cluster           { return command.Cluster{HomeSite: f.home} }
func (f *fakeState) Members() ([]command.Member, error) { return nil, nil }
func (f *fakeState) Outages() command.Outages           { return nil }
func (f *fakeState) Forks() []epochs.Fork               { return nil }

func (f *fakeState) Setting(name string) ([]byte, uint64, error) {
	f.reads++
	return f.settings[name].Value, f.settings[name].ModifyRevision, nil
}

func (f *fakeState) Settings(prefix, after string, fn func(command.Setting) bool) error {
	var names []string
	for name := range f.settings {
		if strings.HasPrefix(name, prefix) && name > after {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		f.reads++
		if !fn(f.settings[name]) {
			break
		}
	}
	return nil
}

func (f *fakeState) Session(id string) (command.Session, error) {
	f.reads++
	if s, ok := f.sessions[id]; ok {
		return s, nil
	}
	return command.Session{}, command.ErrSessionNotFound
}

func (f *fakeState) Sessions(fn func(command.Session) bool) error {
	for _, s := range f.sessions {
		f.reads++
		if !fn(s) {
			break
		}
	}
	return nil
}

func (f *fakeState) apply(c *command.SettingsChange) {
	f.revision++
	for _, s := range c.Changes {
		f.touched.add(edgedb.Touched{Kind: edgedb.TouchedSetting, Name: s.Name})
		f.settings[s.Name] = (command.Setting{Name: s.Name, Value: s.Value, ModifyRevision: f.revision})
		if s.Delete {
			delete(f.settings, s.Name)
		}
	}
}

// set stores v as a setting, or deletes the setting unless keep is true.
func (f *fakeState) set(name string, v any, keep bool) {
	f.apply(&command.SettingsChange{Changes: []command.SettingChange{{Name: name, Value: bytesutil.MustJSON(v), Delete: !keep}}})
}

// update passes the recorded changes to c.
func (f *fakeState) update(t *testing.T, c *catalogs) {
	t.Helper()
	if _, err := c.update(f, f.touched); err != nil {
		t.Fatal(err)
	}
	f.touched = touched{}
}

var fakeSites = []string{"home", "shop-1", "shop-2", "depot"}

// changeAtRandom creates, changes or deletes one record. The records have few names, so that they
// often refer to each other.
func (f *fakeState) changeAtRandom(r *rand.Rand) {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	some := func(from ...string) (all []string) {
		for range r.IntN(3) {
			all = append(all, pick(from...))
		}
		return all
	}
	ids, edges := []string{"a", "b", "c"}, []string{"e1", "e2", "e3", "e4"}
	selectors := append([]string{"shop-*", "*", "region=north", "shop-*+region=south"}, fakeSites...)
	id, keep := pick(ids...), r.IntN(4) > 0
	switch r.IntN(12) {
	case 0, 1, 2:
		t := &acl.Token{Accessor: pick("t1", "t2", "t3", "t4", acl.Anonymous), Sites: some(selectors...), Policies: some(ids...), Roles: some(ids...)}
		t.Secret, t.Certificates = t.Accessor, some("cert-"+t.Accessor)
		t.Root, t.PerSite = "{site}/", r.IntN(4) == 0
		if old, err := acl.TokenBySecret(f, t.Secret); err == nil {
			f.apply(acl.DeleteToken(old))
		}
		if keep {
			f.apply(acl.PutToken(nil, t))
		}
	case 3:
		if old, err := acl.PolicyByID(f, id); err == nil {
			f.apply(acl.DeletePolicy(old))
		}
		if keep {
			f.apply(acl.PutPolicy(nil, &acl.Policy{ID: id, Name: id + pick("x", "y"), Rules: "{site}", PerSite: r.IntN(2) == 0}))
		}
	case 4:
		if old, err := acl.RoleByID(f, id); err == nil {
			f.apply(acl.DeleteRole(old))
		}
		if keep {
			f.apply(acl.PutRole(nil, &acl.Role{ID: id, Name: id + pick("x", "y"), Policies: some(ids...)}))
		}
	case 5:
		f.set(command.SettingsOfEdges+pick(edges...), command.EdgeRecord{Site: pick(fakeSites...)}, keep)
	case 6:
		f.set(command.SettingsOfJoinTokens+id, struct{ Site string }{pick(fakeSites...)}, keep)
	case 7:
		f.set(command.SettingsOfSiteLabels+pick(fakeSites...), command.Labels{"region": pick("north", "south")}, keep)
	case 8:
		p := command.SitePolicy{Site: pick(selectors...), Prefixes: []string{id + "/{site}/"}}
		f.set(command.SettingsOfSitePolicies+p.Site, p, keep)
	case 9:
		f.set(pick(command.SettingTLS, command.SettingsOfLockouts+id, "acl/bootstrap", command.SettingBackup, command.SettingsOfUses+"t1"), id, keep)
	case 10:
		f.touched.add(edgedb.Touched{Kind: edgedb.TouchedSession, Name: id})
		f.sessions[id] = (command.Session{ID: id, Node: pick(append(edges, "n1")...)})
		if !keep {
			delete(f.sessions, id)
		}
	case 11:
		f.home, f.touched.members = pick("home", "depot"), true
	}
}

// wantedBy returns the values in a site's catalog by name, or nil if the site has no edges. It shares
// no code with catalogs.
func (f *fakeState) wantedBy(site string) map[string]string {
	want, edges := map[string]string{}, map[string]bool{}
	add := func(name string) {
		if s, ok := f.settings[name]; ok {
			want[edgedb.EntryOfSetting+name] = string(acl.SettingAt(s, site).Value)
		}
	}
	addPolicies := func(ids []string) {
		for _, id := range ids {
			if p, err := acl.PolicyByID(f, id); err == nil {
				add("acl/policy/" + id)
				add("acl/policy-name/" + p.Name)
			}
		}
	}
	labels, _ := command.ReadLabels(f, site)
	tokens, _ := acl.Tokens(f)
	for name := range f.settings {
		if name == "acl/token/"+acl.Anonymous {
			t, _ := acl.TokenBySecret(f, acl.Anonymous)
			tokens = append(tokens, t)
			add(name)
		}
	}
	for _, t := range tokens[1:] { // the first stands in for the anonymous token
		if !t.ValidAt(site, labels) {
			continue
		}
		add("acl/token/" + t.Secret)
		add("acl/accessor/" + t.Accessor)
		for _, name := range t.Certificates {
			add("acl/certificate/" + name)
		}
		addPolicies(t.Policies)
		for _, id := range t.Roles {
			if role, err := acl.RoleByID(f, id); err == nil {
				add("acl/role/" + id)
				add("acl/role-name/" + role.Name)
				addPolicies(role.Policies)
			}
		}
	}
	for name, s := range f.settings {
		var of struct{ Site string }
		_ = json.Unmarshal(s.Value, &of)
		edge, isEdge := strings.CutPrefix(name, command.SettingsOfEdges)
		if isEdge && of.Site == site {
			edges[edge] = true
		}
		if ((isEdge || strings.HasPrefix(name, command.SettingsOfJoinTokens)) && of.Site == site) || strings.HasPrefix(name, command.SettingsOfLockouts) {
			add(name)
		}
	}
	add("acl/bootstrap")
	add(command.SettingTLS)
	add(command.SettingsOfSiteLabels + site)
	for id, s := range f.sessions {
		if edges[s.Node] {
			want[edgedb.EntryOfSession+id] = string(bytesutil.MustJSON(&s))
		}
	}
	policies, _ := command.ReadSitePolicies(f)
	policy := policies.Select(site, labels)
	if site == f.home {
		policy = nil
	} else if policy != nil {
		add(command.SettingsOfSitePolicies + policy.Site)
	}
	want[edgedb.EntrySubset] = string(bytesutil.MustJSON(policy.Subset(site)))
	want[edgedb.EntryCluster] = string(bytesutil.MustJSON(edgedb.ClusterInfo{Cluster: f.Cluster()}))
	if len(edges) == 0 {
		return nil
	}
	return want
}

// catalogOf returns the catalog of a site, or nil if it has no edges.
func catalogOf(c *catalogs, site string) *edgedb.Catalog {
	if s := c.sites[site]; s != nil {
		return s.catalog
	}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestCatalogs_UpdatesAgreeWithAFullRebuild(t *testing.T) {
	long.Skip(t)
	for seed := range seed.Series(5) {
		r, state := rand.New(rand.NewPCG(seed, 0)), newFakeState()
		c, err := readCatalogs(state)
		if err != nil {
			t.Fatal(err)
		}
		for step := range 200 {
			before, woken := map[string]uint64{}, map[string]<-chan struct{}{}
			for name, s := range c.sites {
				before[name], woken[name] = s.catalog.Digest(), s.changed.Wait()
			}
			for range 1 + r.IntN(4) {
				state.changeAtRandom(r)
			}
			state.update(t, c)
			rebuilt, err := readCatalogs(state)
			if err != nil {
				t.Fatal(err)
			}
			for _, site := range fakeSites {
				catalog, got := catalogOf(c, site), map[string]string{}
				catalog.Scan("", "", func(e edgedb.Entry) bool { got[e.Name] += string(e.Value); return true })
				if want := state.wantedBy(site); !maps.Equal(got, want) {
					t.Fatalf("seed %d, step %d: %s has\n%q, want\n%q", seed, step, site, got, want)
				}
				if want := catalogOf(rebuilt, site); catalog.Digest() != want.Digest() {
					t.Fatalf("seed %d, step %d: the catalog of %s differs from a rebuilt one by %v", seed, step, site, want.DiffFrom(catalog))
				}
				if woken[site] != nil && catalog.Digest() != before[site] && !isClosed(woken[site]) {
					t.Fatalf("seed %d, step %d: the catalog of %s has changed, but the site was not woken", seed, step, site)
				}
			}
		}
	}
}

func TestCatalogs_UpdateReadsAndWakesOnlyWhatAChangeConcerns(t *testing.T) {
	state := newFakeState()
	addToken := func(id, site string) {
		state.apply(acl.PutToken(nil, &acl.Token{Secret: id, Accessor: id, Sites: []string{site}}))
	}
	addEdge := func(site string) { state.set(command.SettingsOfEdges+site, command.EdgeRecord{Site: site}, true) }
	addEdge("busy")
	addEdge("idle")
	for i := range 500 {
		addToken(fmt.Sprint(i), "busy")
		state.sessions[fmt.Sprint(i)] = command.Session{ID: fmt.Sprint(i), Node: "busy"}
	}
	c, err := readCatalogs(state)
	if err != nil {
		t.Fatal(err)
	}
	state.touched = touched{}
	for name, change := range map[string]func(){
		"a new token": func() { addToken("new", "busy") },
		"a new site":  func() { addEdge("new") },
		"new labels":  func() { state.set(command.SettingsOfSiteLabels+"busy", command.Labels{"ring": "canary"}, true) },
		"a new policy": func() {
			state.set(command.SettingsOfSitePolicies+"busy", command.SitePolicy{Site: "busy", ReadOnly: true}, true)
		},
	} {
		woken := c.sites["idle"].changed.Wait()
		change()
		state.reads = 0
		// A policy may select any site, so it costs a few records for each, but none for tokens or sessions.
		state.update(t, c)
		if state.reads > 5*len(c.sites) || isClosed(woken) {
			t.Errorf("%s made the member read %d records, and wake another site: %v", name, state.reads, isClosed(woken))
		}
	}
}

func TestCatalogs_GiveASiteOnlyTheMirrorsOfItsKeys(t *testing.T) {
	f, c, copying := newFakeState(), &catalogs{}, command.MirrorCopy{Unfinished: true}
	f.set(command.SettingMirrors, []command.Mirror{
		{ID: "a", Prefix: "a/", Except: []string{"secret/"}, Copy: copying},
		{ID: "b", Prefix: "b/", Copy: copying},
	}, true)
	if err := c.placeMirrors(f, "shop", keyrecord.NewSubset("a/shop/")); err != nil {
		t.Fatal(err)
	}
	if got := c.pending["shop"][edgedb.EntryOfSetting+command.SettingMirrors].Value; string(got) != `[{"Prefix":"a/shop/","Copy":{"Unfinished":true}}]` {
		t.Errorf("the site gets %s", got)
	}
}
