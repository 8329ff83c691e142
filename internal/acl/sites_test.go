package acl

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// settings implements Records with the values of settings by name.
type settings map[string][]byte

func settingsOf(changes ...*command.SettingsChange) settings {
	all := settings{}
	for _, c := range changes {
		for _, s := range c.Changes {
			all[s.Name] = s.Value
		}
	}
	return all
}

func (all settings) Setting(name string) ([]byte, uint64, error) {
	if value, ok := all[name]; ok {
		return value, 1, nil
	}
	return nil, 0, nil
}

func (all settings) Settings(prefix, after string, fn func(command.Setting) bool) error {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if strings.HasPrefix(name, prefix) && name > after && !fn(command.Setting{Name: name, Value: all[name]}) {
			break
		}
	}
	return nil
}

func TestDistribution_SelectsTokensWithWhatTheyReferTo(t *testing.T) {
	policy := func(id string) *command.SettingsChange { return PutPolicy(nil, &Policy{ID: id, Name: id}) }
	all := settingsOf(
		policy("shared"), policy("shops"), policy("public"), policy("unused"),
		PutRole(nil, &Role{ID: "r", Name: "till", Policies: []string{"shops", "shared", "deleted"}}),
		PutRole(nil, &Role{ID: "unused", Name: "unused", Policies: []string{"unused"}}),
		Bootstrap(0, &Token{Secret: "h0", Accessor: "a0", Policies: []string{ManagementPolicy, "shared"}}),
		PutToken(nil, &Token{Secret: "h1", Accessor: "a1", Sites: []string{"o*", "one", "name=two"}, Roles: []string{"r"}, Expires: time.Now()}),
		PutToken(nil, &Token{Secret: "h2", Accessor: "a2", Sites: []string{"two"}, Certificates: []string{"c"}}),
		PutToken(nil, &Token{Secret: "anon", Accessor: Anonymous, Sites: []string{"three"}, Policies: []string{"public"}}),
	)
	all[spaceUses+"a0"] = []byte("{}")
	d := NewDistribution()
	for _, site := range []string{"one", "two", "three", "four"} {
		d.PutSite(site, command.Labels{"name": site})
	}
	for name, value := range all {
		if IsDistributed(name) {
			if err := d.Put(command.Setting{Name: name, Value: value}); err != nil {
				t.Fatal(err)
			}
		}
	}
	var placements []Placement
	d.Changes(func(p Placement) { placements = append(placements, p) })
	slices.SortFunc(placements, func(a, b Placement) int { return strings.Compare(a.Name, b.Name) })
	got := map[string]string{}
	for _, p := range placements {
		if !p.Withdrawn {
			got[cmp.Or(p.Site, "everywhere")] += " " + strings.TrimPrefix(p.Name, command.SettingsOfTokens)
		}
	}
	want := map[string]string{
		"everywhere": " accessor/a0 bootstrap policy-name/shared policy/shared token/anon token/h0",
		"one":        " accessor/a1 policy-name/shops policy/shops role-name/till role/r token/h1",
		"two":        " accessor/a1 accessor/a2 certificate/c policy-name/shops policy/shops role-name/till role/r token/h1 token/h2",
		"three":      " accessor/" + Anonymous + " policy-name/public policy/public",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}

	for name := range all {
		d.Delete(name)
	}
	d.Changes(func(Placement) {})
	if n := len(d.records) + len(d.byName) + len(d.byPattern); n != 2 {
		t.Errorf("without any settings, %d records and selectors remain; want only those of the bootstrap and the mode", n)
	}
}

func TestReportUses_RemembersItsReportWithoutStoredUses(t *testing.T) {
	var r Resolver
	edge, id := settingsOf(PutToken(nil, &Token{Secret: "h", Accessor: "a"})), Identity{uses: &uses{}}
	r.uses.Store("a", id.uses)
	began := time.Now()
	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{0, true}, {time.Minute, false}, {usePrecision - time.Minute, false}, {usePrecision, true}} {
		id.Used(began.Add(step.after), func() netip.Addr { return netip.Addr{} })
		c, done, err := r.ReportUses(edge)
		if err != nil || (c != nil) != step.want {
			t.Errorf("after %v: %+v, %v", step.after, c, err)
		}
		done()
	}
}

// A node caches the identity of the anonymous token even while that has no record.
func TestPutToken_OutdatesSettingsOnlyIfACachedIdentityMayChange(t *testing.T) {
	for name, test := range map[string]struct {
		Token
		outdates bool
	}{
		"a login":             {Token{Secret: Hash("s"), Accessor: "a", AuthMethod: "k8s", Expires: time.Now()}, false},
		"the anonymous token": {Token{Secret: Hash(AnonymousSecret), Accessor: Anonymous}, true},
		"a certificate":       {Token{Secret: Hash("s"), Accessor: "a", Certificates: []string{"web"}}, true},
	} {
		changes := PutToken(nil, &test.Token).Changes
		if got := slices.ContainsFunc(changes, func(c command.SettingChange) bool { return command.OutdatesSettings(c.Name, true) }); got != test.outdates {
			t.Errorf("%s outdates the settings: %v", name, got)
		}
		if got := MayHaveCertificates(changes[0].Value); got != (len(test.Certificates) > 0) {
			t.Errorf("%s may have certificates: %v", name, got)
		}
	}
}

func TestDistribution_SharesTheTokenOfALoginWhoseRootHasTheSite(t *testing.T) {
	d := NewDistribution()
	d.PutSite("shop", nil)
	put := PutToken(nil, &Token{Secret: "h", Accessor: "a", AuthMethod: "tills", Root: "{site}/", PerSite: true}).Changes[0]
	if err := d.Put(command.Setting{Name: put.Name, Value: put.Value}); err != nil {
		t.Fatal(err)
	}
	shared := settings{}
	d.Changes(func(p Placement) {
		if p.Site == Everywhere {
			shared[p.Name] = p.Value
		}
	})
	// An older edge looks for its site's name among the token's sites.
	if token, err := TokenBySecret(shared, "h"); err != nil || !token.PerSite || !token.ValidAt("shop", nil) || !slices.Equal(token.Sites, []string{"*"}) {
		t.Errorf("all sites get %+v, %v", token, err)
	}
}
