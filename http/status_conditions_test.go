package http

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

type fixedConditions []command.Condition

func (f fixedConditions) Conditions(context.Context) command.Conditions {
	return command.Conditions{Conditions: f}
}

func (f fixedConditions) PassiveConditions(context.Context) []command.Condition { return f }

func TestConditions_ShowDetailsByPermission(t *testing.T) {
	s := newGuarded(t)
	s.cfg.Conditions = fixedConditions{
		condition.VoterUnreachable.At(condition.Node("NODE", "home"), ""),
		condition.QuotaFull.At(condition.Named("PREFIX"), ""),
		condition.JobTroubled.At(condition.Named("JOB"), "KEY"),
		condition.TokenUnscoped.At(condition.Named("tokens"), "TOKEN"),
	}
	const agent = `agent_prefix "" { policy = "read" } `
	const doctor = agent + `operator = "read" `
	for rules, visible := range map[string]string{
		readAll:                 "NODE",
		agent:                   "NODE PREFIX",
		doctor:                  "NODE PREFIX JOB",
		doctor + readAll:        "NODE PREFIX JOB KEY",
		doctor + `acl = "read"`: "NODE PREFIX JOB TOKEN",
	} {
		secret, _ := s.token(rules)
		list := ask(t, s, "GET", "/v1/conditions", nil, "X-Consul-Token", secret).Body.String()
		metrics := ask(t, s, "GET", "/metrics", nil, "X-Consul-Token", secret).Body.String()
		if strings.Count(list, `"Code"`) != 4 {
			t.Errorf("%s: conditions are missing from %s", rules, list)
		}
		for _, detail := range []string{"NODE", "PREFIX", "JOB", "KEY", "TOKEN"} {
			if may := strings.Contains(visible, detail); strings.Contains(list, `"`+detail+`"`) != may || (!may && strings.Contains(metrics, detail)) {
				t.Errorf("%s: the visibility of %s is not %v", rules, detail, may)
			}
		}
	}
}

func TestConditionMetric_CapsTheSeriesOfEachCode(t *testing.T) {
	var list fixedConditions
	for i := range 100 {
		list = append(list, condition.SiteUnreachable.At(condition.Site(strconv.Itoa(i)), ""))
	}
	list = append(list, condition.QuotaFull.At(condition.Named("\xff"), ""))
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Conditions = list })
	if got := strings.Count(ask(t, s, "GET", "/metrics", nil).Body.String(), "holdfast_condition{"); got != maxExportedConditions+2 {
		t.Errorf("got %d series", got)
	}
}
