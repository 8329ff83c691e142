package benchmarks

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/app/devtools/bench"
)

// TestMeasureSecurity measures the cost of TLS and ACL tokens. Run it with make bench-security.
//
// The differences are smaller than the drift in the machine's performance. The clusters therefore
// run side by side and take short turns in random order, and each turn is compared with the plain
// cluster's turn in the same round.
func TestMeasureSecurity(t *testing.T) {
	requireMeasureFlag(t, "make bench-security")
	const rounds, turn = 31, 400 * time.Millisecond
	atLeader := func(s harness.System) bench.Config {
		return (&peersTurn{system: s}).config(bench.Put, s.Leader(), 64)
	}
	plain := atLeader(&harness.OwnSystem{Cluster: harness.StartCluster(t, harness.Voters)})
	withTLS := harness.NewOwnWithTLS(t, harness.Voters).(*harness.OwnSystem)
	encrypted := atLeader(withTLS)
	encrypted.Addresses, encrypted.TLS = []string{withTLS.HTTPS[withTLS.Leader()]}, &tls.Config{InsecureSkipVerify: true}
	withRules := func(rules int) bench.Config {
		// The default policy is allow, so that the test can find the leader without a token. The
		// requests of the load carry a token and match one of its rules, so the cost of the rules
		// is still measured.
		cfg := atLeader(&harness.OwnSystem{Cluster: harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Extra = []string{"--acl", "--acl-default", "allow"} })})
		cfg.Token = tokenWithRules(t, cfg.Addresses[0], rules)
		return cfg
	}
	loads := []bench.Config{plain, encrypted, withRules(1), withRules(1000)}
	run := (&peersTurn{t: t}).bench
	for _, cfg := range loads {
		cfg.Fill, cfg.WarmUp, cfg.Count = true, peersWarmUp/2, 1
		run(cfg)
	}
	fmt.Print("\n| | TLS | a token | with 1,000 rules |\n|---|--:|--:|--:|\n")
	for _, op := range []bench.Op{bench.Put, bench.Get} {
		ratios := make([][]float64, len(loads))
		for round := range uint64(rounds) {
			perSecond := make([]float64, len(loads))
			for _, i := range rand.Perm(len(loads)) {
				cfg := loads[i]
				cfg.Mix, cfg.Seed, cfg.WarmUp, cfg.Duration = bench.Mix{op: 1}, round+1, turn/2, turn
				o := run(cfg).Operations[0]
				if failed := harness.Failures(op.String(), o); failed != nil {
					t.Fatal(failed)
				}
				perSecond[i] = o.PerSecond
			}
			for i := range loads {
				ratios[i] = append(ratios[i], perSecond[i]/perSecond[0])
			}
		}
		fmt.Printf("| %s |", op)
		for _, of := range ratios[1:] {
			slices.Sort(of)
			fmt.Printf(" %.2f (%.2f to %.2f) |", median(of), of[rounds/4], of[rounds*3/4])
		}
		fmt.Println()
	}
}

// tokenWithRules bootstraps ACLs and returns a token that may write the benchmark keys. The token's
// policy has the given number of rules.
func tokenWithRules(t *testing.T, address string, rules int) string {
	var token struct{ SecretID string }
	put := func(path, body string) {
		harness.DoJSON(t, harness.Request(t, http.MethodPut, "http://"+address+"/v1/acl/"+path+"?token="+token.SecretID, body), &token)
	}
	var text strings.Builder
	for i := range rules - 1 {
		fmt.Fprintf(&text, "key_prefix \"bench/%d\" { policy = \"write\" }\n", i)
	}
	text.WriteString(`key_prefix "bench/" { policy = "write" }`)
	put("bootstrap", "")
	put("policy", fmt.Sprintf(`{"Name": "load", "Rules": %q}`, text.String()))
	put("token", `{"Description": "load", "Policies": [{"Name": "load"}]}`)
	return token.SecretID
}
