package review_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

var twoEffects = []command.Effect{{Kind: command.EffectBreakLock, Summary: "a"}, {Kind: command.EffectMassDelete, Summary: "b"}}

// servePlan starts a node whose dry runs return plan, or that has none if plan is nil. It counts the deletes.
func servePlan(t *testing.T, plan *command.Plan) *atomic.Int32 {
	deletes := new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch isPlan := strings.HasPrefix(r.URL.Path, "/v1/plan/"); {
		case isPlan && plan == nil:
			w.Header().Set("X-Holdfast-Error", "unknown_path")
			w.WriteHeader(http.StatusNotFound)
		case isPlan:
			_ = json.NewEncoder(w).Encode(plan)
		case r.Method == http.MethodDelete:
			if r.URL.Query().Has("allow") { // Without it, Consul's routes would not check the effects again.
				deletes.Add(1)
			}
			_, _ = io.WriteString(w, "true")
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(s.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	return deletes
}

func TestConfirm_DecidesForAScript(t *testing.T) {
	plan := &command.Plan{Effects: twoEffects}
	for name, c := range map[string]struct {
		plan   *command.Plan
		flags  string
		status int
		text   string
	}{
		"no effects":     {&command.Plan{}, "", 0, "!warning"},
		"effects":        {plan, "", 1, "--allow break-lock,mass-delete"},
		"yes":            {plan, "--yes", 1, "effect: mass-delete"},
		"partly allowed": {plan, "--allow mass-delete", 1, "!effect: mass-delete"},
		"allowed":        {plan, "--allow mass-delete --allow break-lock", 0, "!warning"},
		"with --all":     {plan, "--all --allow break-lock", 0, "!warning"},
		"unknown kind":   {plan, "--allow everything", 1, "mass-delete"},
		"json":           {plan, "--json", 1, `"Kind":"break-lock"`},
		"no dry run":     {nil, "", 0, "could not check"},
	} {
		t.Run(name, func(t *testing.T) {
			deletes := servePlan(t, c.plan)
			clitest.WantParts(t, clitest.Run(t, "", strings.Fields("kv delete --recurse app "+c.flags)...), c.status, c.text)
			if got := int(deletes.Load()); got != 1-c.status {
				t.Errorf("sent %d deletes", got)
			}
		})
	}
}

func TestConfirm_PrintsACommandLineThatWorks(t *testing.T) {
	servePlan(t, &command.Plan{Effects: twoEffects})
	const prefix = "-it's  $a; b"
	_, line, _ := strings.Cut(clitest.Run(t, "", "kv", "delete", "--recurse", "--reason", "", "--", prefix).Err, "run: holdfast ")
	words, err := exec.Command("sh", "-c", `printf '%s\n' `+line).Output()
	if err != nil {
		t.Fatal(line, err)
	}
	clitest.Run(t, "", strings.Split(strings.TrimSpace(string(words)), "\n")...).WantResult(t, 0, prefix)
}

func TestTypedWords_HidesSecrets(t *testing.T) {
	for _, line := range []string{
		"--token hush", "--token=hush", "-token hush", "--to-token=hush", "--secret hush",
		"etcd://root:hush@host/a", "--to=https://hush@host/a", "--to https://host/a?dc=1&token=hush",
	} {
		cmd := new(cobra.Command)
		cmd.SetContext(context.WithValue(t.Context(), cliutil.ArgsKey{}, strings.Fields(line)))
		if got := strings.Join(cliutil.TypedWords(cmd), " "); strings.Contains(got, "hush") || !strings.Contains(got, "SECRET") {
			t.Errorf("%s is shown as %s", line, got)
		}
	}
}

func TestAllow_CompletesKinds(t *testing.T) {
	clitest.WantLine(t, "__complete kv mv --allow expose,wi", 0, "expose,withdraw\n")
}
