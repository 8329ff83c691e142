package kvcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestKVImport_ReportsATTLForALockedKey(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k")
	clitest.AcquireKeyAt(t, l.Config.HTTP, strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), "k", "old")
	for _, c := range []struct{ strict, want string }{{"1", "old"}, {"0", "new"}} {
		t.Setenv(cliutil.StrictVariable, c.strict)
		r := fmt.Sprintf("%+v", clitest.Run(t, `{"key":"k","value":"bmV3","ttl":"1h"}`, "kv", "import", "--allow-foreign"))
		if got := strings.TrimSpace(clitest.Succeed(t, "kv", "get", "k").Out); got != c.want || !strings.Contains(r, "both a lock and a TTL") {
			t.Errorf("the value is %q after %s", got, r)
		}
	}
}
