package cli

import (
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVList_FailsIfACLsHideAllKeys(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.SucceedLines(t, "kv put app/a 1", "kv put web/a 1")
	clitest.Run(t, "", "kv", "list", "none/").WantOutput(t, "")
	other := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=web/").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	for _, line := range []string{"kv list app/", "kv list --count app/", "kv get --recurse app/", "kv tree app/", "kv export --partial app/"} {
		clitest.WantLine(t, line, 1, "token")
		clitest.WantLine(t, line+other, 1, "token")
	}
	clitest.Run(t, "", strings.Fields("kv list web/none/"+other)...).WantOutput(t, "")
}

func TestACLTokenCreate_PointsToPolicyList(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Run(t, "", "acl", "token", "create", "--policy", "taem").WantError(t, "holdfast acl policy list")
}

func TestCLI_DescribesVoterThatWaitsForPeers(t *testing.T) {
	long.Skip(t)
	free := clitest.FreeAddresses(t, 3)
	cfg, r := clitest.ParseAgent(t, "--node=n1", "--site=home", "--home", "--log-level=error", "--bootstrap-expect=3",
		"--join", free[2], "--data-dir", t.TempDir(), "--http", free[0], "--raft", free[1])
	if r.Status != 0 {
		t.Fatal(r.Err)
	}
	l := &clitest.Node{T: t, Config: cfg}
	l.Start()
	t.Cleanup(func() { _ = l.Stop() })
	t.Setenv("HOLDFAST_HTTP_ADDR", cfg.HTTP)
	clitest.Eventually(t, "nodes says that the node has not joined", func() bool {
		r := clitest.Run(t, "", "nodes")
		return r.Status == 0 && strings.Contains(r.Err, "not a member of a cluster yet")
	})
	if r := clitest.Run(t, "", "status"); !strings.Contains(r.Out, "joining") || strings.Contains(r.Out, "learner") {
		t.Errorf("status: %+v", r)
	}
	if r := clitest.Run(t, "", "doctor"); r.Status != 1 || !strings.Contains(r.Out, "not_joined") {
		t.Errorf("doctor: %+v", r)
	}
}

func TestCLI_HintsForConsulUsers(t *testing.T) {
	clitest.Run(t, "", "kv", "get", "a", "--detailed").WantError(t, "use --json")
	clitest.Run(t, "", "operator", "raft", "list-peers").WantError(t, "use holdfast nodes")
	clitest.Run(t, "", "acl", "policy", "create", "-name", "x").WantError(t, `no command "create"`, "holdfast acl policy put")
	t.Setenv("CONSUL_HTTP_ADDR", "127.0.0.1:1")
	err := &client.UnreachableError{Tries: []client.Try{{Address: client.DefaultAddress, Err: syscall.ECONNREFUSED}}}
	if got := cliutil.Explain(err); !strings.Contains(got, "CONSUL_HTTP_ADDR is not used") {
		t.Error(got)
	}
}

func TestCLI_ExplainsCommonMistakes(t *testing.T) {
	l, management := clitest.StartBootstrapped(t)
	if r := clitest.Run(t, "", "acl", "token", "create"); r.Status != 0 || r.Err != "" {
		t.Errorf("acl token create must print no reminder to a script: %+v", r)
	}
	if r := clitest.Run(t, "", "sites", "set", "hme", "--read-only"); r.Status != 0 || !strings.Contains(r.Err, "no site is named hme") {
		t.Errorf("sites set: %+v", r)
	}
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: management})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	held, err := c.Lock(t.Context(), "locks/a", client.LockOptions{Name: "nightly"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = held.Unlock(t.Context()) }()
	if r := clitest.Run(t, "", "lock", "--try", "locks/a", "--", "true"); r.Status != cliutil.ExitLockHeld || !strings.Contains(r.Err, `another session ("nightly")`) {
		t.Errorf("lock --try: %+v", r)
	}
	clitest.Run(t, "", "lock", "locks/b", "--", "./nope.sh").WantError(t, "./nope.sh was not found")
}

func TestTxn_NamesTheOperationWhoseValueIsNotBase64(t *testing.T) {
	const ops = `[{"KV":{"Verb":"set","Key":"a","Value":null}},{"KV":{"Verb":"set","Key":"b","Value":"hello"}}]`
	clitest.Run(t, ops, "txn", "-").WantError(t, "operation 1 has a Value that is not a base64 string")
}

func TestTransferLeader_SaysThatTheTargetAlreadyLeads(t *testing.T) {
	clitest.ServeFixed(t, 200, nil, `{"Success":true,"Servers":[{"ID":"n3-00","Node":"n3","Leader":true}]}`)
	clitest.Run(t, "", "operator", "transfer-leader", "--id", "n3").WantOutput(t, "n3 is already the leader\n")
}
