package clustertests

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// expectStatus runs a command line against the first node and returns its standard output. It fails
// the test unless the command exits with status and its output contains all parts.
func (c *cluster) expectStatus(status int, line string, parts ...string) string {
	c.t.Helper()
	out, errs, err := c.run(10*time.Minute, c.nodes[0], strings.Fields(line)...)
	got := 0
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		c.must(err)
	}
	if got != status || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(out+errs, p) }) {
		c.t.Fatalf("holdfast %s: status %d, want %d and %q\n%.3000s%s", line, got, status, parts, out, errs)
	}
	return out
}

func (c *cluster) fileWith(name, text string) string {
	path := filepath.Join(c.dir, name)
	c.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// The behavior of jobs is tested in virtual time. This test covers the CLI, over TLS and with a
// token.
func TestCLI_SendCompareAndMirror(t *testing.T) {
	t.Parallel()
	a, b, https := startCluster(t, voters[:1]), newCluster(t, voters[:1]), freePort(t)
	n, secret := b.nodes[0], b.newSecret()
	n.args = append(n.args, "--https", https, "--tls", "auto", "--tls-secret-file", secret, "--acl", "--acl-default", "allow")
	b.start(n)
	b.waitReady(n)
	root, _, err := clientOf(t, n).BootstrapACL(t.Context(), "")
	b.must(err)
	other := "https://" + https + "/new"
	access := " --to-ca-file " + b.fileWith("ca", b.operator("ca", "--tls-secret-file", secret)) + " --to-token-file " + b.fileWith("token", "\ufeff"+root.SecretID+"\r\n")
	compare := "compare here " + other + " --prefix app/" + strings.ReplaceAll(access, "--to-", "--b-")

	a.expectStatus(0, "kv put app/a 1 --flags 7")
	a.expectStatus(0, "kv put app/b 1")
	b.expectStatus(0, "kv put new/b 2")
	a.expectStatus(2, "send app/ --to "+other, "certificate")
	a.expectStatus(1, "send app/ --to "+other+access, "conflict  app/b  values differ", "1 in conflict")
	b.expectStatus(0, "kv history new/a --json", `"Flags": 7`, `"Written"`, root.AccessorID)
	a.expectStatus(1, "send app/ --keys "+a.fileWith("keys", "\ufeffapp/a\r\n\r\napp/none\r\n")+" --to "+other+access, "missing   app/none", "1 equal")
	a.expectStatus(1, compare, "different app/b", "1 equal, 1 different")

	snapshotFile, export := filepath.Join(a.dir, "archive"), a.fileWith("export", a.expectStatus(0, "kv export app/"))
	a.expectStatus(0, "snapshot save "+snapshotFile)
	a.expectStatus(0, compare+" --repair b-to-a", "1 sent")
	a.expectStatus(1, "compare here "+snapshotFile, "different app/b")
	a.expectStatus(0, "send app/ --file "+snapshotFile+" --to here/saved/", "2 sent")
	a.expectStatus(0, "kv history saved/a", "first written")
	a.expectStatus(0, "kv delete --recurse saved/")
	a.expectStatus(0, "import --mode overwrite --from "+export, "1 sent")
	a.expectStatus(0, "compare "+snapshotFile+" "+a.nodes[0].http, "2 equal")

	a.expectStatus(1, "mirror app/ --id m --to "+other+access, "--replace")
	a.expectStatus(0, "mirror app/ --id m --replace --to "+other+access, "following")
	b.expectStatus(1, "kv put new/a 2", "belongs to http://"+a.nodes[0].http+"/app/")
	b.expectStatus(0, "mirrors", `"new/"`, "rejected")
	a.expectStatus(0, "jobs pause m", "m is paused")
	a.expectStatus(0, "kv delete app/a")
	a.expectStatus(0, "jobs switch m", "1 equal")
	b.expectStatus(0, "kv put new/a 2 --cas 0")
	a.expectStatus(0, "jobs end m")
	a.expectStatus(1, "jobs show m", "no such job")
}

func TestJobsResume_ReplacesCAs(t *testing.T) {
	t.Parallel()
	target, owner, https := startCluster(t, voters[:1]), newCluster(t, voters[:1]), freePort(t)
	n, secret := owner.nodes[0], owner.newSecret()
	n.args = append(n.args, "--https", https, "--tls", "auto", "--tls-secret-file", secret)
	owner.start(n)
	owner.waitReady(n)
	caFile := func() string { return owner.fileWith("ca", owner.operator("ca", "--tls-secret-file", secret)) }
	target.expectStatus(0, "mirror app/ --id m --forward --from https://"+https+" --from-ca-file "+caFile())

	owner.must(n.stop())
	owner.must(os.WriteFile(secret, []byte(owner.operator("tls-secret")), 0o600))
	owner.start(n)
	owner.waitReady(n)
	target.expectStatus(1, "jobs resume m --remote-ca-file "+secret, "PEM")
	target.expectStatus(0, "jobs resume m --remote-ca-file "+caFile())

	target.expectStatus(0, "kv put app/k forwarded")
	target.wait(time.Minute, "the mirror has brought the write back", func() bool {
		_, body, err := get(t.Context(), target.nodes[0], "/v1/kv/app/k?raw")
		return err == nil && string(body) == "forwarded"
	})
}
