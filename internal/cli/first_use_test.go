package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestKVList_WarnsWithoutToken(t *testing.T) {
	startBootstrapped(t)
	cli(t, "", "kv", "put", "app/a", "1")
	cli(t, "", "kv", "list", "none/").wantOutput(t, "")
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	for line, out := range map[string]string{"kv list app/": "", "kv list --count app/": "0\n", "kv get --recurse app/": ""} {
		if r := cli(t, "", strings.Fields(line)...); r.status != 0 || r.out != out || !strings.Contains(r.err, "warning: no token was given") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestMarkReachability(t *testing.T) {
	servers := []command.Server{
		{Name: "n1", State: "voter", LastContact: "0s"},
		{Name: "n2", State: "unknown", LastContact: "1m0s"},
		{Name: "n3", State: "unknown", LastContact: "20ms"},
		{Name: "e1", State: "unknown", LastContact: "never"},
	}
	markReachability([]command.Site{{Servers: servers}}, []command.FaultyLink{{From: "n1", To: "n2"}})
	for i, want := range []string{"voter", "unreachable", "reachable", "unknown"} {
		if servers[i].State != want {
			t.Errorf("%s is %s, want %s", servers[i].Name, servers[i].State, want)
		}
	}
}

func TestCLI_DescribesVoterThatWaitsForPeers(t *testing.T) {
	free := freeAddresses(t, 3)
	cfg, r := parseAgent(t, "--node=n1", "--site=home", "--home", "--log-level=error", "--bootstrap-expect=3",
		"--join", free[2], "--data-dir", t.TempDir(), "--http", free[0], "--raft", free[1])
	if r.status != 0 {
		t.Fatal(r.err)
	}
	l := &singleNode{t: t, cfg: cfg}
	l.start()
	t.Cleanup(func() { _ = l.stop() })
	t.Setenv("HOLDFAST_HTTP_ADDR", cfg.HTTP)
	eventually(t, "sites gives the reason", func() bool {
		r := cli(t, "", "sites")
		return r.status == 0 && strings.Contains(r.err, "the cluster has not formed yet")
	})
	if r := cli(t, "", "status"); !strings.Contains(r.out, "joining") || strings.Contains(r.out, "learner") {
		t.Errorf("status: %+v", r)
	}
	if r := cli(t, "", "doctor"); r.status != 1 || !strings.Contains(r.out, " 1. critical  n1: the node is not a member of a cluster yet") {
		t.Errorf("doctor: %+v", r)
	}
}
