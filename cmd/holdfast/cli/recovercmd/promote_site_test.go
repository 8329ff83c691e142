package recovercmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestPrintPlan_SaysThatTheSeedLacksHistory(t *testing.T) {
	for seed, want := range map[string]bool{"l1": true, "l2": false} {
		var out strings.Builder
		err := printPlan(&out, &command.PromotionPlan{Seed: seed, Members: []command.Standing{{Name: "l1", HistoryFrom: 542}, {Name: "l2"}}})
		if err != nil || strings.Contains(out.String(), "history before revision 542") != want {
			t.Errorf("%v:\n%s", err, &out)
		}
	}
}

func TestPrintPlan_WarnsThatRestrictionsMayBeLost(t *testing.T) {
	var out strings.Builder
	if err := printPlan(&out, &command.PromotionPlan{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"ACL tokens", "lockouts", "revocations", "site policies", "Repeat"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the plan does not mention %q:\n%s", want, &out)
		}
	}
}

func TestPromoteSite_SaysThatLocksStayPaused(t *testing.T) {
	for _, c := range []struct {
		given, want string
		status      int
	}{
		{"plan", command.LocksStayPaused, 0},
		{"outdated", "another plan", 1},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if text := r.URL.Query().Get("confirm"); text == "" || text == "plan" {
				fmt.Fprint(w, `{"Site":"east","Confirm":"plan"}`)
				return
			}
			w.Header().Set("X-Holdfast-Error", "plan_changed")
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"error":"plan_changed","message":"another plan"}`)
		}))
		r := clitest.Run(t, "", "operator", "promote-site", "east", "--wait", "0", "--confirm", c.given, "--http-addr", node.URL)
		if r.Status != c.status || !strings.Contains(r.Err, c.want) {
			t.Errorf("%+v: %+v", c, r)
		}
		node.Close()
	}
}

func TestPrintPlan_RestartedMemberIsCutOff(t *testing.T) {
	var out strings.Builder
	plan := command.PromotionPlan{Members: []command.Standing{{Name: "e1", Reachable: true, CutOff: "never"}}}
	if err := printPlan(&out, &plan); err != nil || !strings.Contains(out.String(), "since its start") {
		t.Errorf("%q, %v", &out, err)
	}
}
