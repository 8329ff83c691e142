package remotecopy

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestNewOwnerLink_OmitsPlainAddressesOfAnOwnerWithTLS(t *testing.T) {
	stored := []string{"http://a:1", "https://b:1"}
	if l, err := NewOwnerLink(command.Endpoint{Addresses: stored, ServerName: "n"}, Network{}); err != nil || !slices.Equal(l.Addresses, stored[1:]) {
		t.Errorf("got %v, %v", l, err)
	}
	if _, err := NewOwnerLink(command.Endpoint{Addresses: stored[:1], ServerName: "n"}, Network{}); err == nil {
		t.Error("accepted an owner with only a plain address")
	}
}
