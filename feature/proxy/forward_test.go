package proxy_test

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

func TestProxy_RespondsAsANodeDoes(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHomeWithACLs()
		s := startProxy(w, "app", leaderFirst(w)...)
		defer s.stop()
		n.Put("a b/é%", "1")
		n.Put("large", strings.Repeat("x", 200<<10))
		tag := s.do("GET", "/v1/kv/large", "").header.Get("Etag")
		const noSession = "00000000-0000-4000-8000-000000000000"

		for _, r := range [][]string{
			{"GET", "/v1/kv/a%20b/%C3%A9%25", ""},
			{"GET", "/v1/kv/large?stale&raw", ""},
			{"GET", "/v1/kv/large", "", "If-None-Match", tag},
			{"HEAD", "/v1/kv/large?raw", ""},
			{"GET", "/v1/kv/?separator=/&keys&pretty", ""},
			{"GET", "/v1/kv/missing", ""},
			{"GET", "/v1/kv/large?index=1&wait=soon", ""},
			{"GET", "/v1/kv/large?max-stale=1s", ""},
			{"GET", "/v1/kv/large", "", "X-Consul-Token", ""},
			{"GET", "/v1/kv/large", "", "X-Consul-Token", noSession},
			{"GET", "/v1/kv/large?raw&token=" + w.Token, "", "X-Consul-Token", ""},
			{"GET", "/v1/kv/large?raw", "", "X-Consul-Token", "", "Authorization", "Bearer " + w.Token},
			{"GET", "/v1/kv/large", "", "X-Consul-Namespace", "other"},
			{"GET", "/v1/kv/large", "", "X-Holdfast-Min-Index", "many"},
			{"PUT", "/v1/kv/large?cas=1", "x"},
			{"PUT", "/v1/kv/large?cas=1&strict", "x"},
			{"PUT", "/v1/kv/large", "x", "If-Match", `"1"`},
			{"PUT", "/v1/kv/large?acquire=" + noSession, "x"},
			{"PUT", "/v1/kv/large?incr=1", ""},
			{"PUT", "/v1/kv/large", strings.Repeat("x", 600<<10)},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"large"}}]`},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"missing"}}]`},
			{"PUT", "/v1/session/renew/" + noSession, ""},
			{"PUT", "/v1/lock/large", "", "Idempotency-Key", "a"},
			{"PUT", "/v1/bulk/", "{"},
			{"GET", "/v1/bulk/a", ""},
			{"GET", "/v1/changes/?stream&limit=1", ""},
			{"GET", "/v1/changes/none?stream=false&from=1", ""},
			{"GET", "/v1/status/leader", ""},
			{"GET", "/v1/nothing", ""},
			{"POST", "/v1/kv/large", ""},
			{"OPTIONS", "/v1/kv/large", ""},
			{"GET", "/", "", "Accept", "text/html"},
			{"GET", "/ui/", "", "Accept", "text/html"},
			{"PUT", "/v1/kv/large", "x", "Origin", "http://elsewhere.test"},
		} {
			for _, accept := range []string{"*/*", "application/json"} {
				header := append([]string{"Accept", accept}, r[3:]...)
				want, got := s.at(n).do(r[0], r[1], r[2], header...), s.do(r[0], r[1], r[2], header...)
				if slices.Contains(r, "Origin") { // The proxy words this refusal itself.
					s.expect(got, want.status, "cross-origin writes from http://elsewhere.test are not allowed")
					continue
				}
				for _, h := range []response{want, got} {
					for _, varies := range []string{"Date", "X-Request-Id", "X-Holdfast-Staleness", "Content-Length", "Connection", "X-Holdfast-Heartbeat"} {
						h.header.Del(varies)
					}
					if r[0] == "PUT" { // Storing a result creates a revision.
						h.header.Del("X-Consul-Index")
					}
				}
				if got.status != want.status || got.body != want.body || !maps.EqualFunc(got.header, want.header, slices.Equal) {
					t.Errorf("%s %s %q:\n got %d %.200q %v\nwant %d %.200q %v", r[0], r[1], header, got.status, got.body, got.header, want.status, want.body, want.header)
				}
			}
		}
	})
}

func TestProxy_HidesAFailoverFromAllRequests(t *testing.T) {
	underEachFault(t, func(s *site, voters []*agenttest.Host, fault string, fail func()) {
		index := voters[0].Put("idle", "")
		changes := s.stream("GET", "/v1/changes/count?stream")
		idle := s.inBackground(fmt.Sprint("/v1/kv/idle?wait=20s&index=", index))
		woken := s.inBackground(fmt.Sprint("/v1/kv/late?raw&consistent&index=", index))
		session := strings.Split(s.do("PUT", "/v1/session/create", `{"TTL":"10s"}`).body, `"`)[3]

		var clients sync.WaitGroup
		var added atomic.Int64
		end := time.Now().Add(6 * time.Second)
		for _, request := range [][2]string{{"PUT", "/v1/kv/count?incr=1"}, {"PUT", "/v1/kv/count?incr=1"}, {"PUT", "/v1/session/renew/" + session}, {"GET", "/v1/kv/idle"}} {
			clients.Go(func() {
				for ; time.Now().Before(end); time.Sleep(time.Millisecond) { // virtual
					if r := s.do(request[0], request[1], ""); r.status != 200 || r.took > 5*time.Second {
						s.Errorf("%s: %d %q after %v", request[1], r.status, r.body, r.took)
					}
					if strings.Contains(request[1], "incr") {
						added.Add(1)
					}
					if time.Until(end) < 5800*time.Millisecond {
						time.Sleep(100 * time.Millisecond) // virtual
					}
				}
			})
		}
		time.Sleep(100 * time.Millisecond) // virtual
		fail()
		clients.Wait()

		voters[1].Expect("count", fmt.Sprint(added.Load()))
		voters[1].Put("late", "here")
		if fault != "stopped" { // A node that stops responds to its blocking queries.
			s.expect(<-woken, 200, "here")
		}
		if r := <-idle; r.status != 200 || r.took > 22*time.Second || (fault != "stopped" && r.took < 20*time.Second) {
			s.Errorf("a query with a wait of 20 s got %d after %v", r.status, r.took)
		}
		s.Within(5*time.Second, "the stream has each change", func() bool { return int64(strings.Count(changes.String(), "event: put")) == added.Load() })
		if changes.hasEnded() {
			s.Error("the stream has ended")
		}
	})
}

func TestProxy_AppliesAWriteOnceAfterALostResponse(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		s := startProxy(w, "app", w.Voters...)
		defer s.stop()
		s.expect(s.do("PUT", "/v1/kv/count?incr=1", ""), 200, "1")
		w.Net.Block([]simnet.Direction{{From: "n1", To: "app"}})
		s.expect(s.do("PUT", "/v1/kv/count?incr=1", ""), 200, "2")
		w.Voters[0].Expect("count", "2")
	})
}

// A node that thaws may execute the first attempt long after the retry.
func TestProxy_KeepsOnlyTheResultsOfRetriesForLong(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		voters := leaderFirst(w)
		s := startProxy(w, "app", voters[1], voters[0])
		defer s.stop()
		s.expect(s.do("PUT", "/v1/kv/count?incr=1", "", "Idempotency-Key", "own"), 200, "1")
		voters[1].Hang()
		s.expect(s.do("PUT", "/v1/kv/count?incr=1", ""), 200, "2")
		time.Sleep(4 * relay.BriefRetention) // virtual
		voters[1].Process.Resume()
		w.AwaitValue(time.Minute, "count", "2", voters[1])
		s.expect(s.do("PUT", "/v1/kv/count?incr=1", "", "Idempotency-Key", "own"), 200, "1")
		voters[0].Expect("count", "2")
	})
}

func TestProxy_WritesDoNotFillTheStoreOfResults(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.Configure = func(cfg *agent.Config) { cfg.OnceBytes = 8 << 10 }
		n := w.StartHome(1)
		s := startProxy(w, "app", n)
		defer s.stop()
		for i := range 200 { // The store has room for the results of a minute.
			s.expect(s.do("PUT", "/v1/kv/count?incr=1", ""), 200, strconv.Itoa(i+1))
			time.Sleep(time.Second) // virtual
		}
		n.Put("other", "", client.Once())

		for i := range 200 {
			s.expect(s.do("PUT", "/v1/kv/burst?incr=1", ""), 200, strconv.Itoa(i+1))
		}
		s.expect(s.do("PUT", "/v1/kv/burst", "", "Idempotency-Key", "own"), 429, "size limit")
	})
}

func TestProxy_LeavesALearnerThatIsCutOff(t *testing.T) {
	for _, query := range []string{"", "&stale", "&consistent", "polling"} {
		t.Run(query, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n := w.StartHome(1)
				east, west := w.StartLearner("east"), w.StartLearner("west")
				s := startProxy(w, "app", east, west)
				defer s.stop()
				index := n.Put("key", "old", client.Await("all", 0))
				var waiting <-chan response
				if query != "polling" {
					waiting = s.inBackground(fmt.Sprint("/v1/kv/key?raw&index=", index, query))
				}
				w.CutOff("east")
				n.Put("key", "new")
				w.Within(6*time.Second, "the program has the change", func() bool {
					if waiting == nil {
						return s.do("GET", "/v1/kv/key?raw", "").body == "new"
					}
					return (<-waiting).body == "new"
				})
			})
		})
	}
}

func TestProxy_KeepsServingAtAnEdgeThatIsCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHome(1)
		edge := w.StartEdge("shop")
		s := startProxy(w, "app", edge, n)
		defer s.stop()
		index := s.do("PUT", "/v1/kv/key", "old").header.Get("X-Consul-Index")
		waiting := s.inBackground("/v1/kv/key?raw&index=" + index)
		changes, bounded := s.stream("GET", "/v1/changes/?stream"), s.stream("GET", "/v1/changes/?stream&max_stale=8s")
		ofGoClient := s.stream("GET", "/v1/changes/?stream&max_stale=8s", "X-Holdfast-If-Stranded", "wait")
		w.Cut([]*agenttest.Host{edge, s.host}, w.Voters)

		var waited time.Duration // After the stream with max_stale has failed, a read may try the voter first.
		agenttest.Throughout(time.Minute, time.Second, func() {
			r := s.do("GET", "/v1/kv/key?raw", "")
			s.expect(r, 200, "old")
			waited += r.took
		})
		s.expect(s.do("PUT", "/v1/kv/key", "refused"), 500, "No cluster leader")
		if waited > 10*time.Second {
			t.Errorf("the reads took %v in all", waited)
		}
		if !bounded.hasEnded() || !regexp.MustCompile(`event: error\ndata: {"error":"too_stale"`).MatchString(bounded.String()) {
			t.Errorf("the stream with max_stale has:\n%s", bounded)
		}
		if !ofGoClient.hasEnded() || strings.Contains(ofGoClient.String(), "event:") {
			t.Errorf("the stream of a Go client has:\n%s", ofGoClient)
		}
		w.Heal()
		n.Put("key", "new")
		s.expect(<-waiting, 200, "new")
		w.Within(5*time.Second, "the stream has the change", func() bool { return strings.Contains(changes.String(), "event: put") })
	})
}

func TestProxy_ReturnsToItsOwnSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		voters, edge := leaderFirst(w), w.StartEdge("shop")
		shop, home := startProxy(w, "till", edge, voters[0]), startProxy(w, "app", voters[1], voters[2])
		defer shop.stop()
		defer home.stop()
		node := func(s *site) string { return s.do("GET", "/v1/kv/key", "").header.Get("X-Holdfast-Node") }
		staysAt := func(s *site, h *agenttest.Host) {
			agenttest.Throughout(time.Minute, time.Second, func() {
				if got := node(s); got != h.Name {
					t.Fatalf("%s has responded, want %s", got, h.Name)
				}
			})
		}

		w.Cut([]*agenttest.Host{edge, voters[1]}, []*agenttest.Host{voters[0], voters[2]})
		w.Within(time.Minute, "the proxies leave their nodes", func() bool { return node(shop) == voters[0].Name && node(home) == voters[2].Name })
		staysAt(shop, voters[0])
		w.Heal()
		w.Within(time.Minute, "the proxy is back at the edge", func() bool { return node(shop) == edge.Name })
		staysAt(home, voters[2]) // Its site is the same.
	})
}

func TestProxy_ReadsAtACutOffSiteDoNotWaitForWrites(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHome(1)
		edge := w.StartEdge("shop")
		s := startProxy(w, "app", edge, n)
		defer s.stop()
		s.do("PUT", "/v1/kv/key", "value")
		w.Cut([]*agenttest.Host{edge, s.host}, w.Voters)
		time.Sleep(time.Minute) // virtual
		s.do("PUT", "/v1/kv/key", "finds the dead connections")

		refused := make(chan response)
		go func() { refused <- s.do("PUT", "/v1/kv/key", "refused") }()
		agenttest.Throughout(10*time.Second, 100*time.Millisecond, func() {
			if r := s.do("GET", "/v1/kv/key", ""); r.status != 200 || r.took > 10*time.Millisecond {
				t.Errorf("got %d after %v", r.status, r.took)
			}
		})
		s.expect(<-refused, 500, "No cluster leader")
	})
}

func TestProxy_ReadsNeverGoBackForAnyToken(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHome(1)
		east, west := w.StartLearner("east"), w.StartLearner("west")
		s := startProxy(w, "app", east, west)
		defer s.stop()
		n.Put("key", "old", client.Await("all", 0))
		w.CutOff("west")
		s.expect(s.do("PUT", "/v1/kv/key", "new", "X-Consul-Token", "first"), 200, "true")
		east.KillProcess()

		s.expect(s.do("GET", "/v1/kv/key?raw", "", "X-Consul-Token", "second"), 500, "No cluster leader (the read needed the leader")
		s.expect(s.do("PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"key"}}]`), 500, "No cluster leader")
		s.expect(s.do("GET", "/v1/kv/key?raw&stale", ""), 200, "old")
		w.Heal()
		w.AwaitConnected(west)
		s.expect(s.do("GET", "/v1/kv/key?raw", ""), 200, "new")
	})
}

func TestProxy_ReadsIncludeStreamsAndImports(t *testing.T) {
	for name, learn := range map[string]func(s *site){
		"stream": func(s *site) {
			changes := s.stream("GET", "/v1/changes/?stream")
			s.Voters[0].Put("key", "new")
			s.Within(time.Second, "the stream has the change", func() bool { return strings.Contains(changes.String(), "event: put") })
			changes.close()
		},
		"import": func(s *site) { s.expect(s.do("PUT", "/v1/bulk/", `{"key":"key","value":"bmV3"}`), 200, "Index") },
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n := w.StartHome(1)
				s := startProxy(w, "app", n, w.StartLearner("east"))
				defer s.stop()
				n.Put("key", "old", client.Await("all", 0))
				w.CutOff("east")
				learn(s)
				n.KillProcess()
				s.expect(s.do("GET", "/v1/kv/key?raw", ""), 500, "No cluster leader")
			})
		})
	}
}

func TestProxy_SkipsServersThatAreNoNodes(t *testing.T) {
	for _, status := range []int{200, 302, 409, 504} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n, other := w.StartHome(1), &agenttest.Host{Config: agent.Config{HTTP: "other:80"}}
				l, err := w.Net.AddHost("other", "").Begin().Listen(other.Config.HTTP)
				w.Must(err)
				server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })}
				defer server.Close()
				go server.Serve(l)
				s := startProxy(w, "app", other, n)
				defer s.stop()
				s.expect(s.do("PUT", "/v1/kv/count?incr=1", ""), 200, "1")
			})
		})
	}
}

func TestProxy_FailsInBoundedTimeWithoutNodes(t *testing.T) {
	for name, limit := range map[string]time.Duration{"killed": 18 * time.Second, "frozen": 31 * time.Second} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				s := startProxy(w, "app", w.StartHome(1))
				defer s.stop()
				const accept, json = "Accept", "application/json"
				index := s.do("PUT", "/v1/kv/key", "").header.Get("X-Consul-Index")
				waiting, changes := s.inBackground("/v1/kv/key?index="+index, accept, json), s.stream("GET", "/v1/changes/?stream")
				faults[name](w, w.Voters)

				w.Within(limit, "the waiting requests end", func() bool { return len(waiting) > 0 && changes.hasEnded() })
				s.expect(<-waiting, 500, `"error":"unreachable"`)
				for _, request := range [][2]string{{"PUT", "kv/key"}, {"GET", "kv/key"}, {"GET", "bulk/"}, {"GET", "proxy/follow/"}, {"POST", "proxy/lock/key?try"}} {
					r := s.do(request[0], "/v1/"+request[1], "", accept, json)
					if r.status != 500 || r.took > limit || !regexp.MustCompile(`"error":"(unreachable|outcome_unknown)"`).MatchString(r.body) {
						t.Errorf("%s: %d %s after %v", request, r.status, r.body, r.took)
					}
				}
				s.expect(s.do("GET", "/healthz", ""), 200, "ok")
			})
		})
	}
}

func TestProxy_KeepsCallersApart(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHomeWithACLs()
		s := startProxy(w, "app", n)
		defer s.stop()
		policy, _, err := n.KV().PutPolicy(w.Ctx, client.Policy{Name: "narrow", Rules: `key_prefix "open" { policy = "read" }`})
		w.Must(err)
		narrow, _, err := n.KV().PutToken(w.Ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
		w.Must(err)
		s.expect(s.do("GET", "/v1/proxy/follow/", "", "X-Consul-Token", narrow.SecretID), 403, "may not read all keys")
		partial := s.stream("GET", "/v1/proxy/follow/?partial", "X-Consul-Token", narrow.SecretID)
		other := n.CreateToken("other")
		as := []string{"X-Consul-Token", other.SecretID}
		mine, theirs := s.stream("GET", "/v1/proxy/follow/"), s.stream("GET", "/v1/proxy/follow/", as...)
		theirChanges := s.stream("GET", "/v1/changes/?stream", as...)
		_, err = n.KV().DeleteToken(w.Ctx, other.AccessorID)
		w.Must(err)
		n.Put("secret", "1")
		n.Put("open", "2")
		s.awaitKeys(partial, map[string]string{"open": "2"})

		w.Within(5*time.Second, "only the valid token follows", func() bool {
			return strings.Contains(mine.String(), "secret") && theirs.hasEnded() && theirChanges.hasEnded()
		})
		if strings.Contains(theirs.String()+theirChanges.String(), "secret") || !strings.Contains(theirs.last().Error, "ACL not found") {
			t.Errorf("the deleted token got:\n%s\n%s", theirs, theirChanges)
		}
		for _, target := range []string{"/v1/kv/secret", "/v1/proxy/follow/"} {
			s.expect(s.do("GET", target, "", as...), 403, "ACL not found")
			s.expect(s.do("GET", target, "", "X-Consul-Token", ""), 403, "ermission denied")
		}
	})
}

func TestProxy_RefusesWebPages(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		s := startProxy(w, "app", w.StartHome(1))
		defer s.stop()
		s.expect(s.do("GET", "/v1/kv/?keys", "", "Host", "rebound.test"), 403, "not a known host name")
		s.expect(s.do("POST", "/v1/proxy/lock/key", "", "Origin", "http://elsewhere.test"), 403, "cross-origin")
		s.expect(s.do("GET", "/v1/proxy/lock/key", ""), 404, "POST /v1/proxy/lock/KEY")
		s.expect(s.do("PUT", "/v1/kv/key", "", "Host", "localhost:8500", "Origin", "http://localhost:8500"), 200, "true")
	})
}
