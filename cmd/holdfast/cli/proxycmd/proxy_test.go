package proxycmd_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// start runs a proxy for the default node, and returns its address.
func start(t *testing.T, flags ...string) string {
	address := clitest.FreeAddresses(t, 1)[0]
	clitest.StartProcess(t, append([]string{"proxy", "--listen", address}, flags...)...).Await("listening")
	return address
}

// status reads a key with the given fields of the header, which are alternating names and values.
func status(t *testing.T, address string, header ...string) int {
	t.Helper()
	r, _ := http.NewRequest(http.MethodGet, "http://"+address+"/v1/kv/key", nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

func TestProxy_LendsItsTokenOnlyWithTheFlag(t *testing.T) {
	_, management := clitest.StartBootstrapped(t)
	clitest.Put(t, "key", "value")
	weak := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "other/").SecretID
	t.Setenv("HOLDFAST_LEND_TOKEN", "true")
	plain, lending := start(t), start(t, "--lend-token")

	for range 50 { // Later requests share connections to the node.
		for _, c := range []struct {
			address, token string
			want           int
		}{{plain, "", 403}, {plain, management, 200}, {plain, weak, 403}, {lending, "", 200}, {lending, weak, 403}} {
			if got := status(t, c.address, "X-Consul-Token", c.token); got != c.want {
				t.Fatalf("%+v got %d", c, got)
			}
		}
	}
}

// Tests in virtual time cannot use multiplexed connections.
func TestProxy_RespondsAsANodeDoesOverSharedConnections(t *testing.T) {
	node, management := clitest.StartBootstrapped(t)
	clitest.Put(t, "key", "value")
	address := start(t)
	send := func(to, method, target, body, token string) string {
		r, _ := http.NewRequest(method, "http://"+to+"/v1/"+target, strings.NewReader(body))
		r.Header.Set("X-Consul-Token", token)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		return fmt.Sprint(res.Status, res.Header["Content-Type"], string(text), err)
	}
	for range 20 {
		for _, r := range [][4]string{
			{"GET", "kv/key", "", management}, {"GET", "kv/none", "", management}, {"GET", "kv/key", "", ""}, {"PUT", "kv/key", "", ""},
			{"PUT", "kv/key?cas=1&strict", "x", management}, {"PUT", "txn", `[{"KV":{"Verb":"get","Key":"none"}}]`, management},
			{"PUT", "kv/key?acquire=none", "x", management},
		} {
			if got, want := send(address, r[0], r[1], r[2], r[3]), send(node.Config.HTTP, r[0], r[1], r[2], r[3]); got != want {
				t.Fatalf("%q:\n got %s\nwant %s", r, got, want)
			}
		}
	}
	if got := send(address, "PUT", "kv/key", strings.Repeat("x", 33<<20), management); !strings.HasPrefix(got, "413") {
		t.Errorf("a huge value got %.200s", got)
	}
}

func TestProxy_FollowsItsTokenFile(t *testing.T) {
	_, management := clitest.StartBootstrapped(t)
	clitest.Put(t, "key", "value")
	file := filepath.Join(t.TempDir(), "token")
	write := func() (accessor string) {
		token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "key", "--token", management)
		if err := os.WriteFile(file, []byte(token.SecretID), 0o600); err != nil {
			t.Fatal(err)
		}
		return token.AccessorID
	}
	first := write()
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", file)
	address := start(t, "--lend-token")
	before := status(t, address)
	write()
	clitest.Succeed(t, "acl", "token", "delete", first, "--token", management)
	if after := status(t, address); before != 200 || after != 200 {
		t.Errorf("got %d with the first token, and %d with the second", before, after)
	}
}

func TestProxy_ServesTheCLIOnASocket(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a")
	const socket = "unix://proxy.sock"
	p := clitest.StartProcess(t, "proxy", "--listen", socket)
	p.Await("listening")
	t.Setenv("HOLDFAST_HTTP_ADDR", socket)

	exported := clitest.Succeed(t, "kv", "export", "app/").Out
	clitest.Run(t, strings.ReplaceAll(exported, "app/a", "app/b"), "kv", "import", "-").WantResult(t, 0)
	clitest.SucceedLines(t, "snapshot save saved.snap", "lock locks/a -- true", "status", "kv pull app/ pulled")
	clitest.WantLine(t, "kv list app/", 0, "app/b")
	_ = p.Cmd.Process.Signal(syscall.SIGTERM)
	p.WantExit(0, "")
}

func TestProxy_RefusesUnsafeOrUselessSettings(t *testing.T) {
	for _, name := range []string{"HOLDFAST_HTTP_ADDR", "HOLDFAST_TOKEN", "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE"} {
		t.Setenv(name, "")
	}
	own := clitest.FreeAddresses(t, 1)[0]
	for flags, text := range map[string]string{
		"--listen 0.0.0.0:8400":                     "neither a loopback address",
		"--listen :8400":                            "neither a loopback address",
		"--listen " + own + " --http-addr " + own:   "the address of the proxy itself",
		"--listen " + own + " --lend-token":         "needs a token",
		"--listen " + own + " --auth-method method": "add --lend-token",
	} {
		clitest.WantLine(t, "proxy "+flags, 1, text)
	}
}
