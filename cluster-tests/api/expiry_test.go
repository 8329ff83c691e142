package api

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// The behavior of TTLs, counters and copies is tested in virtual time. This test covers the CLI.
func TestCLI_TTLsCountersAndCopies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	run := c.ExpectStatus
	run(0, "kv put --ttl 1s short 1")
	run(0, "kv put --ttl 1h app/a text")
	run(1, "kv put --ttl 10ms app/a 1", "from 1s to 10 years")
	run(0, "kv list --long app/", "EXPIRES", "1h0m0s")
	run(0, "kv renew app/a", "renewed app/a for 1h0m0s, until 2")
	run(0, "kv renew --ttl 2d app/a --json", `"48h0m0s"`)
	run(1, "kv renew none", "has expired or does not exist")

	for range 2 {
		if out := run(0, "kv incr app/n --by 5 --idempotency-key first"); out != "5\n" {
			t.Errorf("kv incr printed %q", out)
		}
	}
	run(1, "kv renew app/n", "add --ttl")
	run(1, "kv incr app/n --by -6 --min 0", "5-6 is below the minimum of 0")
	run(1, "kv incr app/n --min 2 --max 1", "minimum is greater")
	run(1, "kv incr app/a", "not a 64-bit decimal integer")
	run(0, "txn "+c.FileWith("txn", `[{"KV":{"Verb":"incr","Key":"app/n","Delta":12340,"TTL":"3h"}},{"KV":{"Verb":"renew","Key":"app/a"}}]`), "12345")

	run(0, "kv cp app/a old/", "copied app/a to old/a")
	run(1, "kv cp app/n old/a", "add --overwrite")
	run(1, "kv cp app/ old/", "add --recurse")
	run(1, "kv mv none other", "check the name")
	run(0, "kv mv app/n old/a --overwrite", "replacing 1 key")
	run(0, "kv mv --recurse old/ new/", `moved 1 key from "old/" to "new/"`)
	run(0, "kv cp --recurse new/ /", `copied 1 key from "new/" to ""`)
	run(0, "kv cp new/a /", "copied new/a to a")
	run(0, "kv get new/a --json", `"TTL": "3h0m0s"`)

	c.ExpectSoon(c.Nodes[0], true, "TTL expired", "kv", "history", "short")
}

// Each way to write keys back from a file must keep their TTLs.
func TestCLI_RestoresKeepTTLs(t *testing.T) {
	t.Parallel()
	c, dir := harness.StartCluster(t, harness.Voters[:1]), t.TempDir()
	n, run := c.Nodes[0], c.ExpectStatus
	run(0, "kv put --ttl 1h app/k 1")
	stopJournal := harness.StartJournal(c, n, "vault", "--to", dir+"/journal")
	run(0, "kv put --ttl 2h app/k 2")
	then := time.Now().Format(time.RFC3339Nano)
	run(0, "snapshot save "+dir+"/snapshot")
	export := c.FileWith("export", run(0, "kv export"))
	run(0, "kv put app/k 2 --journaled vault --wait 1m")
	stopJournal()
	run(0, "backup journal forget vault --allow weaken-backup") // or each restore would wait for it
	text := c.FileWith("text", run(0, "backup journal print --json "+dir+"/journal", "2h0m0s"))
	run(0, "backup journal write "+dir+"/rewritten "+text)

	for _, way := range [][2]string{
		{"undo app/ --yes --force --since " + then + " --from " + dir + "/journal", `"2" TTL 2h0m0s`},
		{"undo app/ --yes --force --to " + then},
		{"kv import --allow lifetime " + export},
		{"restore --yes --prefix app/ --from " + dir + "/snapshot"},
		{"restore --yes --at " + then + " --from " + dir + "/journal"},
		{"restore --yes --allow mismatch --at " + then + " --from " + dir + "/rewritten"},
		{"snapshot restore --yes " + dir + "/snapshot"},
	} {
		run(0, "kv put app/k 2")
		run(0, way[0], way[1])
		if got := run(0, "kv get app/k --json"); !strings.Contains(got, `"TTL": "2h0m0s"`) {
			t.Errorf("after %s: %s", way[0], got)
		}
	}
}

// The samples were written by the release that introduced TTLs. In both, app/short has a TTL of two
// seconds, app/long has one of nine years, and app/colour has none.
func TestUpgrade_RestoredSamplesStartTheirTTLs(t *testing.T) {
	t.Parallel()
	for _, sample := range []string{"format-2.snap", "journal-with-ttls"} {
		t.Run(sample, func(t *testing.T) {
			t.Parallel()
			c := harness.NewCluster(t, harness.Voters[:1])
			n := c.Nodes[0]
			c.Expect(n, true, "restored", "restore", "--from", "../testdata/"+sample, "--data-dir", n.Data, "--node", n.Name, "--site", n.Site, "--allow", "overwrite")
			began := time.Now()
			c.Start(n)
			c.WaitReady(n)
			c.ExpectSoon(n, false, "not", "kv", "get", "app/short")
			if took := time.Since(began); took < 2*time.Second {
				t.Errorf("the key was gone after %v", took)
			}
			c.Expect(n, true, "TTL expired", "kv", "history", "app/short")
			c.Expect(n, true, `"Expires"`, "kv", "get", "app/long", "--json")
			c.Expect(n, true, "blue", "kv", "get", "app/colour")
		})
	}
}
