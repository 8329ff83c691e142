package security

import (
	"maps"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/internal/acl"
)

// Earlier versions stored any site name, and a program may send back the token that it has read.
func TestPutToken_KeepsAnInvalidSiteThatIsAlreadyStored(t *testing.T) {
	token := acl.Token{Sites: []string{"shop 1"}}
	r := tokenRequest{Sites: []string{"shop 1", "east"}}
	if err := r.applySites(nil, &token); err != nil || !slices.Equal(token.Sites, r.Sites) {
		t.Errorf("got %q, %v", token.Sites, err)
	}
}

func TestNamesOfLinks_DecodesOnlyTheLinkedRecords(t *testing.T) {
	v := &settingsView{revision: 1, settings: map[string]string{
		"acl/policy/1": "decoding this policy would fail", "acl/policy/2": `{"ID": "2", "Name": "app"}`,
		"acl/role/3": "decoding this role would fail", "acl/role/4": `{"ID": "4", "Name": "team"}`,
	}}
	policies, roles, err := namesOfLinks(v, &acl.Token{Policies: []string{"2", "deleted", acl.ManagementPolicy}, Roles: []string{"4", "deleted"}})
	if err != nil || !maps.Equal(policies, map[string]string{"2": "app", acl.ManagementPolicy: "global-management"}) ||
		!maps.Equal(roles, map[string]string{"4": "team"}) {
		t.Errorf("got %v, %v and %v", policies, roles, err)
	}
}
