package deploy

import (
	"bytes"
	"debug/elf"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var arm64Flag = flag.String("arm64", "", "run TestARM64_EdgeFollowsAnAMD64Voter with the arm64 binary at this `path` (make arm64-test)")

// emulated returns the path of a script that runs an arm64 program under qemu. The script does not
// depend on binfmt_misc, which a container may lack.
func emulated(c *harness.Cluster, program string) string {
	c.T.Helper()
	file, err := elf.Open(program)
	c.Must(err)
	defer file.Close()
	if file.Machine != elf.EM_AARCH64 || runtime.GOARCH != "amd64" {
		c.T.Fatalf("%s is for %v and this host is %s, want arm64 and amd64", program, file.Machine, runtime.GOARCH)
	}
	qemu, err := exec.LookPath("qemu-aarch64-static")
	if err != nil {
		c.T.Fatalf("%v; install qemu-user-static", err)
	}
	script := c.WriteFile("emulated", fmt.Sprintf("#!/bin/sh\nexec '%s' '%s' \"$@\"\n", qemu, program))
	c.Must(os.Chmod(script, 0o755))
	return script
}

func TestARM64_EdgeFollowsAnAMD64Voter(t *testing.T) {
	if *arm64Flag == "" {
		long.LeaveTo(t, "make arm64-test")
	}
	c := harness.NewCluster(t, []harness.Spec{harness.Voters[0], {Name: "till", Site: "shop-1", Home: false, Role: command.RoleEdge}})
	c.SkipFinalCheck = true // The test compares the nodes itself.
	voter, edge, ctx := c.Nodes[0], c.Nodes[1], t.Context()
	secret := c.NewSecret()
	voter.Args = append(voter.Args, "--tls", "auto", "--tls-secret-file", secret)
	edge.Args = append(edge.Args, harness.JoinWith(c.Operator("join-token", "--role", "edge", "--site", edge.Site, "--tls-secret-file", secret))...)
	edge.Bin = emulated(c, *arm64Flag)
	startEdge := func() {
		c.Start(edge)
		c.WaitReadyWithin(2*time.Minute, edge)
	}
	c.Start(voter)
	c.WaitReady(voter)
	home, shop := voter.Client(t), edge.Client(t)
	put := func(at *client.Client, key string, value []byte) {
		t.Helper()
		_, _, err := at.Put(ctx, key, value, client.Flags(1<<63+1), client.Once())
		c.Must(err)
	}
	var want []command.Record
	listHome := func() {
		t.Helper()
		var err error
		want, _, err = home.List(ctx, "config/", client.Consistent())
		c.Must(err)
	}
	awaitEdge := func(what string) {
		t.Helper()
		c.Wait(time.Minute, "the edge has "+what, func() bool {
			got, _, err := shop.List(ctx, "config/", client.Stale())
			return err == nil && slices.EqualFunc(got, want, func(a, b command.Record) bool {
				return a.Key == b.Key && a.Flags == b.Flags && a.ModifyRevision == b.ModifyRevision && bytes.Equal(a.Value, b.Value)
			})
		})
	}

	_, err := home.SetSitePolicy(ctx, command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}})
	c.Must(err)
	for i := range 200 {
		put(home, fmt.Sprint("config/", i), harness.RandomValue())
	}
	put(home, "config/compressible", bytes.Repeat([]byte("holdfast "), 40_000))
	listHome()
	startEdge()
	awaitEdge("the first copy")

	put(home, "config/0", harness.RandomValue())
	put(shop, "config/from-the-edge", harness.RandomValue())
	_, _, err = home.Delete(ctx, "config/1")
	c.Must(err)
	listHome()
	awaitEdge("the changes")

	c.Stop(voter)
	c.Kill(edge)
	startEdge()
	awaitEdge("its keys after a restart without the voter")

	c.Stop(edge)
	edge.Bin = ""
	startEdge()
	awaitEdge("its keys with the amd64 binary")
}
