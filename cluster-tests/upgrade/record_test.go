package upgrade

import (
	"encoding/json"
	"flag"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var record = flag.String("record", "", "write the sample of the release with this commit to testdata")

// answer is a response in a sample's answers.json.
type answer struct {
	Index string
	Body  any
}

func sampleOf(commit string) string { return "../testdata/killed-" + commit + ".tar.gz" }

// recordSample makes writes whose results depend on the protocol version, and then kills the node, so that a
// later release must replay the last ones from the log.
func recordSample(t *testing.T) {
	c := harness.StartCluster(t, harness.Voters[:1], harness.WithBinary(harness.Release(t, *record)))
	c.SkipFinalCheck = true
	n := c.Nodes[0]
	send := func(method, path, body string) string { // a release may lack the route
		status, reply := c.StatusOf(n, method, path, body)
		t.Logf("%s %s: %d %s", method, path, status, reply)
		return reply
	}
	newSession := func() string {
		var s struct{ ID string }
		c.Must(json.Unmarshal([]byte(send("PUT", "/v1/session/create", `{"TTL":"24h"}`)), &s))
		return s.ID
	}
	for _, round := range []string{"a", "b"} { // the first round raises the rules step by step
		holder, waiter := newSession(), newSession()
		send("PUT", "/v1/kv/"+round+"/plain?flags=7", "value")
		send("PUT", "/v1/kv/"+round+"/count?incr=2", "")
		send("PUT", "/v1/kv/"+round+"/consul?acquire="+holder, "held")
		send("PUT", "/v1/lock/"+round+"/queued?session="+holder, "held")
		send("PUT", "/v1/kv/"+round+"/expiring?ttl=24h", "value")
		for _, key := range []string{"/consul", "/queued"} {
			send("DELETE", "/v1/kv/"+round+key, "")
			send("PUT", "/v1/kv/"+round+key+"?acquire="+waiter, "taken")
		}
		send("PUT", "/v1/deploy/"+round+"/app/", `{"Keys":[{"Key":"port","Value":"NDI=","Flags":72700000},{"Key":"gone"}]}`)
		send("DELETE", "/v1/kv/"+round+"/app/gone", "")
		send("PUT", "/v1/session/destroy/"+holder, "")
	}

	answers := map[string]answer{}
	for _, path := range []string{"/v1/kv/a/?recurse", "/v1/kv/b/?recurse", "/v1/session/list", "/v1/history/a/queued", "/v1/history/b/consul"} {
		_, body, header, err := harness.Call(t.Context(), n, http.MethodGet, path, nil)
		c.Must(err)
		a := answer{Index: header.Get("X-Consul-Index")}
		c.Must(json.Unmarshal(body, &a.Body))
		answers[path] = a
	}
	c.Kill(n)

	encoded, err := json.MarshalIndent(answers, "", "\t")
	c.Must(err)
	c.Must(os.WriteFile(filepath.Join(c.Dir, "answers.json"), encoded, 0o644))
	c.Must(os.Rename(n.Data, filepath.Join(c.Dir, "data")))
	if out, err := exec.Command("tar", "czSf", sampleOf(*record), "-C", c.Dir, "data", "answers.json").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
