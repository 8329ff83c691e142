package ceph

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// These values are made up, and valid only for the test's own server.
const (
	accessKey = "holdfast"
	secretKey = "holdfast-test-secret"
	clusterID = "00000000-0000-4000-8000-000000000001"
	osdID     = "00000000-0000-4000-8000-000000000002"
)

// config keeps the objects in memory, and replaces the default paths under /etc/ceph and /var. The storage
// daemon picks free ports by itself.
const config = `[global]
fsid = {id}
mon_host = v2:{monitor}
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
rgw_frontends = beast endpoint={gateway}

auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
keyring = {dir}/keyring

run_dir = {dir}
crash_dir = {dir}
mon_data = {dir}/mon
osd_data = {dir}/osd
rgw_data = {dir}/rgw
log_file = {dir}/$name.log
mon_cluster_log_file = {dir}/cluster.log
admin_socket =
mon_data_avail_crit = 0

osd_objectstore = memstore
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_num = 1
osd_pool_default_pgp_num = 1
`

// server is a Ceph cluster on loopback, with one monitor, one storage daemon and one S3 gateway.
type server struct {
	t       *testing.T
	dir     string
	gateway string // host:port
	s3      *minio.Client
}

// startServer starts Ceph, which runs until the test ends.
func startServer(t *testing.T) *server {
	s := &server{t: t, dir: t.TempDir(), gateway: harness.FreePort(t)}
	monitor, monmap := harness.FreePort(t), filepath.Join(s.dir, "monmap")
	text := strings.NewReplacer("{id}", clusterID, "{monitor}", monitor, "{gateway}", s.gateway, "{dir}", s.dir).Replace(config)
	s.must(os.WriteFile(filepath.Join(s.dir, "ceph.conf"), []byte(text), 0o600))
	for _, name := range []string{"mon", "osd", "rgw"} {
		s.must(os.Mkdir(filepath.Join(s.dir, name), 0o700))
	}

	s.run("monmaptool", "--create", "--fsid", clusterID, "--addv", "a", "[v2:"+monitor+"]", monmap)
	s.run("ceph-mon", "--id", "a", "--mkfs", "--monmap", monmap)
	s.start("ceph-mon", "--id", "a")
	s.run("ceph", "osd", "new", osdID)
	s.run("ceph-osd", "--id", "0", "--mkfs", "--osd-uuid", osdID)
	s.start("ceph-osd", "--id", "0")
	s.start("radosgw", "--name", "client.rgw")
	probe := http.Client{Timeout: time.Second}
	if !harness.Eventually(2*time.Minute, func() bool {
		response, err := probe.Get("http://" + s.gateway)
		return err == nil && response.Body.Close() == nil
	}) {
		t.Fatal("Ceph's gateway does not respond")
	}
	s.run("radosgw-admin", "user", "create", "--uid", "test", "--display-name", "test", "--access-key", accessKey, "--secret-key", secretKey)

	var err error
	s.s3, err = minio.New(s.gateway, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, "")})
	s.must(err)
	return s
}

func (s *server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// command prepares one of Ceph's programs. It does not inherit the environment, which might name another cluster.
func (s *server) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "CEPH_CONF=" + filepath.Join(s.dir, "ceph.conf")}
	cmd.Dir, cmd.SysProcAttr = s.dir, harness.DieWithParent()
	return cmd
}

// run runs a program to its end.
func (s *server) run(program string, args ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	var out strings.Builder
	cmd := s.command(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	err := harness.Spawn(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		s.t.Fatalf("%s %q (from Debian's radosgw, ceph-mon and ceph-osd): %v\n%s", program, args, err, &out)
	}
}

// start runs a daemon until the test ends.
func (s *server) start(program string, args ...string) {
	s.t.Helper()
	log, err := os.Create(filepath.Join(s.dir, program+".out"))
	s.must(err)
	defer log.Close()
	cmd := s.command(s.t.Context(), program, append(args, "-d")...) // in the foreground, with the log on stderr
	cmd.Stdout, cmd.Stderr = log, log
	s.must(harness.Spawn(cmd.Start))
	s.t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test's context has killed it
		if s.t.Failed() {
			s.t.Logf("end of the log of %s:\n%s", program, harness.LastLines(log.Name(), 10))
		}
	})
}

// newBucket creates a bucket and returns a backup location in it. It checks that Ceph enforces the policy on deletes.
func (s *server) newBucket(t *testing.T, name string, forbidDeletes bool) (location string) {
	ctx := t.Context()
	if err := s.s3.MakeBucket(ctx, name, minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	if forbidDeletes {
		policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [
			{"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::%s/*"}]}`, name)
		if err := s.s3.SetBucketPolicy(ctx, name, policy); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.s3.PutObject(ctx, name, "probe", strings.NewReader("x"), 1, minio.PutObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	err := s.s3.RemoveObject(ctx, name, "probe", minio.RemoveObjectOptions{})
	if (forbidDeletes && minio.ToErrorResponse(err).StatusCode != http.StatusForbidden) || (!forbidDeletes && err != nil) {
		t.Fatalf("a delete from the bucket %s returned %v", name, err)
	}
	return fmt.Sprintf("s3://%s/prod?endpoint=http://%s&region=us-east-1", name, s.gateway)
}

// segments returns the number of segment files in a bucket.
func (s *server) segments(t *testing.T, bucket string) (n int) {
	for o := range s.s3.ListObjectsIter(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true}) {
		if o.Err != nil {
			t.Fatal(o.Err)
		}
		if strings.HasSuffix(o.Key, ".segment") {
			n++
		}
	}
	return n
}
