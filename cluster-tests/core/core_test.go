// Package core shows that the core runs without any feature. Its test is a good place to begin reading.
package core

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestCore_ReplicatesFailsOverAndServesThroughACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
		var voters []*member
		for _, name := range voterNames {
			voters = append(voters, start(t, network, name, "home", command.RoleVoter))
		}
		learner := start(t, network, "l1", "shop", command.RoleLearner)
		await(t, "the learner has joined", func() bool { return learner.node.Status().Ready })

		// A put at any node reaches a watcher at the learner.
		index := want(t, learner.do("PUT", "colour", "red"), "true").Header().Get("X-Consul-Index")
		watched := make(chan *httptest.ResponseRecorder, 1)
		go func() { watched <- learner.do("GET", "colour?raw&index="+index, "") }()
		synctest.Wait()
		want(t, voters[0].do("PUT", "colour", "green"), "true")
		want(t, <-watched, "green")

		// The other voters replace a leader that has stopped.
		leader := slices.IndexFunc(voters, func(m *member) bool { return m.node.IsLeader() })
		voters[leader].stop()
		voters = slices.Delete(voters, leader, leader+1)
		want(t, voters[0].do("PUT", "colour", "blue"), "true")
		want(t, learner.do("GET", "colour?raw&consistent", ""), "blue")

		// A learner that is cut off serves its last value, but no consistent read.
		var cut []simnet.Direction
		for _, name := range voterNames {
			cut = append(cut, simnet.Direction{From: name, To: "l1"}, simnet.Direction{From: "l1", To: name})
		}
		network.Block(cut)
		want(t, voters[0].do("PUT", "colour", "yellow"), "true")
		if res := learner.do("GET", "colour?consistent", ""); res.Code < 500 {
			t.Errorf("a consistent read during the cut got %d %s", res.Code, res.Body)
		}
		want(t, learner.do("GET", "colour?raw&stale", ""), "blue")

		network.Block(nil)
		await(t, "the learner has caught up", func() bool { return learner.do("GET", "colour?raw", "").Body.String() == "yellow" })
	})
}

// do sends a request for a key to the member's API.
func (m *member) do(method, target, body string) *httptest.ResponseRecorder {
	res := httptest.NewRecorder()
	m.api.ServeHTTP(res, httptest.NewRequest(method, "http://localhost/v1/kv/"+target, strings.NewReader(body)))
	return res
}

func want(t *testing.T, res *httptest.ResponseRecorder, body string) *httptest.ResponseRecorder {
	t.Helper()
	if res.Code != 200 || strings.TrimSpace(res.Body.String()) != body {
		t.Fatalf("got %d %q, want %q", res.Code, res.Body, body)
	}
	return res
}

// await advances the virtual time until ok returns true.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for began, tick := time.Now(), time.Tick(50*time.Millisecond); !ok(); <-tick {
		if time.Since(began) > time.Minute {
			t.Fatal("waited in vain until " + what)
		}
	}
}
