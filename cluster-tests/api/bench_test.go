package api

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// `holdfast bench` sends every kind of request to a real cluster, and no request fails.
func TestBenchCommand_RunsAgainstACluster(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	var addresses []string
	for _, n := range c.Nodes {
		addresses = append(addresses, n.HTTP)
	}
	leader := c.WaitLeader()
	for name, load := range map[string][]string{
		"closed loop": {"--count", "1500", "--connections", "10", "--mix", "put=2,get=1,stale=1,consistent=1,txn=1"},
		"open loop":   {"--rate", "300", "--duration", "2s", "--connections", "10", "--distribution", "zipf"},
		"client":      {"--client", "--count", "200", "--connections", "5", "--mix", "put,get,txn,list,keys,replay,lock", "--watch-by", "client"},
		"prefixes":    {"--client", "--count", "400", "--connections", "5", "--mix", "ttl,own-lock,acquire", "--distribution", "zipf", "--watch-by", "prefixes"},
		"consul":      {"--target", "consul", "--count", "300", "--connections", "5", "--mix", "put,get,stale,consistent,txn"},
	} {
		args := append([]string{"bench", "--json", "--http-addr", strings.Join(addresses, ","), "--keys", "50", "--watchers", "3", "--warm-up", "100ms"}, load...)
		stdout, stderr, err := c.Run(time.Minute, leader, args...)
		var res bench.Result
		if err != nil || stderr != "" || json.Unmarshal([]byte(stdout), &res) != nil {
			t.Fatalf("%s: %v\n%s%s", name, err, stdout, stderr)
		}
		for _, o := range res.Operations {
			// A stale read at a learner may miss a key that has only just been created.
			delete(o.Errors, "no such key")
			if o.Count == 0 || len(o.Errors) > 0 || o.OutcomeUnknown > 0 || o.Milliseconds.Max <= 0 {
				t.Errorf("%s: %+v", name, o)
			}
		}
		if used := res.Server.MicrosecondsPerOperation; (used == nil && name != "consul") || (used != nil && *used <= 0) {
			t.Errorf("%s: processor time of the servers: %+v", name, res.Server)
		}
	}
	if stdout, stderr, err := c.Run(10*time.Second, leader, "kv", "list", "bench/", "--count", "--consistent"); err != nil || stdout != "50\n" {
		t.Errorf("%v, %s%s", err, stdout, stderr)
	}
}
