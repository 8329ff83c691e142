package main

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

type alert struct {
	Name, Severity, Expr, For, Summary, Cause, Remedy string
	// Node is set if each series of Expr is about one scraped node.
	Node bool
}

// siteOfNodes has one series with the site of each node, also for a day after the node has gone down.
const siteOfNodes = "topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))"

// expr returns the rule's expression. For a node, it adds the site. The second alternative keeps the alert
// for a node whose site is unknown.
func (a alert) expr() string {
	if !a.Node {
		return a.Expr
	}
	return fmt.Sprintf("((%[1]s) * on (job, instance) group_left (site) %[2]s) or on (job, instance) (%[1]s)", a.Expr, siteOfNodes)
}

// summary returns the text of a notification. It begins with the site if the alert has one.
func (a alert) summary() string {
	if !a.Node && !strings.Contains(a.Expr, "site") {
		return a.Summary
	}
	return "{{ with $labels.site }}Site {{ . }}: {{ end }}" + a.Summary
}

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
			"alert": a.Name, "expr": a.expr(), "for": cmp.Or(a.For, "0s"), "labels": object{"severity": a.Severity},
			"annotations": object{"summary": a.summary(), "runbook_url": runbookURL + "#" + strings.ToLower(a.Name)},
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
An alert about a node or a site has the label "site", and its summary begins with the site's name. The rules
add that label to the expressions below where they lack it.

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
