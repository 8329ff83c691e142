package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// While a member has protocol version 10, a small deploy runs as a transaction, and a large one is refused.
func TestUpgrade_DeploysAreOneRevisionOrRefused(t *testing.T) {
	t.Parallel()
	now, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, harness.Voters, harness.WithBinary(harness.Release(t, "b5c46f9f")))
	c.Bin = now
	file := func(keys int) string {
		var text strings.Builder
		for i := range keys {
			fmt.Fprintf(&text, "k%d=%d\n", i, keys)
		}
		path := filepath.Join(t.TempDir(), "app.env")
		if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	leader := c.WaitLeader()
	first := c.Others(leader)[0]
	c.Expect(first, false, "upgrade that node", "kv", "load", file(3), "app/")
	for i, n := range append(c.Others(leader), leader) {
		upgrade(c, n, now)
		if n != leader {
			c.Expect(first, true, "in 1 transaction", "kv", "load", file(300+i), "app/")
			c.Expect(first, false, "finish the upgrade", "kv", "load", file(5000), "app/")
		}
	}
	c.ExpectSoon(first, true, "in 1 transaction", "kv", "load", file(5000), "app/")
}
