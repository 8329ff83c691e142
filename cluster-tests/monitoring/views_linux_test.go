package monitoring

import (
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// view is one way in which an operator sees the conditions. list returns the code and the subject of each.
type view struct {
	name string
	list func(*monitoredCluster) ([]string, error)
}

var (
	textViews = []view{{"the API", listAPI}, {"doctor", listDoctor}, {"nodes", listCommand("nodes")}, {"status", listCommand("status")}}
	allViews  = slices.Concat(textViews, []view{{"the web UI", listPage}})
)

// awaitViews calls do until each view leads with the given condition, or has none if that is empty.
func (w *monitoredCluster) awaitViews(do func(), leads string, only bool, views ...view) {
	w.T.Helper()
	pace := time.Tick(500 * time.Millisecond)
	for _, v := range views {
		for deadline := time.Now().Add(2 * time.Minute); ; <-pace {
			list, err := v.list(w)
			if err == nil && (strings.Join(list, ",") == leads || (!only && slices.Index(list, leads) == 0)) {
				break
			} else if time.Now().After(deadline) {
				w.T.Fatalf("%s shows %q, want %q: %v", v.name, list, leads, err)
			}
			do()
		}
	}
}

func decodeConditions(body []byte) (list []string, err error) {
	var response struct{ Conditions []command.Condition }
	err = json.Unmarshal(body, &response)
	for _, c := range response.Conditions {
		list = append(list, c.Code+" "+c.Subject)
	}
	return list, err
}

func listAPI(w *monitoredCluster) ([]string, error) {
	_, body, err := harness.Get(w.T.Context(), w.n1, "/v1/conditions")
	if err != nil {
		return nil, err
	}
	return decodeConditions(body)
}

func listCommand(name string) func(*monitoredCluster) ([]string, error) {
	return func(w *monitoredCluster) ([]string, error) {
		out, _, _ := w.Run(time.Minute, w.n1, name, "--json") // the exit status depends on the problem
		return decodeConditions([]byte(out))
	}
}

// listDoctor leaves out doctor's notes and its findings about the test's host.
func listDoctor(w *monitoredCluster) (list []string, err error) {
	out, _, failed := w.Run(time.Minute, w.n1, "doctor", "--json")
	var findings []struct {
		Severity    command.Severity
		Code, Where string
	}
	err = json.Unmarshal([]byte(out), &findings)
	for _, f := range findings {
		if f.Severity != command.SeverityNote && f.Where != "host" {
			list = append(list, f.Code+" "+f.Where)
		}
	}
	if len(list) > 0 && failed == nil {
		err = errors.New("the exit status is 0")
	}
	return list, err
}

var banner = regexp.MustCompile(`data-code="([^"]*)" data-subject="([^"]*)"`)

func listPage(w *monitoredCluster) (list []string, err error) {
	ctx, cancel := context.WithTimeout(w.T.Context(), time.Minute)
	defer cancel()
	page, err := exec.CommandContext(ctx, "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--user-data-dir="+w.Dir+"/browser", "--virtual-time-budget=3000", "--timeout=5000",
		"--dump-dom", "http://"+w.n1.HTTP+"/ui/#/sites/").Output()
	for _, m := range banner.FindAllStringSubmatch(string(page), -1) {
		list = append(list, m[1]+" "+m[2])
	}
	if err == nil && list == nil && !strings.Contains(string(page), `class="notice good`) {
		err = errors.New("the page shows neither a condition nor a healthy cluster")
	}
	return list, err
}
