package failover

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// packageRecord is one record of the Debian package index.
type packageRecord struct {
	key   string // debian/<package>/<version>
	value []byte // the record's text
}

// debianPackages returns the records of this machine's package index, and a file with the same
// records for `kv import`. It converts them with debian-ndjson. It skips the
// test if there is no index.
func debianPackages(t *testing.T) (records []packageRecord, file string) {
	t.Helper()
	long.SoakOnly(t) // the index changes from day to day
	apt, err := exec.LookPath("apt-cache")
	if err != nil {
		t.Skip("SKIPPED: this machine has no apt-cache, so there is no package index to import")
	}
	tool := filepath.Join(t.TempDir(), "debian-ndjson")
	if out, err := exec.Command("go", "build", "-o", tool, "../debian-ndjson").CombinedOutput(); err != nil {
		t.Fatalf("build debian-ndjson: %v\n%s", err, out)
	}
	dump, err := exec.Command(apt, "dumpavail").Output()
	if err != nil {
		t.Fatalf("apt-cache dumpavail: %v", err)
	}
	if testing.Short() { // use a quarter, cut at the end of a record
		dump = dump[:bytes.LastIndex(dump[:len(dump)/4], []byte("\n\n"))+1]
	}
	convert := exec.Command(tool)
	convert.Stdin = bytes.NewReader(dump)
	lines, err := convert.Output()
	if err != nil {
		t.Fatalf("debian-ndjson: %v", err)
	}
	at := map[string]int{} // index by key; the last record with a key wins
	for line := range bytes.Lines(lines) {
		var r struct {
			Key   string
			Value []byte
		}
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatal(err)
		}
		if i, dup := at[r.Key]; dup {
			records[i].value = r.Value
			continue
		}
		at[r.Key] = len(records)
		records = append(records, packageRecord{r.Key, r.Value})
	}
	if len(records) == 0 {
		t.Skip("SKIPPED: apt-cache dumpavail printed no records; `apt-get update` fetches them")
	}
	file = filepath.Join(t.TempDir(), "packages.ndjson")
	if err := os.WriteFile(file, lines, 0o600); err != nil {
		t.Fatal(err)
	}
	return records, file
}

// The test imports the Debian package index through a learner while the leader is killed and the
// east site is cut off. Afterwards every site must have every record.
func TestImport_SurvivesLeaderKillAndPartition(t *testing.T) {
	// This runs before t.Parallel, because its large memory copies would delay the clients of other
	// tests.
	records, file := debianPackages(t)
	t.Parallel()
	for _, c := range []struct{ logStore, through string }{
		{"wal", "w1"},    // the importer's site stays connected; east must catch up
		{"boltdb", "e1"}, // the importer's own site is cut off during the import
	} {
		t.Run(c.logStore+" through "+c.through, func(t *testing.T) {
			t.Parallel()
			importUnderFaults(t, records, file, c.logStore, c.through)
		})
	}
}

func importUnderFaults(t *testing.T, records []packageRecord, file, logStore, through string) {
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithLogStore(logStore))
	job := startImport(t, c, records, file, through)
	job.await(0.15)
	leader := c.WaitLeader()
	c.Kill(leader)
	job.log("killed the leader, " + leader.Name)
	job.await(0.35)
	c.CutOff("east")
	job.log("cut the east off")
	e1 := c.Node("e1")
	c.Wait(30*time.Second, "e1 says that it is cut off", func() bool { s, ok := e1.Status(); return ok && s.Status == "cut-off" })
	if through != "e1" {
		job.reach(0.6)
	}
	c.Start(leader)
	c.WaitReadyWithin(2*time.Minute, leader)
	c.Heal()
	job.log("healed")
	job.finish()
}

// packageImport is a running `holdfast kv import` of the package index.
type packageImport struct {
	t       *testing.T
	c       *harness.Cluster
	records []packageRecord
	began   time.Time
	output  bytes.Buffer
	ended   chan error
}

func startImport(t *testing.T, c *harness.Cluster, records []packageRecord, file, through string) *packageImport {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	job := &packageImport{t: t, c: c, records: records, began: time.Now(), ended: make(chan error, 1)}
	cmd := exec.CommandContext(ctx, c.Bin, "kv", "import", file)
	cmd.Env = append(os.Environ(), "HOLDFAST_HTTP_ADDR="+c.Node(through).HTTP)
	cmd.Stdout, cmd.Stderr = &job.output, &job.output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { job.ended <- cmd.Wait() }()
	return job
}

func (job *packageImport) log(event string) {
	job.t.Helper()
	job.t.Logf("%v: %s", time.Since(job.began).Round(time.Millisecond), event)
}

// reach waits until a voter has the record at the given fraction of the file, or until the import
// has finished.
func (job *packageImport) reach(part float64) {
	job.t.Helper()
	key := job.records[int(part*float64(len(job.records)-1))].key
	job.c.Wait(2*time.Minute, fmt.Sprintf("%.0f %% is imported", 100*part), func() bool {
		return len(job.ended) > 0 || slices.ContainsFunc(job.c.Voters(), func(n *harness.Node) bool {
			if !n.Running() {
				return false
			}
			a, err := harness.Read(n, key, "stale")
			return err == nil && a.Status == http.StatusOK
		})
	})
}

// await is like reach, but fails the test if the import has finished, because the next fault must
// hit a running import.
func (job *packageImport) await(part float64) {
	job.t.Helper()
	job.reach(part)
	if len(job.ended) > 0 {
		job.t.Errorf("the import ended before the fault at %.0f %%", 100*part)
	}
}

// finish waits for the import to succeed, and checks that every node has exactly its records.
func (job *packageImport) finish() {
	t, c := job.t, job.c
	t.Helper()
	if err := <-job.ended; err != nil {
		t.Fatalf("kv import: %v\n%s", err, job.output.String())
	}
	job.log(fmt.Sprintf("%d records imported: %s", len(job.records), strings.TrimSpace(job.output.String())))
	caughtUp := c.WaitInSync(2 * time.Minute)
	job.log(fmt.Sprintf("all nodes at revision %d, lineage %s", caughtUp.Applied, caughtUp.Lineage))
	for _, n := range c.Nodes {
		compareRecords(t, n, job.records)
		out, errs, err := c.Run(time.Minute, n, "kv", "list", "debian/")
		if lines := strings.Count(out, "\n"); err != nil || lines != len(job.records) {
			t.Errorf("kv list at %s: %d lines (%v, %s), want %d", n, lines, err, errs, len(job.records))
		}
	}
}

// compareRecords checks that a node has exactly the given records. It exports all of them, and also
// reads a sample individually.
func compareRecords(t *testing.T, n *harness.Node, records []packageRecord) {
	t.Helper()
	want := make(map[string][]byte, len(records))
	for _, r := range records {
		want[r.key] = r.value
	}
	last, wrong := "", 0
	err := harness.Export(n, "debian/", "stale", func(key string, value []byte) error {
		if key <= last {
			return fmt.Errorf("export from %s: %q comes after %q", n, key, last)
		}
		last = key
		if v, ok := want[key]; !ok || !bytes.Equal(v, value) {
			wrong++
		}
		delete(want, key)
		return nil
	})
	if err != nil || wrong > 0 || len(want) > 0 {
		t.Errorf("%s: %d records differ, %d are missing (%v)", n, wrong, len(want), err)
	}
	for i := 0; i < len(records); i += max(1, len(records)/200) {
		r := records[i]
		a, err := harness.Read(n, r.key, "stale")
		if err != nil || len(a.Entries) != 1 || a.Entries[0].Key != r.key || !bytes.Equal(a.Entries[0].Value, r.value) {
			t.Errorf("%s: %s reads back differently (%v)", n, r.key, err)
		}
	}
}
