// Package ceph tests backups, restores and recoveries against Ceph's S3 server, which it starts on loopback.
package ceph

import (
	"flag"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var (
	cephFlag   = flag.Bool("ceph", false, "run the tests against Ceph (make ceph-test)")
	writesFlag = flag.Int("writes", 100, "the `number` of writes that each make a file in the backup")
)

func TestBackup_OnCeph(t *testing.T) {
	if !*cephFlag {
		long.LeaveTo(t, "make soak")
	}
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
	s := startServer(t)
	t.Run("deletes-allowed", func(t *testing.T) { testBucket(t, s, "ordinary", false) })
	t.Run("deletes-forbidden", func(t *testing.T) { testBucket(t, s, "append-only", true) })
}

// testBucket takes one cluster through the loss of its backup's writer, a restore, and the loss of all its nodes.
func testBucket(t *testing.T, s *server, bucket string, forbidDeletes bool) {
	location := s.newBucket(t, bucket, forbidDeletes)
	c := harness.StartCluster(t, harness.Voters)
	n := c.WaitLeader()
	c.Expect(n, true, "", "backup", "set", "--to", location, "--wait", "1m")

	half := *writesFlag / 2
	writeKeys(c, n, 0, half)
	early, earlyTime := harness.Exported(t, c, n), time.Now().Format("2006-01-02 15:04:05.000000 -07:00")

	// Another node continues the backup when its writer dies.
	writer := c.Node(backupOf(c, n).Node)
	c.Kill(writer)
	n = c.WaitLeader(c.Others(writer)...)
	c.Expect(n, true, "", "kv", "delete", "--recurse", "app/", "--reason", "a mistake")
	writeKeys(c, n, half, *writesFlag)
	if b := backupOf(c, n); b.Node == writer.Name || len(b.Journal.Coverage) != 1 {
		t.Fatalf("after %s was killed, %s writes the backup, which covers %s", writer, b.Node, b.Journal.Coverage.Describe())
	}
	c.Start(writer)
	c.WaitReady(writer)

	if !forbidDeletes {
		c.Wait(2*time.Minute, "merged segments are deleted", func() bool { return s.segments(t, bucket) < *writesFlag })
	}
	c.Expect(n, true, "", "backup", "journal", "verify", location)

	// A second cluster returns to the time before the mistake.
	other := harness.StartCluster(t, harness.LoneVoter)
	other.Expect(other.WaitLeader(), true, "", "restore", "--from", location, "--at", earlyTime, "--yes")
	if got := harness.Exported(t, other, other.Nodes[0]); got != early {
		t.Fatalf("the restored keys are\n%s\nwant\n%s", got, early)
	}

	// The bucket is all that is left of the cluster.
	want := harness.Exported(t, c, n)
	c.Kill(c.Nodes...)
	for _, n := range c.Nodes {
		c.Wipe(n)
	}
	segments := s.segments(t, bucket)
	if forbidDeletes && segments < *writesFlag {
		t.Fatalf("%d writes have left only %d segments", *writesFlag, segments)
	}
	n = c.Nodes[0]
	config := c.FileWith("holdfast.yaml", fmt.Sprintf("node: %s\nsite: %s\nhome: true\ndata-dir: %s\nhttp: %s\nraft: %s\n", n.Name, n.Site, n.Data, n.HTTP, n.Raft))
	began := time.Now()
	if out, errs, err := c.Run(5*time.Minute, n, "recover", "--config", config, "--from", location, "--yes"); err != nil {
		t.Fatalf("recover: %v\n%s%s", err, out, errs)
	}
	t.Logf("the recovery from %d segments took %.1f s", segments, time.Since(began).Seconds())
	for _, n := range c.Nodes {
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	if got := harness.Exported(t, c, n); got != want {
		t.Fatalf("the recovered keys are\n%s\nwant\n%s", got, want)
	}

	// The rebuilt cluster continues the backup in the same bucket.
	writeKeys(c, n, *writesFlag, *writesFlag+1)
	c.Expect(n, true, "", "recover", "--drill", "--from", location)
}

// writeKeys writes the keys with the numbers in [from, to). Each write waits until the backup has it.
func writeKeys(c *harness.Cluster, n *harness.Node, from, to int) {
	c.T.Helper()
	for i := from; i < to; i++ {
		path := fmt.Sprintf("/v1/kv/app/%05d?journaled=backup&wait=2s", i)
		c.Wait(time.Minute, "the backup confirms "+path, func() bool {
			status, _, h, _ := harness.Call(c.T.Context(), n, http.MethodPut, path, fmt.Append(nil, "value ", i))
			return status == http.StatusOK && h.Get("X-Holdfast-Journaled") == command.BackupJournal
		})
	}
}

// backupOf returns the state of the backup, which must have a writer.
func backupOf(c *harness.Cluster, n *harness.Node) command.Backup {
	c.T.Helper()
	b, err := n.Client(c.T).Backup(c.T.Context())
	if err != nil || b.Node == "" || b.Journal == nil {
		c.T.Fatalf("the backup is %+v: %v", b, err)
	}
	return b
}
