package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// The decisions are tested in package fsm. This test covers the CLI, the status code and the metrics.
func TestCLI_Quotas(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	run := c.ExpectStatus
	run(0, "kv put team/a 1")
	run(1, "quota set team/", "no limit was given")
	run(0, "quota set team/ --bytes 1KiB")
	run(0, "quota set team/ --keys 2", "1 of 2", "7 B of 1.0 KiB", "50%")
	run(0, "kv put team/b 2")
	run(1, "kv put team/c 3", `"team/" is limited to 2 keys`, "holdfast quota set")
	run(1, "kv cp team/a team/c", "quota exceeded")
	run(1, "kv import "+c.FileWith("keys.json", `[{"key":"team/c","value":""}]`), "quota exceeded")
	run(1, "lock --try team/lock -- true", "quota exceeded")
	run(0, "kv mv team/a team/c")
	run(0, "quota list", "2 of 2", "100%")
	run(0, "quota set / --keys 1", "already exceed", "200%")
	run(0, "quota delete /")
	run(1, "quota delete /", "No quota has that prefix")

	// The last batch of this import would fit, but must not be written after the rejected one.
	var records strings.Builder
	for i := range 2300 {
		fmt.Fprintf(&records, `{"key":"many/%04d","value":""}`+"\n", i)
	}
	run(0, "quota set many/ --keys 1500")
	run(1, "kv import "+c.FileWith("many.ndjson", records.String()), "quota exceeded")
	run(1, "kv get many/2299")

	n := c.Nodes[0]
	reply, err := http.DefaultClient.Do(harness.Request(t, http.MethodPut, "http://"+n.HTTP+"/v1/kv/team/d", ""))
	c.Must(err)
	reply.Body.Close()
	if reply.StatusCode != http.StatusInsufficientStorage {
		t.Errorf("got the status %d", reply.StatusCode)
	}
	if _, metrics, err := harness.Get(t.Context(), n, "/metrics"); !strings.Contains(string(metrics), `holdfast_quota_used_ratio{prefix="team/"} 1`) {
		t.Errorf("the metrics lack the quota; error %v", err)
	}
}
