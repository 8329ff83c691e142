package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/condition"
)

const runbookIntro = `# Alerts

This page lists the Prometheus alerts that ship with Holdfast. To install the rules and the Grafana dashboards, see
[Monitor a cluster](../operate/monitor.md). The rules assume that each cluster is one Prometheus job with "holdfast" in its name.

Most alerts report a [condition](conditions.md), and have its summary and remedy as annotations. They fire once for each subject,
however many nodes report it, and have the labels ~code~, ~subject~ and, if the subject has a location, ~site~.
The other alerts watch trends, clocks and failed scrapes, which only Prometheus can see.
`

const conditionsIntro = `<!-- Generated from internal/condition by ~make monitoring~. Do not edit. -->

# Conditions

A *condition* is one problem of a cluster. ~holdfast doctor~, the web UI and the [alerts](alerts.md) all show the list from
~GET /v1/conditions~. Look up a condition here by its code, or see [Troubleshooting](../recover/troubleshoot.md) for procedures.

A **critical** condition means that requests fail or data is in danger. A **warning** needs an operator, but not at once.
A **note** may be intended. A condition is hidden while one of its causes is present for the same subject, node or site,
or for the whole cluster.
`

const conditionLink = "[`%[1]s`](conditions.md#%[1]s)"

// runbook returns the manual's page about the alerts. Each has a heading, because installed rules link to it.
func (s source) runbook(triggers []trigger) []byte {
	b := fmt.Appendf(nil, "<!-- %s Do not edit. -->\n\n%s", madeFrom, strings.ReplaceAll(runbookIntro, "~", "`"))
	for _, a := range s.Alerts {
		b = fmt.Appendf(b, "\n## %s\n\nSeverity: %s.", a.Name, a.Severity)
		var links []string
		for _, t := range triggers {
			if t.alert.Name == a.Name {
				links = append(links, fmt.Sprintf(conditionLink, t.kind.Code))
			}
		}
		switch {
		case a.Expr == "" && a.Summary != "":
			b = fmt.Appendf(b, " %s", a.Summary)
		case links != nil:
			b = fmt.Appendf(b, " Raised by %s.", strings.Join(links, ", "))
		}
		b = append(b, '\n')
		if a.Expr != "" {
			b = fmt.Appendf(b, "\n- **Fires %s if:** %s\n- **Likely causes:** %s\n- **What to do:** %s\n", after(a.For), a.Summary, a.Cause, a.Remedy)
		}
	}
	return b
}

// conditionsPage returns the manual's page about the kinds of conditions.
func conditionsPage(triggers []trigger) []byte {
	b, area := []byte(strings.ReplaceAll(conditionsIntro, "~", "`")), ""
	for _, k := range condition.Kinds() {
		if k.Area != area {
			b, area = fmt.Appendf(b, "\n## %s\n", prose(k.Area)), k.Area
		}
		b = fmt.Appendf(b, "\n### %s\n\n**%s:** %s.\n\n- **What to do:** %s.\n", k.Code, prose(string(k.Severity)), prose(k.Summary), prose(k.Remedy))
		if len(k.ExplainedBy) > 0 {
			b = fmt.Appendf(b, "- **Hidden by:** %s\n", strings.Join(causesOf(k, "`%s`"), ", "))
		}
		for _, t := range triggers {
			if t.kind != k {
				continue
			}
			title := "Alert"
			if t.matchers == atEdges {
				title = "Alert for an edge"
			}
			b = fmt.Appendf(b, "- **%s:** `%s`, %s\n", title, t.alert.Name, after(t.wait))
		}
	}
	return b
}

func after(wait time.Duration) string {
	if wait == 0 {
		return "immediately"
	}
	return "after " + duration(wait)
}

// prose capitalizes plain text, and escapes it for Markdown.
func prose(text string) string {
	return strings.NewReplacer("*", `\*`, "<", `\<`).Replace(strings.ToUpper(text[:1]) + text[1:])
}
