package applications

import (
	"os/exec"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

func TestRecipe_ServesStaleReadsWithoutAQuorum(t *testing.T) {
	requireSetup(t)
	w := newWorld(t, fault{name: "no-quorum"})
	w.writeHosts()
	w.startHAProxy("recipe", recipeFile)
	get := func(query string) *exec.Cmd {
		return w.command(appHost, "curl", "-fsS", "--noproxy", "*", "--cacert", "cluster/ca.pem", "--resolve", "proxy.test:8501:"+w.ip(proxyHost),
			"-H", "X-Consul-Token: "+w.token, "https://proxy.test:8501/v1/kv/"+appload.WatchedKey+"?raw&"+query)
	}

	lone, others := w.pool[0], w.pool[1:]
	w.Kill(others...)
	w.awaitHAProxy("recipe", nil)
	for range w.pool {
		if value := string(w.output(get("stale"))); value != "0" {
			t.Errorf("a stale read returned %q", value)
		}
	}
	if get("consistent").Run() == nil {
		t.Error("a consistent read succeeded without a quorum")
	}

	// A stale reader must not stay behind when the others form a quorum without its node.
	waiting := get("stale&index=" + string(w.output(indexOf(get("stale")))))
	w.Must(waiting.Start())
	ended := make(chan error, 1)
	go func() { ended <- waiting.Wait() }()
	cutFromVoters(w, w.Cluster, lone)
	if len(ended) > 0 {
		t.Fatalf("a stale blocking query has ended without a change: %v", <-ended)
	}
	for _, n := range others {
		w.Start(n)
	}
	w.awaitHAProxy("recipe", others)
	w.Wait(maxWindow, "the stale reader is disconnected", func() bool { return len(ended) > 0 })
	w.output(get("consistent"))
}

// indexOf makes curl print the index of the response instead of its body.
func indexOf(curl *exec.Cmd) *exec.Cmd {
	curl.Args = append(curl.Args, "-o", "/dev/null", "-w", "%header{X-Consul-Index}")
	return curl
}
