package condition

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestForSite_HidesTheKeysOfOtherSites(t *testing.T) {
	all := []command.Condition{PrefixesLost.At(Node("a1", "a"), "a/"), PrefixesLost.At(Node("b1", "b"), "b/"), QuotaFull.At(Named("b/"), "b/")}
	got := ForSite(all, "a")
	if got[0] != all[0] || got[1].Subject != "b1" || got[2].Subject != command.Hidden || got[1].Cause+got[2].Cause != "" {
		t.Errorf("got %+v", got)
	}
}
