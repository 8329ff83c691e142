package filescmd

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestPastValues_ReadsTheWholePrefixOnlyForManyFiles(t *testing.T) {
	clitest.StartInDirWithKeys(t, "k")
	clitest.SucceedLines(t, "kv put p/a old", "kv put p/a new", "kv put p/z other")
	c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}, Token: os.Getenv("CONSUL_HTTP_TOKEN")})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var past pastValues
	for i, name := range []string{"a", "b", "c", "d"} {
		past.update(t.Context(), c, "p/", name, 1)
		if whole := past.has("p/z", []byte("other")); !past.has("p/a", []byte("old")) || whole != (i == maxSingleReads) {
			t.Errorf("after %d files, it has %d values, and those of other keys: %t", i+1, len(past.hashes), whole)
		}
	}
}

func TestPastValues_ReadsAKeyAgainOnlyAfterAChange(t *testing.T) {
	s, _ := clitest.StartSite(t)
	var past pastValues
	first := s.Put("app/a", "old")
	past.update(t.Context(), s.Client, "app/", "a", first)
	second := s.Put("app/a", "new")
	for _, index := range []uint64{first, second} {
		past.update(t.Context(), s.Client, "app/", "a", index)
		if read := past.has("app/a", []byte("new")); read != (index == second) {
			t.Errorf("for a listing at index %d, the change at %d was read: %t", index, second, read)
		}
	}
}
