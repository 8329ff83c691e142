package doctor

import (
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// stubs holds each running node's responses by path.
type stubs map[string]map[string]any

type failure struct {
	status int
	code   string
}

func (s stubs) RoundTrip(r *http.Request) (*http.Response, error) {
	node := s[r.URL.Hostname()]
	if node == nil {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Holdfast-Node", r.URL.Hostname())
	switch body := cmp.Or[any](node[r.URL.Path], failure{http.StatusNotFound, "unknown_path"}).(type) {
	case failure:
		w.Header().Set("X-Holdfast-Error", body.code)
		w.WriteHeader(body.status)
	case string:
		w.WriteString(body)
	default:
		_ = json.NewEncoder(w).Encode(body)
	}
	return w.Result(), nil
}

func healthy() stubs {
	s, sites := stubs{}, []command.Site{{Name: "home", Home: true, Leader: true}}
	for i, mode := range []string{"leader", "voter", "voter", "learner"} {
		name := []string{"n1", "n2", "n3", "e1"}[i]
		sites[0].Servers = append(sites[0].Servers, command.Server{Name: name, HTTP: name + ":8500", State: mode, Leader: i == 0, Voter: i < 3})
		s[name] = map[string]any{
			"/readyz": "ready\n", "/metrics": "holdfast_ready 1\n", "/v1/sites": sites, "/v1/conditions": command.Conditions{}, "/v1/edges": command.Edges{},
			"/v1/agent/self":     `{"Config":{"NodeName":"` + name + `"},"Meta":{"holdfast-cluster":"c"}}`,
			"/v1/replica/status": &command.ReplicaStatus{Running: true, Mode: mode, Status: "level", TLS: &command.TLSState{Name: name, Expires: time.Now().AddDate(1, 0, 0)}},
		}
	}
	return s
}

func (s stubs) status(name string) *command.ReplicaStatus {
	return s[name]["/v1/replica/status"].(*command.ReplicaStatus)
}

func (s stubs) lists(name string, list ...command.Condition) {
	s[name]["/v1/conditions"] = command.Conditions{Conditions: list, Partial: name != "n1"}
	if name != "n1" {
		s.status(name).Status = "cut-off"
	}
}

func withholdsNothing(string) *cliutil.Remote { return nil }

func (s stubs) examine(t *testing.T) Cluster {
	return Examine(t.Context(), []string{"n1:8500", "http://n2:8500", "e1:8500"}, func(address string) (*client.Client, error) {
		return client.New(client.Config{Addresses: []string{address}, HTTP: &http.Client{Transport: s}})
	}, withholdsNothing, time.Minute)
}

func TestDiagnose_GivesOneFindingForEachCause(t *testing.T) {
	var (
		h Host
		s stubs
	)
	down, noQuorum := condition.VoterUnreachable.At(condition.Node("n2", "home"), ""), condition.NoQuorum.At(condition.Cluster, "")
	cutOff := condition.LearnerUnreachable.At(condition.Node("e1", "home"), "")
	for i, scene := range []struct {
		harm func()
		want string
	}{
		{func() {}, ""},
		{func() { h = Host{Node: "n1", InUse: []string{":8500"}} }, ""},
		{func() { h = Host{Node: "till", Edge: true, FreeBytes: 500 << 20, OpenFiles: 1024} }, ""},
		{func() { h = Host{Node: "n4", InUse: []string{":8500"}} }, "host_cannot_listen host, host_disk_unsuitable host, host_open_files_low host"},
		{func() {
			h = Host{Node: "n4", address: "n1:8500", InUse: []string{":8500"}}
			s = stubs{"n1": {"/readyz": "ready\n", "/v1/replica/status": failure{http.StatusForbidden, "forbidden"}}}
		}, "node_not_checked http://n2:8500, node_not_checked e1:8500, check_denied n1:8500"},
		{func() { s["n2"] = nil }, "node_not_checked n2"},
		{func() { s["n2"] = nil; s.lists("n1", down) }, "voter_unreachable n2"},
		{func() { s.lists("n2", noQuorum); s.lists("n1", down) }, "voter_unreachable n2"},
		{func() { s["n1"], s["n3"] = nil, nil; s.lists("n2", noQuorum); s.lists("e1", cutOff) }, "no_quorum cluster"},
		{func() { s = stubs{"e1": s["e1"]}; s.lists("e1", cutOff) }, "no_voter_responds cluster, learner_unreachable e1"},
		{func() { clear(s) }, "no_voter_responds cluster"},
		{func() { s["n2"] = map[string]any{"/readyz": failure{http.StatusServiceUnavailable, "not_ready"}} }, "node_not_serving n2"},
		{func() { s["n2"]["/v1/agent/self"] = `{"Config":{"NodeName":"n2"},"Meta":{"holdfast-cluster":"d"}}` }, "clusters_differ n2"},
		{func() { s["n2"]["/metrics"] = "# TYPE holdfast_time_seconds gauge\nholdfast_time_seconds 1e9\n" }, "host_clock_differs n2"},
	} {
		h, s = Host{}, healthy()
		scene.harm()
		var found []string
		for _, f := range Diagnose(h, s.examine(t)) {
			found = append(found, f.Code+" "+f.Where)
		}
		if got := strings.Join(found, ", "); got != scene.want {
			t.Errorf("scene %d: got %q, want %q", i, got, scene.want)
		}
	}
}

func TestRedact_RemovesKeyNames(t *testing.T) {
	s := healthy()
	s.lists("n1", condition.QuotaFull.At(condition.Named("private/"), "private/ is full"), command.Condition{Code: "newer", Subject: "private"})
	s["n1"]["/v1/edges"] = `{"Edges":[{"Name":"till","Problem":"private"}]}`
	own := s.status("n1")
	own.WithheldKeys, own.Damaged, own.Edge = "private", []command.Corruption{{From: "private"}}, &command.EdgeState{Subset: command.Subset{"private"}}
	c := s.examine(t)
	c.redact()
	facts, _ := json.Marshal(c)
	text := examination{findings: Diagnose(Host{}, c)}.String() + string(facts) + namingSeries.ReplaceAllString("holdfast_condition{subject=\"private/\"} 1\n", "")
	if strings.Contains(text, "private") || !strings.Contains(text, "quota_full") {
		t.Error(text)
	}
}
