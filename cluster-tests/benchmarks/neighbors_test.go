package benchmarks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
)

// teamRate is the rate limit of a team in the guide.
const teamRate = 200

// teamClient sends plain HTTP requests with one token, and never retries.
type teamClient struct {
	addr, token string
	http        *http.Client
}

// teamRequest is a method and a path, a body, and an optional idempotency key.
type teamRequest struct{ line, body, once string }

func newTeamClient(n *harness.Node, token string) teamClient {
	return teamClient{n.HTTP, token, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}}
}

// send copies the response to out, and returns its status, or 0 if there is none.
func (c teamClient) send(ctx context.Context, r teamRequest, out io.Writer) int {
	method, path, _ := strings.Cut(r.line, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.addr+"/v1/"+path, strings.NewReader(r.body))
	if err != nil {
		panic(err)
	}
	req.Header.Set("X-Consul-Token", c.token)
	if r.once != "" {
		req.Header.Set("Idempotency-Key", r.once)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(out, res.Body) // a stream ends with its turn
	return res.StatusCode
}

// must sends a request that has to succeed, and returns the ID or the secret in its response, if any.
func (c teamClient) must(t *testing.T, line, body string) string {
	t.Helper()
	var out bytes.Buffer
	if status := c.send(t.Context(), teamRequest{line: line, body: body}, &out); status != http.StatusOK {
		t.Fatalf("%s: %d %.300s", line, status, &out)
	}
	var created struct{ ID, SecretID string }
	_ = json.Unmarshal(out.Bytes(), &created)
	return cmp.Or(created.SecretID, created.ID)
}

// heavyUse is one way to load the cluster. request returns the request number i of a connection.
type heavyUse struct {
	name        string
	connections int
	request     func(connection, i int) teamRequest
}

// heavyUses takes a JWT, five sessions of which the first holds the lock "held", and the index of the key "blob".
func heavyUses(jwt string, sessions []string, index uint64) []heavyUse {
	imports := [2]string{bulkBody("import/", 1900, "A", 2000), bulkBody("import/", 1900, "B", 2000)}
	tiny := [2]string{bulkBody("tiny/", 5000, "A", 4), bulkBody("tiny/", 5000, "B", 4)}
	values := [2]string{strings.Repeat("a", 500_000), strings.Repeat("b", 500_000)}
	var ops []string
	for k := range 128 {
		ops = append(ops, fmt.Sprintf(`{"KV":{"Verb":"set","Key":"txn/%02000d","Value":"eA=="}}`, k))
	}
	txn := "[" + strings.Join(ops, ",") + "]"
	always := func(line, body string) func(int, int) teamRequest {
		return func(int, int) teamRequest { return teamRequest{line: line, body: body} }
	}
	alternate := func(line string, bodies [2]string) func(int, int) teamRequest {
		return func(c, i int) teamRequest { return teamRequest{line: line, body: bodies[(c+i)%2]} }
	}
	watched := func(line string) func(int, int) teamRequest {
		return func(c, i int) teamRequest {
			if c == 0 {
				return teamRequest{line: "PUT kv/hot/k", body: fmt.Sprint(i)}
			}
			return teamRequest{line: line}
		}
	}
	return []heavyUse{
		{"small writes", 16, alternate("PUT kv/small", [2]string{"a", "b"})},
		{"writes of 500 kB", 4, alternate("PUT kv/large", values)},
		{"imports of 3 MB", 4, alternate("PUT bulk/", imports)},
		{"imports of 5,000 small keys", 4, alternate("PUT bulk/", tiny)},
		{"transactions with idempotency keys", 4, func(int, int) teamRequest { return teamRequest{"PUT txn", txn, fmt.Sprint(rand.Uint64())} }},
		{"transactions that write and read 3 MB", 4, always("PUT txn", `[{"KV":{"Verb":"set","Key":"t"}},{"KV":{"Verb":"get-tree","Key":"data/"}}]`)},
		{"copies and deletes of 1,900 keys", 1, func(_, i int) teamRequest {
			return []teamRequest{{line: "DELETE kv/copy/?recurse"}, {line: "PUT copy", body: `{"From":"data/","To":"copy/","Recurse":true}`}}[i%2]
		}},
		{"moves of 1,900 keys", 1, alternate("PUT move", [2]string{`{"From":"left/","To":"right/","Recurse":true}`, `{"From":"right/","To":"left/","Recurse":true}`})},
		{"sessions of 60 kB", 4, always("PUT session/create", `{"Name":"`+values[0][:60_000]+`"}`)},
		{"lists of sessions", 4, always("GET session/list", "")},
		{"logins", 16, always("POST acl/login", `{"AuthMethod":"k8s","BearerToken":"`+jwt+`"}`)},
		{"reads of 500 kB", 4, always("GET kv/blob", "")},
		{"listings of 3 MB", 4, always("GET kv/data/?recurse", "")},
		{"exports of 3 MB", 4, always("GET bulk/data/", "")},
		{"searches without a match", 4, always("GET search/?q=absent&in=values", "")},
		{"lists of changes", 4, always("GET changes/data/?from=1", "")},
		{"plans of an undo", 4, always("GET undo/data/?first_rev=2", "")},
		{"syntax checks of 500 kB", 4, always("POST syntax/yaml", strings.Repeat("- a\n", 125_000))},
		{"transactions that read 3 MB", 4, always("PUT txn", `[{"KV":{"Verb":"get-tree","Key":"data/"}}]`)},
		{"lock waiters with 500 kB", 4, func(c, i int) teamRequest {
			return teamRequest{line: "PUT lock/held?wait=10ms&session=" + sessions[1+c], body: values[i%2]}
		}},
		{"200 blocking queries", 200, always(fmt.Sprint("GET kv/blob?keys&wait=1s&index=", index), "")},
		{"100 streams of a busy key", 101, watched("GET changes/hot/?stream")},
	}
}

func bulkBody(prefix string, keys int, letter string, size int) string {
	var b strings.Builder
	for k := range keys {
		fmt.Fprintf(&b, `{"key":"%s%d","value":"%s"}`+"\n", prefix, k, strings.Repeat(letter, size))
	}
	return b.String()
}

// run makes requests at up to the team's rate until ctx is done, and returns how many have succeeded.
func (u heavyUse) run(ctx context.Context, c teamClient) int64 {
	tick := time.NewTicker(time.Second / teamRate)
	defer tick.Stop()
	var running sync.WaitGroup
	var served atomic.Int64
	for connection := range u.connections {
		running.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				if c.send(ctx, u.request(connection, i), io.Discard) == http.StatusOK {
					served.Add(1)
				}
			}
		})
	}
	running.Wait()
	return served.Load()
}

// percentile99 makes an ordinary team's requests for the given time, and returns the 99th percentile of their latency.
func (c teamClient) percentile99(t *testing.T, length time.Duration) float64 {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	var took []float64
	for end := time.Now().Add(length); time.Now().Before(end); <-tick.C {
		unique := fmt.Sprint(rand.Uint64())
		r := []teamRequest{{line: "PUT kv/app/k", body: unique}, {line: "GET kv/app/?recurse&consistent"}, {line: "PUT kv/app/n?incr=1", once: unique}}[len(took)%3]
		began := time.Now()
		if status := c.send(t.Context(), r, io.Discard); status != http.StatusOK {
			t.Errorf("%s of the other team got the status %d", r.line, status)
		}
		took = append(took, time.Since(began).Seconds())
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// trickle makes an almost idle team's requests, which are a write and a read each second, until ctx is done.
func (c teamClient) trickle(ctx context.Context, t *testing.T) {
	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		r := []teamRequest{{line: "PUT kv/flag", body: fmt.Sprint(rand.Uint64())}, {line: "GET kv/flag"}}[i%2]
		if status := c.send(t.Context(), r, io.Discard); status != http.StatusOK {
			t.Errorf("%s of the almost idle team got the status %d", r.line, status)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// neighbors is a cluster with the data of a heavy team, and another team.
type neighbors struct {
	uses     []heavyUse
	newHeavy func() teamClient // with a new token, so that each turn includes its burst
	other    teamClient
}

func startNeighbors(t *testing.T) neighbors {
	issuer := logintest.New("")
	server := httptest.NewUnstartedServer(issuer)
	issuer.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) {
		// A team at full speed would soon use up its share of the default sizes.
		c.Extra = []string{"--acl", "--acl-default", "allow", "--history-bytes", "16GiB", "--session-bytes", "1GiB", "--idempotency-bytes", "4GiB"}
	})
	leader := c.WaitLeader()
	admin := newTeamClient(leader, newTeamClient(leader, "").must(t, "PUT acl/bootstrap", ""))
	admin.must(t, "PUT acl/policy", `{"Name":"team"}`)
	admin.must(t, "PUT acl/auth-method", fmt.Sprintf(`{"Name":"k8s","Type":"jwt","TokenRateLimit":%d,"Config":{"OIDCDiscoveryURL":%q,"BoundAudiences":[%q],"JWTSupportedAlgs":["ES256"]}}`,
		teamRate, issuer.URL, logintest.Audience))
	admin.must(t, "PUT acl/binding-rule", `{"AuthMethod":"k8s","BindType":"policy","BindName":"team"}`)
	admin.must(t, "PUT bulk/a/", bulkBody("data/", 1900, "A", 2000)+bulkBody("left/", 1900, "A", 2000))
	_, blob, err := harness.ClientOf(t, leader).Put(t.Context(), "a/blob", make([]byte, 500_000))
	c.Must(err)
	holder, sessions := newTeamClient(leader, admin.must(t, "PUT acl/token", `{"Root":"a/"}`)), make([]string, 5)
	for i := range sessions {
		sessions[i] = holder.must(t, "PUT session/create", "")
	}
	for range 50 { // for the lists of sessions
		holder.must(t, "PUT session/create", `{"Name":"`+strings.Repeat("a", 60_000)+`"}`)
	}
	holder.must(t, "PUT lock/held?session="+sessions[0], "")
	other := newTeamClient(leader, admin.must(t, "PUT acl/token", `{"Root":"b/"}`))

	return neighbors{other: other, uses: heavyUses(issuer.JWT("a", nil), sessions, blob.Index), newHeavy: func() teamClient {
		return newTeamClient(leader, admin.must(t, "PUT acl/token", fmt.Sprintf(`{"Root":"a/","RateLimit":%d}`, teamRate)))
	}}
}

// latency returns the other team's 99th percentile, with or without the heavy use.
func (n neighbors) latency(t *testing.T, use heavyUse, with bool) float64 {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if with {
		heavy := n.newHeavy()
		running.Go(func() {
			if use.run(ctx, heavy) == 0 {
				t.Error("no request of the heavy team has succeeded")
			}
		})
	}
	return n.other.percentile99(t, 2*time.Second)
}

// speed returns the heavy team's requests per second, with or without an almost idle team.
func (n neighbors) speed(t *testing.T, use heavyUse, with bool) float64 {
	const turn = 1500 * time.Millisecond
	heavy := n.newHeavy()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithTimeout(t.Context(), turn)
	defer stop()
	if with {
		running.Go(func() { n.other.trickle(ctx, t) })
	}
	served := use.run(ctx, heavy)
	if served == 0 {
		t.Error("no request of the heavy team has succeeded")
	}
	return float64(served) / turn.Seconds()
}

// TestMeasureNeighbors measures how much each kind of heavy use by one team, within its limits, delays a busy
// team at the same node, and how much an almost idle team delays the heavy one. Run it with make bench-quotas.
func TestMeasureNeighbors(t *testing.T) {
	requireMeasureFlag(t, "make bench-quotas")
	fmt.Print("\n| Heavy use | Busy team's p99 | Quartiles | Speed beside an idle team | Quartiles |\n|---|--:|--:|--:|--:|\n")
	for i, use := range heavyUses("", nil, 0) {
		t.Run(use.name, func(t *testing.T) {
			n := startNeighbors(t)
			latency := measureRatios(5, func(with bool) float64 { return n.latency(t, n.uses[i], with) })
			speed := measureRatios(7, func(with bool) float64 { return n.speed(t, n.uses[i], with) })
			printRow(use.name, latency, speed)
			if median(latency) > 3 {
				t.Errorf("the busy team's 99th percentile is %.2f times as high, and the target is 3", median(latency))
			}
			if median(speed) < 0.9 {
				t.Errorf("the heavy team keeps %.2f of its speed, and the target is 0.9", median(speed))
			}
		})
	}
}
