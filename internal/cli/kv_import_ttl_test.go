package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestKVImport_ReportsATTLForALockedKey(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "k")
	acquireKeyAt(t, l.cfg.HTTP, strings.TrimSpace(succeed(t, "session", "create").out), "k", "old")
	for _, c := range []struct{ strict, want string }{{"1", "old"}, {"0", "new"}} {
		t.Setenv(cliutil.StrictVariable, c.strict)
		r := fmt.Sprintf("%+v", cli(t, `{"key":"k","value":"bmV3","ttl":"1h"}`, "kv", "import", "--allow-foreign"))
		if got := strings.TrimSpace(succeed(t, "kv", "get", "k").out); got != c.want || !strings.Contains(r, "both a lock and a TTL") {
			t.Errorf("the value is %q after %s", got, r)
		}
	}
}
