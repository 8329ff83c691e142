package clustertests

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
	"github.com/holdfast-db/holdfast/command"
)

var arm64Flag = flag.String("arm64", "", "run TestARM64_EdgeFollowsAnAMD64Voter with the arm64 binary at this `path` (make arm64-test)")

// emulated returns the path of a script that runs an arm64 program under qemu. The script does not
// depend on binfmt_misc, which a container may lack.
func (c *cluster) emulated(program string) string {
	c.t.Helper()
	file, err := elf.Open(program)
	c.must(err)
	defer file.Close()
	if file.Machine != elf.EM_AARCH64 || runtime.GOARCH != "amd64" {
		c.t.Fatalf("%s is for %v and this host is %s, want arm64 and amd64", program, file.Machine, runtime.GOARCH)
	}
	qemu, err := exec.LookPath("qemu-aarch64-static")
	if err != nil {
		c.t.Fatalf("%v; install qemu-user-static", err)
	}
	script := c.writeFile("emulated", fmt.Sprintf("#!/bin/sh\nexec '%s' '%s' \"$@\"\n", qemu, program))
	c.must(os.Chmod(script, 0o755))
	return script
}

func TestARM64_EdgeFollowsAnAMD64Voter(t *testing.T) {
	if *arm64Flag == "" {
		t.Skip("needs -arm64")
	}
	c := newCluster(t, []spec{voters[0], {"till", "shop-1", false, command.RoleEdge}})
	c.skipFinalCheck = true // The test compares the nodes itself.
	voter, edge, ctx := c.nodes[0], c.nodes[1], t.Context()
	secret := c.newSecret()
	voter.args = append(voter.args, "--tls", "auto", "--tls-secret-file", secret)
	edge.args = append(edge.args, joinWith(c.operator("join-token", "--role", "edge", "--site", edge.site, "--tls-secret-file", secret))...)
	edge.bin = c.emulated(*arm64Flag)
	startEdge := func() {
		c.start(edge)
		c.waitReadyWithin(2*time.Minute, edge)
	}
	c.start(voter)
	c.waitReady(voter)
	home, shop := voter.client(t), edge.client(t)
	put := func(at *client.Client, key string, value []byte) {
		t.Helper()
		_, _, err := at.Put(ctx, key, value, client.Flags(1<<63+1), client.Once())
		c.must(err)
	}
	var want []command.Record
	listHome := func() {
		t.Helper()
		var err error
		want, _, err = home.List(ctx, "config/", client.Consistent())
		c.must(err)
	}
	awaitEdge := func(what string) {
		t.Helper()
		c.wait(time.Minute, "the edge has "+what, func() bool {
			got, _, err := shop.List(ctx, "config/", client.Stale())
			return err == nil && slices.EqualFunc(got, want, func(a, b command.Record) bool {
				return a.Key == b.Key && a.Flags == b.Flags && a.ModifyRevision == b.ModifyRevision && bytes.Equal(a.Value, b.Value)
			})
		})
	}

	_, err := home.SetSitePolicy(ctx, command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}})
	c.must(err)
	for i := range 200 {
		put(home, fmt.Sprint("config/", i), randomValue())
	}
	put(home, "config/compressible", bytes.Repeat([]byte("holdfast "), 40_000))
	listHome()
	startEdge()
	awaitEdge("the first copy")

	put(home, "config/0", randomValue())
	put(shop, "config/from-the-edge", randomValue())
	_, _, err = home.Delete(ctx, "config/1")
	c.must(err)
	listHome()
	awaitEdge("the changes")

	c.stop(voter)
	c.kill(edge)
	startEdge()
	awaitEdge("its keys after a restart without the voter")

	c.stop(edge)
	edge.bin = ""
	startEdge()
	awaitEdge("its keys with the amd64 binary")
}
