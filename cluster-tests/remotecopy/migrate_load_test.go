package remotecopy

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var etcdRevisionsFlag = flag.Int("etcd-revisions", 1_000_000, "revisions of other keys in each phase of TestMigrateEtcd_UnderLoad")

const (
	etcdLoadWriters = 64
	etcdPrefixKeys  = 1000
)

// loneEtcd is an etcd cluster of one member that does not sync its disk, so that a million writes take minutes.
type loneEtcd struct {
	t       *testing.T
	address string
	client  *http.Client
}

func startLoneEtcd(t *testing.T) *loneEtcd {
	long.SoakOnly(t)
	e := &loneEtcd{t, harness.FreePort(t), &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 2 * etcdLoadWriters}}}
	grpc, peer := "http://"+harness.FreePort(t), "http://"+harness.FreePort(t)
	cmd := exec.CommandContext(t.Context(), filepath.Join("../..", "bin", "peers", "etcd"),
		"--data-dir", t.TempDir(), "--log-level", "error", "--unsafe-no-fsync", "--listen-client-http-urls", "http://"+e.address,
		"--listen-client-urls", grpc, "--advertise-client-urls", grpc,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return e
}

// call sends a request to the JSON gateway, and returns etcd's revision.
func (e *loneEtcd) call(path string, request map[string]any) (revision uint64, err error) {
	body, _ := json.Marshal(request)
	res, err := e.client.Post("http://"+e.address+"/v3/"+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: %s: %s, %v", path, res.Status, body, err)
	}
	var response struct {
		Header struct {
			Revision uint64 `json:",string"`
		}
	}
	err = json.Unmarshal(body, &response)
	return response.Header.Revision, err
}

func (e *loneEtcd) put(key string, value any) (revision uint64, err error) {
	return e.call("kv/put", map[string]any{"key": []byte(key), "value": fmt.Append(nil, value)})
}

// writeOthers creates the given number of revisions by writing keys that no mirror follows.
func (e *loneEtcd) writeOthers(ctx context.Context, revisions int) error {
	var next atomic.Int64
	writers, ctx := errgroup.WithContext(ctx)
	for range etcdLoadWriters {
		writers.Go(func() (err error) {
			for i := next.Add(1); i <= int64(revisions) && err == nil && ctx.Err() == nil; i = next.Add(1) {
				_, err = e.put(fmt.Sprint("other/", i%10_000), i)
			}
			return err
		})
	}
	return writers.Wait()
}

// watchesStarted returns how many watch streams etcd has served.
func (e *loneEtcd) watchesStarted() string {
	res, err := e.client.Get("http://" + e.address + "/metrics")
	if err != nil {
		e.t.Fatal(err)
	}
	defer res.Body.Close()
	metrics, _ := io.ReadAll(res.Body)
	m := regexp.MustCompile(`grpc_server_started_total\{grpc_method="Watch".*\} (\d+)`).FindSubmatch(metrics)
	if m == nil {
		e.t.Fatal("etcd does not report its watch streams")
	}
	return string(m[1])
}

// repeat calls fn at an interval until the returned function is called.
func repeat(t testing.TB, interval time.Duration, fn func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(interval); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if err := fn(); err != nil && t.Context().Err() == nil {
				t.Error(err)
				return
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// etcdLoad is a cluster that mirrors prefixes of a loneEtcd.
type etcdLoad struct {
	*harness.Cluster
	etcd *loneEtcd
	kv   *client.Client
}

func (l *etcdLoad) importArgs(prefix, as string) string {
	return fmt.Sprintf("migrate from -q etcd://%s --from-prefix %s/ --prefix %s/", l.etcd.address, prefix, as)
}

// awaitValue waits up to two minutes until the key has the value in the Holdfast cluster.
func (l *etcdLoad) awaitValue(key, value string) error {
	ctx, cancel := context.WithTimeout(l.T.Context(), 2*time.Minute)
	defer cancel()
	for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
		if _, body, err := harness.Get(ctx, l.Nodes[0], "/v1/kv/"+key+"?raw"); err == nil && string(body) == value {
			return nil
		}
	}
	return fmt.Errorf("%s has not become %s", key, value)
}

// phase writes -etcd-revisions revisions of unmirrored keys. Meanwhile it writes to the busy prefix
// up to 100 times a second and to the quiet prefix every ten seconds, and checks that both mirrors
// keep up.
func (l *etcdLoad) phase(name string, meanwhile func()) {
	var (
		busyWrites int
		delays     []time.Duration
		worstLag   float64
	)
	stops := []func(){
		repeat(l.T, 10*time.Millisecond, func() error {
			busyWrites++
			_, err := l.etcd.put(fmt.Sprint("busy/", busyWrites%etcdPrefixKeys), fmt.Sprint(name, busyWrites))
			return err
		}),
		repeat(l.T, 10*time.Second, func() error {
			value := fmt.Sprint(name, len(delays))
			if _, err := l.etcd.put("quiet/0", value); err != nil {
				return err
			}
			began := time.Now()
			err := l.awaitValue("quiet/0", value)
			delays = append(delays, time.Since(began))
			return err
		}),
		repeat(l.T, time.Second, func() error {
			for _, id := range []string{"quiet", "busy"} {
				job, err := l.kv.Job(l.T.Context(), id)
				if err != nil || job.Problem != "" || len(job.Notes) > 0 { // a note would indicate a resync
					return fmt.Errorf("job %s is %+v, %v", id, job.JobProgress, err)
				}
				if job.Lag != nil {
					worstLag = max(worstLag, job.Lag.Seconds)
				}
			}
			return nil
		}),
	}
	began, written := time.Now(), make(chan error, 1)
	go func() { written <- l.etcd.writeOthers(l.T.Context(), *etcdRevisionsFlag) }()
	meanwhile()
	l.Must(<-written)
	took := time.Since(began)
	for _, stop := range stops {
		stop()
	}
	l.T.Logf("%s: %d revisions of other keys in %.0f s, %d writes to the busy prefix, largest reported lag %.1f s", name, *etcdRevisionsFlag, took.Seconds(), busyWrites, worstLag)
	slices.Sort(delays)
	if len(delays) > 0 {
		l.T.Logf("%s: %d changes of the quiet prefix arrived after %d ms (median), %d ms at most", name, len(delays), delays[len(delays)/2].Milliseconds(), delays[len(delays)-1].Milliseconds())
	}
}

func TestMigrateEtcd_UnderLoad(t *testing.T) {
	etcd := startLoneEtcd(t)
	c := harness.StartCluster(t, harness.Voters[:1])
	l := &etcdLoad{c, etcd, harness.ClientOf(t, c.Nodes...)}
	c.Wait(time.Minute, "etcd is up", func() bool { _, err := etcd.put("other/0", 0); return err == nil })
	for _, prefix := range []string{"quiet", "busy", "paused"} {
		for i := range etcdPrefixKeys {
			_, err := etcd.put(fmt.Sprint(prefix, "/", i), 0)
			c.Must(err)
		}
		c.ExpectStatus(0, l.importArgs(prefix, prefix)+" --id "+prefix, "following")
	}
	c.ExpectStatus(0, "copy jobs pause paused")

	l.phase("without compaction", func() {})
	_, err := etcd.put("paused/0", "late")
	c.Must(err)
	began := time.Now()
	c.ExpectStatus(0, "copy jobs resume paused")
	c.Must(l.awaitValue("paused/0", "late"))
	t.Logf("a mirror that was paused meanwhile caught up in %.1f s", time.Since(began).Seconds())

	// Each compaction keeps the last five seconds.
	var compactions, previous uint64
	stopCompacting := repeat(t, 5*time.Second, func() (err error) {
		if previous != 0 {
			if _, err := etcd.call("kv/compaction", map[string]any{"revision": previous}); err != nil {
				return err
			}
			compactions++
		}
		previous, err = etcd.put("other/0", 0)
		return err
	})
	l.phase("with compaction", func() {
		for _, prefix := range []string{"quiet", "busy"} {
			began := time.Now()
			// Both prefixes are being written, so the comparison after the copy may find differences, and must then fail.
			out, stderr, err := c.Run(time.Minute, c.Nodes[0], strings.Fields(l.importArgs(prefix, "once-"+prefix)+" --once")...)
			out += stderr
			if !strings.Contains(out, "1,000 sent") || !strings.Contains(out, "after: ") || (err == nil) != strings.Contains(out, "after: 1,000 equal") {
				t.Errorf("migrate from --once of the %s prefix: %v\n%s", prefix, err, out)
			}
			t.Logf("migrate from --once of the %s prefix took %.1f s", prefix, time.Since(began).Seconds())
		}
	})
	stopCompacting()

	watches := etcd.watchesStarted()
	t.Logf("%d compactions; etcd served %s watches", compactions, watches)
	if watches != "4" {
		t.Error("want one watch for each mirror, and one after the pause")
	}
	revision, err := etcd.put("other/0", 0)
	c.Must(err)
	for _, id := range []string{"quiet", "busy", "paused"} {
		c.Wait(time.Minute, id+" has reached etcd's revision", func() bool {
			job, err := l.kv.Job(t.Context(), id)
			return err == nil && job.State == command.JobFollowing && *job.Lag == command.MirrorLag{Revision: revision}
		})
		if out := c.ExpectStatus(0, "copy jobs switch "+id, "1,000 equal"); strings.Contains(out, "compared all keys") {
			t.Errorf("%s needed a resync: %s", id, out)
		}
	}
}
