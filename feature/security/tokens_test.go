package security

import (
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
