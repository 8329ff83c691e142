package benchmarks

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureQuotas measures what quotas cost, and how much a team that is over its limits delays
// another one. Run it with make bench-quotas.
//
// The effects are smaller than the drift in the machine's performance, so one cluster takes short
// turns with and without the cause, in random order.
func TestMeasureQuotas(t *testing.T) {
	requireMeasureFlag(t, "make bench-quotas")
	c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Extra = []string{"--acl", "--acl-default", "allow"} })
	admin, _, err := harness.ClientOf(t, c.WaitLeader()).BootstrapACL(t.Context(), "")
	c.Must(err)
	api, err := client.New(client.Config{Addresses: []string{c.WaitLeader().HTTP}, Token: admin.SecretID})
	c.Must(err)
	defer api.Close()
	turn := &peersTurn{t: t, system: &harness.OwnSystem{Cluster: c}}
	load := func(connections int, length time.Duration) bench.Config {
		turn.seed++
		cfg := turn.config(bench.Put, turn.system.Leader(), connections)
		cfg.WarmUp, cfg.Duration = length/4, length
		return cfg
	}

	fmt.Print("\n| Measurement | Median ratio | Quartiles |\n|---|--:|--:|\n")
	enabled := false
	printRatios("Write throughput with 100 quotas", 41, func(with bool) float64 {
		if with != enabled {
			setQuotas(c, api, with)
			enabled = with
		}
		cfg := load(64, 400*time.Millisecond)
		cfg.ValueSize += int(turn.seed % 16) // values of the same size would not change the usage
		return turn.bench(cfg).Operations[0].PerSecond
	})

	_, err = api.SetQuota(t.Context(), "greedy/", command.QuotaLimits{MaxKeys: 1})
	c.Must(err)
	rate := 100.0
	limited, _, err := api.PutToken(t.Context(), client.Token{RateLimit: &rate})
	c.Must(err)
	for _, greedy := range []struct{ over, token, prefix string }{{"its rate limit", limited.SecretID, "fast/"}, {"its quota", "", "greedy/"}} {
		printRatios("p99 of writes beside a team over "+greedy.over, 11, func(with bool) float64 {
			var running sync.WaitGroup
			defer running.Wait()
			if with {
				cfg := load(128, time.Second)
				cfg.Token, cfg.Prefix = greedy.token, greedy.prefix
				running.Go(func() {
					if res, err := bench.Run(t.Context(), cfg); err != nil || len(res.Operations[0].Errors) == 0 {
						t.Errorf("the greedy team was not rejected: %+v, %v", res, err)
					}
				})
			}
			return turn.bench(load(4, time.Second)).Operations[0].Milliseconds.P99
		})
	}
}

// setQuotas creates or removes 100 quotas, two of which contain the keys of the benchmark.
func setQuotas(c *harness.Cluster, api *client.Client, create bool) {
	prefixes := []string{"", "bench/"}
	for len(prefixes) < 100 {
		prefixes = append(prefixes, fmt.Sprintf("team-%d/", len(prefixes)))
	}
	for _, prefix := range prefixes {
		var err error
		if create {
			_, err = api.SetQuota(c.T.Context(), prefix, command.QuotaLimits{MaxKeys: 1 << 30, MaxBytes: 1 << 40})
		} else {
			_, err = api.DeleteQuota(c.T.Context(), prefix)
		}
		c.Must(err)
	}
}

// printRatios prints a table row with the result of measureRatios.
func printRatios(name string, rounds int, measure func(with bool) float64) {
	printRow(name, measureRatios(rounds, measure))
}

// measureRatios returns the sorted ratios of measure(true) to measure(false) over several rounds.
func measureRatios(rounds int, measure func(with bool) float64) (ratios []float64) {
	for range rounds {
		first := rand.N(2) == 0
		of := map[bool]float64{first: measure(first), !first: measure(!first)}
		ratios = append(ratios, of[true]/of[false])
	}
	slices.Sort(ratios)
	return ratios
}

// printRow prints a table row with the median and the quartiles of each sorted series.
func printRow(name string, series ...[]float64) {
	fmt.Printf("| %s |", name)
	for _, s := range series {
		fmt.Printf(" %.2f | %.2f to %.2f |", median(s), s[len(s)/4], s[len(s)*3/4])
	}
	fmt.Println()
}
