package rolloutcmd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

const startLine = "rollout start --from release --to shops/{site} --sites shop-*"

// lost stands for a response that does not arrive.
type lost struct{}

// serve starts a node that gives the responses in turn and repeats the last. An int is an error status.
// The channel receives the rollouts that the node is asked to start.
func serve(t *testing.T, responses ...any) <-chan command.RolloutSpec {
	var requests atomic.Int32
	specs := make(chan command.RolloutSpec, 10)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/rollouts/plan" { // a plan uses up no response
			plan, ok := responses[0].(command.Rollout)
			if !ok {
				plan = rollout(command.RolloutPlanned)
			}
			_ = json.NewEncoder(w).Encode(plan)
			return
		}
		if r.URL.Path == "/v1/plan/rollouts" {
			var plan command.Plan
			first, _ := responses[0].(command.Rollout)
			if first.Discards != "" {
				plan.Note(command.EffectOverwrite, "own keys", first.Discards)
			}
			for _, hazard := range first.Hazards {
				plan.Add(command.Effect{Kind: command.EffectMassDelete, Summary: hazard})
			}
			_ = json.NewEncoder(w).Encode(plan)
			return
		}
		var spec command.RolloutSpec
		if r.URL.Path == "/v1/rollouts" && json.NewDecoder(r.Body).Decode(&spec) == nil {
			specs <- spec
		}
		response := responses[min(int(requests.Add(1)), len(responses))-1]
		switch status := response.(type) {
		case lost:
			panic(http.ErrAbortHandler)
		case int:
			w.WriteHeader(status)
			code := map[int]string{400: "bad_request", 403: "forbidden", 404: "unknown_path", 503: "no_leader"}[status]
			response = map[string]string{"error": code, "message": http.StatusText(status)}
		}
		_ = json.NewEncoder(w).Encode(response)
	}))
	t.Cleanup(node.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", node.Listener.Addr().String())
	return specs
}

func rollout(state command.RolloutState) command.Rollout {
	return command.Rollout{ID: "r1", From: "release/", To: "shops/{site}/", Sites: []string{"shop-*"}, State: state, Wave: 1}
}

func TestRollout_SucceedsOnlyWithTheResultThatWasAskedFor(t *testing.T) {
	running, complete, rolledBack := rollout(command.RolloutRunning), rollout(command.RolloutComplete), rollout(command.RolloutRolledBack)
	halted, replaced := rolledBack, complete
	halted.Halted, halted.Reason, replaced.Created = true, "shop-7 failed: \x1b[2J\nbad", time.Unix(1, 0)
	unconfirmed := rolledBack
	unconfirmed.Unconfirmed, unconfirmed.Reason = 1, "not yet confirmed at shop-8"
	partly := rolledBack
	partly.Inexact, partly.Reason = true, "rolled back by an operator; check the keys at shop-7"
	for name, c := range map[string]struct {
		line      string
		responses []any
		status    int
		text      string
	}{
		"failover":           {startLine, []any{running, 503, lost{}, complete}, 0, "r1 is complete"},
		"halted":             {startLine, []any{running, halted}, 1, `shop-7 failed: \u001b[2J\nbad`},
		"halted with JSON":   {startLine + " --json", []any{halted}, 1, `"Halted": true`},
		"rolled back":        {"rollout status r1 --follow", []any{rolledBack}, 1, "is rolled back"},
		"detached":           {startLine + " --detach", []any{running}, 0, "started rollout r1"},
		"revoked token":      {startLine, []any{running, 403}, 1, "may still be running"},
		"replaced":           {startLine, []any{running, replaced}, 1, "is unknown"},
		"used ID":            {startLine + " --id r1", []any{[]any{complete}}, 1, "already exists"},
		"lost rejection":     {startLine, []any{lost{}, 400, 404}, 1, "Bad Request"},
		"unknown outcome":    {startLine, []any{lost{}, 403}, 1, "may have taken effect"},
		"lost approval":      {"rollout approve r1", []any{lost{}, running}, 2, "may or may not"},
		"lost rollback":      {"rollout rollback r1", []any{lost{}, 400, rollout(command.RolloutRollingBack), rolledBack}, 0, "r1 is rolled back"},
		"confirmed later":    {"rollout rollback r1", []any{unconfirmed, rolledBack}, 0, "r1 is rolled back"},
		"failed later":       {"rollout rollback r1", []any{unconfirmed, partly}, 1, "shop-7"},
		"never confirmed":    {"rollout rollback r1 --wait 1ms", []any{unconfirmed}, 1, "shop-8"},
		"partial rollback":   {"rollout rollback r1", []any{partly}, 1, "shop-7"},
		"unconfirmed delete": {"rollout delete r1", []any{complete}, 1, "--yes"},
		"delete":             {"rollout delete r1", []any{rolledBack, true}, 0, "deleted"},
		"empty ID":           {`rollout status ""`, []any{complete}, 1, "not a valid ID"},
		"nothing to follow":  {"rollout status --follow", []any{complete}, 1, "need the ID"},
		"no reports":         {startLine + " --min-reports 0", []any{complete}, 1, "from 1 to 100"},
		"empty wave":         {startLine + " --waves ,100%", []any{complete}, 1, "--waves is empty"},
		"empty segment":      {"rollout start --from a// --to {site} --sites a", []any{complete}, 1, "unset shell variable"},
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, c.responses...)
			clitest.WantLine(t, c.line, c.status, c.text)
		})
	}
}

func TestStart_RepeatsALostRequestWithTheSameID(t *testing.T) {
	specs := serve(t, lost{}, 400, rollout(command.RolloutComplete))
	clitest.WantLine(t, startLine, 0, "is complete")
	if len(specs) != 2 {
		t.Fatalf("got %d requests, want 2", len(specs))
	}
	if a, b := <-specs, <-specs; a.ID == "" || a.ID != b.ID || a.From != "release/" || a.To != "shops/{site}/" {
		t.Errorf("got %+v and %+v", a, b)
	}
}

func TestFollow_ApprovesOnlyAnUnchangedRelease(t *testing.T) {
	changed, complete := rollout(command.RolloutAwaitingApproval), rollout(command.RolloutComplete)
	unchanged, paused := changed, rollout(command.RolloutPaused)
	unchanged.Unchanged, paused.Unchanged = true, true
	// An approval uses up a response. The status 400 fails the command if it answers any other request.
	for name, c := range map[string]struct {
		line      string
		responses []any
		status    int
	}{
		"start":           {startLine + " --manual", []any{unchanged, 400, unchanged, 400, complete}, 0},
		"start with JSON": {startLine + " --manual --json", []any{unchanged, 400, complete}, 0},
		"status":          {"rollout status r1 --follow", []any{unchanged, 400, complete}, 0},
		"changed":         {startLine + " --manual", []any{changed, 400, complete}, 1},
		"paused":          {startLine + " --manual", []any{paused, 400, complete}, 1},
		"read-only token": {"rollout status r1 --follow", []any{unchanged, 403, unchanged, complete, 400}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, c.responses...)
			clitest.WantLine(t, c.line, c.status, "")
		})
	}
}

func TestStart_SaysThatAnInterruptedRolloutContinues(t *testing.T) {
	serve(t, rollout(command.RolloutAwaitingApproval))
	p := clitest.StartProcess(t, strings.Fields(startLine)...)
	p.Await("holdfast rollout approve r1")
	if err := p.Cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	p.WantExit(2, "interrupted, but rollout r1 continues")
}

func TestRollout_SummarizesAThousandSites(t *testing.T) {
	r := rollout(command.RolloutRunning)
	for i := range 1000 {
		r.Targets = append(r.Targets, command.RolloutTarget{Site: fmt.Sprint("shop-", i), Wave: 1, State: command.SiteApplied, Deletes: 2})
	}
	r.Targets[999].State, r.Targets[999].Reason, r.Hazards = command.SiteFailed, "a\nb", []string{"most keys are deleted"}
	for i := 900; i < 999; i++ {
		r.Targets[i].State = command.SiteSkipped
	}
	specs := serve(t, r)
	clitest.WantParts(t, clitest.Run(t, "", "rollout", "status", "r1"), 0, "1 failed, 99 skipped, 900 applied", "REASON shop-999", `a\nb`, "shop-998", "900 more", "!shop-500")
	clitest.WantLine(t, "rollout status r1 --all", 0, "shop-500")
	clitest.WantLine(t, startLine+" --dry-run", 1, "995 more").WantResult(t, 1, "2,000", "most keys are deleted")
	if len(specs) > 0 {
		t.Error("the dry run has started a rollout")
	}
}

func TestStart_ObjectsToDiscardingASitesOwnKeys(t *testing.T) {
	r := rollout(command.RolloutComplete)
	r.Discards = "shops/shop-1/own"
	specs := serve(t, r)
	clitest.WantLine(t, startLine, 1, r.Discards)
	if len(specs) > 0 {
		t.Error("the rollout has started")
	}
	clitest.WantLine(t, startLine+" --force", 0, "is complete")
}
