package http

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestTraffic_TimesOnlyKeyRequestsThatDoNotWait(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n)
	want(t, ask(t, s, "GET", "/v1/agent/traffic", nil), 200, `{"Node":"`+n.status.Name+`","Samples":[]}`)
	ask(t, s, "PUT", "/v1/kv/a", "v")
	ask(t, s, "GET", "/v1/kv/a?index=0", nil)
	ask(t, s, "PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"a"}}]`)
	ask(t, s, "GET", "/v1/kv/a?index=1&wait=1ms", nil)
	ask(t, s, "PUT", "/v1/kv/a?await=all&wait=1ms", "v")
	ask(t, s, "GET", "/v1/bulk/", nil)
	ask(t, s, "GET", "/healthz", nil)
	n.operatorErr = command.ErrPaused
	ask(t, s, "GET", "/v1/replicas", nil)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(canceled, "GET", "/v1/replicas", nil))
	s.traffic.sample(time.Unix(90, 0), time.Unix(100, 0))

	var got struct{ Samples []trafficSample }
	w := ask(t, s, "GET", "/v1/agent/traffic", nil)
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || len(got.Samples) != 1 {
		t.Fatalf("%s: %v", w.Body, err)
	}
	sample := got.Samples[0]
	sample.P50, sample.P99 = 0, 0
	if want := (trafficSample{Time: 100, Seconds: 10, Requests: 9, Errors: 2, Timed: 3}); sample != want {
		t.Errorf("got %+v, want %+v", sample, want)
	}
}

func TestTraffic_KeepsPercentilesForAnHour(t *testing.T) {
	var tr traffic
	for ms := range time.Duration(99) {
		tr.addLatency((ms + 1) * time.Millisecond)
	}
	tr.addLatency(time.Hour)
	at := func(i int) time.Time { return time.Unix(0, 0).Add(time.Duration(i) * trafficEvery) }
	tr.sample(at(0), at(1))
	if s := tr.history()[0]; s.P50 < .050 || s.P50 > .055 || s.P99 < .099 || s.P99 > .109 {
		t.Errorf("got %+v, want percentiles just above 50 ms and 99 ms", s)
	}
	for i := 1; i <= trafficSamples; i++ {
		tr.sample(at(i), at(i+1))
	}
	if all := tr.history(); len(all) != trafficSamples || all[0] != (trafficSample{Time: 20, Seconds: 10}) {
		t.Errorf("got %d samples, starting with %+v", len(all), all[0])
	}
}
