package schemas_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// join starts a node of a remote site in this process, and waits until it serves reads.
func join(t *testing.T, leader *clitest.Node, role string) *clitest.Node {
	free := clitest.FreeAddresses(t, 2)
	args := []string{"--node", role, "--site", role, "--role", role, "--join", leader.Config.Raft, "--log-level=error", "--data-dir", filepath.Join(t.TempDir(), role), "--http", free[0]}
	if role != "edge" {
		args = append(args, "--raft", free[1])
	}
	cfg, r := clitest.ParseAgent(t, args...)
	r.WantResult(t, 0)
	n := &clitest.Node{T: t, Config: cfg}
	n.Start()
	t.Cleanup(func() { _ = n.Stop() })
	n.Request(http.MethodGet, "/v1/kv/c/?count&consistent", "")
	return n
}

func TestSchemas_RejectOnEveryRouteAndKindOfNode(t *testing.T) {
	leader := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, leader)
	clitest.SucceedLines(t, "kv put from x")
	leader.Request("PUT", "/v1/schemas/c/", `{"Format":"json","JSONSchema":{"maximum":5}}`)
	for _, n := range []*clitest.Node{leader, join(t, leader, "learner"), join(t, leader, "edge")} {
		n.Request("GET", "/v1/kv/from?consistent", "")
		session := strings.Split(n.Request("PUT", "/v1/session/create", `{"TTL":"1h"}`), `"`)[3]
		for path, body := range map[string]string{
			"kv/c/k":                              "x",
			"kv/c/k?cas=0":                        "x",
			"kv/c/k?incr=6":                       "",
			"kv/c/k?acquire=" + session:           "x",
			"kv/c/k?release=" + session:           "x",
			"lock/c/k?wait=1s&session=" + session: "x",
			"txn":                                 `[{"KV":{"Verb":"set","Key":"c/a","Value":"MQ=="}},{"KV":{"Verb":"set","Key":"c/k","Value":"eA=="}}]`,
			"bulk/c/":                             strings.Repeat(`{"Key":"a","Value":"MQ=="}`+"\n", 1500) + `{"Key":"k","Value":"eA=="}`,
			"copy":                                `{"From":"from","To":"c/k"}`,
			"move":                                `{"From":"from","To":"c/k"}`,
		} {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.Config.HTTP+"/v1/"+path, strings.NewReader(body))
			req.Close = true
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(res.Body)
			if errors.Join(err, res.Body.Close()) != nil || res.StatusCode != http.StatusUnprocessableEntity || !strings.Contains(string(text), `"c/k" at `) {
				t.Errorf("%s: %d %s", req.URL, res.StatusCode, text)
			}
		}
		at := " --http-addr " + n.Config.HTTP
		clitest.WantLine(t, "kv put c/k x"+at, 1, `"c/k" at line 1, column 1`)
		clitest.SucceedLines(t, "kv sync --dry-run "+clitest.DirWith(t, map[string]string{"k": "1"})+" c/"+at)
	}
	clitest.WantLine(t, "schema check c/", 1, "no stored key")
}

func TestValidate_AtAnEdgeCoversWhatTheSiteMayWrite(t *testing.T) {
	leader := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, leader)
	clitest.SucceedLines(t, "schema set c/ --format int", "sites set edge --prefix c/ --write-prefix c/own/")
	sync := "kv sync --dry-run --http-addr " + join(t, leader, "edge").Config.HTTP + " " + clitest.DirWith(t, map[string]string{"k": strings.Repeat("x", 500_000)})
	clitest.WantLine(t, sync+" c/own/", 1, `"c/own/k": the value is not`)
	clitest.WantLine(t, sync+" c/other/", 1, "may not change")
}

func TestSchemas_StopAPipeOrACopyAtAnEdgeBeforeItsFirstWrite(t *testing.T) {
	leader := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, leader)
	var records strings.Builder
	for i := range command.CopyStepKeys + 1 {
		fmt.Fprintf(&records, `{"key":"%d","value":"MQ=="}`+"\n", i)
	}
	records.WriteString(`{"key":"z","value":"eA=="}`)
	clitest.SucceedLines(t, "schema set c/ --format int", "schema set from/ --key-pattern .+")
	leader.Request("PUT", "/v1/bulk/from/", records.String())
	edge := join(t, leader, "edge")
	edge.Request("GET", "/v1/kv/from/z?consistent", "")
	for _, line := range []string{"kv cp --recurse from/ c/", "kv mv --recurse from/ c/", "kv import --prefix c/ --batch 16KiB --allow mismatch"} {
		clitest.Run(t, records.String(), strings.Fields(line+" --http-addr "+edge.Config.HTTP)...).WantError(t, `"c/z": the value is not`)
		clitest.WantLine(t, "schema check c/", 1, "no stored key")
	}
}

func TestSet_ReportsTheValuesOfLockWaiters(t *testing.T) {
	long.Skip(t)
	n := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, n)
	session := func() string { return strings.Split(n.Request("PUT", "/v1/session/create", `{"TTL":"1h"}`), `"`)[3] }
	n.Request("PUT", "/v1/lock/c/k?session="+session(), "1")
	waiter := session()
	n.Request("PUT", "/v1/lock/c/k?wait=2500ms&session="+waiter, "x") // it keeps its place after command.LockFreshness
	clitest.WantLine(t, "schema set c/ --format int", 0, "waits for the lock")
	n.Request("PUT", "/v1/session/destroy/"+waiter, "")
	clitest.WantLine(t, "schema check c/", 0, "0 invalid")
}

func TestSchemas_StopALargeUploadInOrder(t *testing.T) {
	leader := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, leader)
	clitest.SucceedLines(t, "schema set c/ --format int")
	valid := strings.Repeat(`{"Key":"a","Value":"MQ=="}`+"\n", 10_000)
	const invalid = `{"Key":"k","Value":"eA=="}` + "\n"
	// A member validates the whole body. An edge writes nothing after an invalid batch.
	for n, body := range map[*clitest.Node]string{leader: valid + invalid, join(t, leader, "edge"): strings.Repeat(invalid, 1000) + valid} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.Config.HTTP+"/v1/bulk/c/", strings.NewReader(body))
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusUnprocessableEntity {
			t.Errorf("%s: status %d", req.URL, res.StatusCode)
		}
		clitest.WantLine(t, "schema check c/", 1, "no stored key")
	}
}
