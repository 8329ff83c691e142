package main

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

type alert struct{ Name, Severity, Expr, For, Summary, Cause, Remedy string }

const (
	runbookURL = "https://github.com/holdfast-db/holdfast/blob/main/" + runbookFile
	madeFrom   = "Generated from deploy/monitoring/source.yaml by `make monitoring`."
)

func (s source) rules() ([]byte, error) {
	var rules []any
	for _, r := range s.Records {
		rules = append(rules, r)
	}
	for _, a := range s.Alerts {
		rules = append(rules, object{
			"alert": a.Name, "expr": a.Expr, "for": cmp.Or(a.For, "0s"), "labels": object{"severity": a.Severity},
			"annotations": object{"summary": a.Summary, "runbook_url": runbookURL + "#" + strings.ToLower(a.Name)},
		})
	}
	b := bytes.NewBufferString("# " + madeFrom + "\n")
	encoder := yaml.NewEncoder(b)
	encoder.SetIndent(2)
	err := encoder.Encode(object{"groups": []object{{"name": "holdfast", "rules": rules}}})
	return b.Bytes(), err
}

const runbookIntro = `# Alerts

This page is the runbook for the Prometheus alerts that ship with Holdfast. Each alert links to its section here.
To install the rules and the Grafana dashboards, see [Monitor a cluster](../guides/monitor.md). The metrics are
described in [Metrics](metrics.md).

The rules assume that each cluster is one Prometheus job, and that the job has "holdfast" in its name.

| Alert | Severity | Meaning |
|---|---|---|
`

// runbook returns the manual's page about the alerts.
func (s source) runbook() []byte {
	b := fmt.Appendf(nil, "<!-- %s Do not edit. -->\n\n%s", madeFrom, runbookIntro)
	for _, a := range s.Alerts {
		b = fmt.Appendf(b, "| [%s](#%s) | %s | %s |\n", a.Name, strings.ToLower(a.Name), a.Severity, a.Summary)
	}
	for _, a := range s.Alerts {
		when := "immediately"
		if a.For != "" {
			when = "after " + a.For
		}
		b = fmt.Appendf(b, "\n## %s\n\n%s\n\n- **Severity:** %s. The alert fires %s.\n- **Likely causes:** %s\n- **What to do:** %s\n\n```promql\n%s\n```\n",
			a.Name, a.Summary, a.Severity, when, a.Cause, a.Remedy, a.Expr)
	}
	return b
}
