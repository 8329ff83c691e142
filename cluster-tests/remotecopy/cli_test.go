package remotecopy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// The behavior of jobs is tested in virtual time. This test covers the CLI, over TLS and with a
// token.
func TestCLI_SendCompareAndMirror(t *testing.T) {
	t.Parallel()
	a, b, https := harness.StartCluster(t, harness.Voters[:1]), harness.NewCluster(t, harness.Voters[:1]), harness.FreePort(t)
	n, secret := b.Nodes[0], b.NewSecret()
	n.Args = append(n.Args, "--https", https, "--tls", "auto", "--tls-secret-file", secret, "--acl", "--acl-default", "allow")
	b.Start(n)
	b.WaitReady(n)
	root, _, err := harness.ClientOf(t, n).BootstrapACL(t.Context(), "")
	b.Must(err)
	other := "https://" + https + "/new"
	access := " --to-ca-file " + b.FileWith("ca", b.Operator("ca", "--tls-secret-file", secret)) + " --to-token-file " + b.FileWith("token", "\ufeff"+root.SecretID+"\r\n")
	compare := "copy compare here " + other + " --prefix app/" + strings.ReplaceAll(access, "--to-", "--b-")

	a.ExpectStatus(0, "kv put app/a 1 --flags 7")
	a.ExpectStatus(0, "kv put app/b 1")
	b.ExpectStatus(0, "kv put new/b 2")
	a.ExpectStatus(2, "copy send app/ --to "+other, "certificate")
	a.ExpectStatus(1, "copy send app/ --to "+other+access, "conflict  app/b  values differ", "1 in conflict")
	b.ExpectStatus(0, "kv history new/a --json", `"Flags": 7`, `"Written"`, root.AccessorID)
	a.ExpectStatus(1, "copy send app/ --keys "+a.FileWith("keys", "\ufeffapp/a\r\n\r\napp/none\r\n")+" --to "+other+access, "missing   app/none", "1 equal")
	a.ExpectStatus(1, compare, "different app/b", "1 equal, 1 different")

	snapshotFile, export := filepath.Join(a.Dir, "archive"), a.FileWith("export", a.ExpectStatus(0, "kv export app/"))
	a.ExpectStatus(0, "snapshot save "+snapshotFile)
	a.ExpectStatus(0, compare+" --repair b-to-a --allow expose", "1 sent")
	a.ExpectStatus(1, "copy compare here "+snapshotFile, "different app/b")
	a.ExpectStatus(0, "copy send app/ --file "+snapshotFile+" --to here/saved/", "2 sent")
	a.ExpectStatus(0, "kv history saved/a", "first written")
	a.ExpectStatus(0, "kv delete --recurse saved/")
	a.ExpectStatus(0, "migrate from --mode overwrite "+export, "1 sent")
	a.ExpectStatus(0, "copy compare "+snapshotFile+" "+a.Nodes[0].HTTP, "2 equal")

	a.ExpectStatus(1, "copy mirror app/ --id m --to "+other+access, "--replace")
	a.ExpectStatus(0, "copy mirror app/ --id m --replace --to "+other+access, "following")
	b.ExpectStatus(1, "kv put new/a 2", "belongs to http://"+a.Nodes[0].HTTP+"/app/")
	b.ExpectStatus(0, "copy mirrors", `"new/"`, "rejected")
	a.ExpectStatus(0, "copy jobs pause m", "m is paused")
	a.ExpectStatus(0, "kv delete app/a")
	a.ExpectStatus(0, "copy jobs switch m", "1 equal")
	b.ExpectStatus(0, "kv put new/a 2 --cas 0")
	a.ExpectStatus(0, "copy jobs end m")
	a.ExpectStatus(1, "copy jobs show m", "no such job")
}

func TestJobsResume_ReplacesCAs(t *testing.T) {
	t.Parallel()
	target, owner, https := harness.StartCluster(t, harness.Voters[:1]), harness.NewCluster(t, harness.Voters[:1]), harness.FreePort(t)
	n, secret := owner.Nodes[0], owner.NewSecret()
	n.Args = append(n.Args, "--https", https, "--tls", "auto", "--tls-secret-file", secret)
	owner.Start(n)
	owner.WaitReady(n)
	caFile := func() string { return owner.FileWith("ca", owner.Operator("ca", "--tls-secret-file", secret)) }
	target.ExpectStatus(0, "copy mirror app/ --id m --forward --from https://"+https+" --from-ca-file "+caFile())

	owner.Must(n.Stop())
	owner.Must(os.WriteFile(secret, []byte(owner.Operator("tls-secret")), 0o600))
	owner.Start(n)
	owner.WaitReady(n)
	target.ExpectStatus(1, "copy jobs resume m --remote-ca-file "+secret, "PEM")
	target.ExpectStatus(0, "copy jobs resume m --remote-ca-file "+caFile())

	target.ExpectStatus(0, "kv put app/k forwarded")
	target.Wait(time.Minute, "the mirror has brought the write back", func() bool {
		_, body, err := harness.Get(t.Context(), target.Nodes[0], "/v1/kv/app/k?raw")
		return err == nil && string(body) == "forwarded"
	})
}
