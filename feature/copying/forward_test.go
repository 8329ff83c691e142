package copying

import (
	"strconv"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestOwnerLink_KeepsABoundedNumberOfLinks(t *testing.T) {
	s := &api{}
	for i := range 2 * maxOwnerLinks {
		if _, err := s.ownerLink(command.Endpoint{Addresses: []string{"http://owner:" + strconv.Itoa(i+1)}}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(s.owners.links); n > maxOwnerLinks {
		t.Errorf("%d links are kept", n)
	}
}
