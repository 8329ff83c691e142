package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// alert is an alert name with its labels. source.yaml explains the fields.
type alert struct {
	Name, Severity, Subject, Join, Edges string
	Node                                 bool
	Expr, Summary, Cause, Remedy         string
	For                                  time.Duration
}

// trigger says that a kind of condition raises an alert.
type trigger struct {
	kind     *condition.Kind
	alert    alert
	wait     time.Duration
	matchers string // further label matchers, each after a comma
}

const (
	// source.yaml records these two series.
	conditions = "job_subject:holdfast_condition:max"
	nodes      = "instance:holdfast_node:info"

	atEdges, atMembers = `, edge="true"`, `, edge=""`

	repositoryURL = "https://github.com/holdfast-db/holdfast/blob/main/"
	madeFrom      = "Generated from deploy/monitoring/source.yaml by `make monitoring`."
)

var generalAlerts = map[command.Severity]string{command.SeverityCritical: "HoldfastCritical", command.SeverityWarning: "HoldfastWarning"}

// triggers pairs the kinds with their alerts. It fails if an alert is undeclared or could never fire.
func (s source) triggers() (all []trigger, err error) {
	named := map[string]alert{}
	for _, a := range s.Alerts {
		named[a.Name] = a
	}
	for _, k := range condition.Kinds() {
		name := cmp.Or(k.Alert, generalAlerts[k.Severity])
		switch a, declared := named[name]; {
		case name == "":
		case !declared:
			return nil, fmt.Errorf("source.yaml lacks the alert %s, which %s raises", name, k.Code)
		case a.Edges != "":
			all = append(all, trigger{k, a, k.For, atMembers}, trigger{k, named[a.Edges], named[a.Edges].For, atEdges})
		default:
			all = append(all, trigger{k, a, cmp.Or(k.For, a.For), ""})
		}
	}
	for _, a := range s.Alerts {
		if a.Expr == "" && !slices.ContainsFunc(all, func(t trigger) bool { return t.alert.Name == a.Name }) {
			return nil, fmt.Errorf("no condition raises the alert %s", a.Name)
		}
	}
	return all, nil
}

// expr returns the rule's expression. It hides symptoms as condition.Leading does, because the node
// that reports a symptom may be cut off from the node that knows the cause.
func (t trigger) expr() string {
	present := fmt.Sprintf("max without (edge) (%s{code=%q%s})", conditions, t.kind.Code, t.matchers)
	expr := present
	if t.alert.Subject != "" {
		expr = copySubject(present, t.alert.Subject)
	}
	if t.alert.Node {
		t.alert.Join = nodes
	}
	if t.alert.Join != "" {
		expr = fmt.Sprintf("(%s * on (job, subject) group_left (site) %s\nor on (job, subject) %s)", t.alert.Join, present, expr)
	}
	if len(t.kind.ExplainedBy) == 0 {
		return expr
	}
	causes := fmt.Sprintf("%s{code=~%q", conditions, strings.Join(causesOf(t.kind, "%s"), "|"))
	return fmt.Sprintf("%s\nunless on (job, subject) %s}\nunless on (job, site) %s\nunless on (job) %s, subject=%q}",
		expr, causes, copySubject(causes+"}", "site"), causes, condition.Cluster.Name)
}

func copySubject(expr, label string) string {
	return fmt.Sprintf(`label_replace(%s, %q, "$1", "subject", "(.*)")`, expr, label)
}

// causesOf formats the code of each kind that explains k.
func causesOf(k *condition.Kind, format string) (codes []string) {
	for _, cause := range k.ExplainedBy {
		codes = append(codes, fmt.Sprintf(format, cause.Code))
	}
	return codes
}

func (t trigger) rule() object {
	return object{
		"alert": t.alert.Name, "expr": t.expr(), "for": duration(t.wait), "labels": object{"severity": t.alert.Severity, "code": t.kind.Code},
		"annotations": annotations(t.kind.Summary, t.kind.Remedy, conditionsFile+"#"+t.kind.Code),
	}
}

// rule returns the rule of an alert that has its own expression. For a node, it adds the name and
// the site if they are known.
func (a alert) rule() object {
	expr := a.Expr
	if a.Node {
		expr = fmt.Sprintf("((%[1]s) * on (job, instance) group_left (subject, site) %[2]s) or on (job, instance) (%[1]s)", expr, nodes)
	}
	return object{
		"alert": a.Name, "expr": expr, "for": duration(a.For), "labels": object{"severity": a.Severity},
		"annotations": annotations(a.Summary, a.Cause, runbookFile+"#"+strings.ToLower(a.Name)),
	}
}

func annotations(summary, description, page string) object {
	const place = "{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}"
	return object{"summary": place + summary, "description": description, "runbook_url": repositoryURL + page}
}

func duration(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

func (s source) rules(triggers []trigger) ([]byte, error) {
	var rules []any
	for _, r := range s.Records {
		rules = append(rules, r)
	}
	for _, a := range s.Alerts {
		if a.Expr != "" {
			rules = append(rules, a.rule())
		}
	}
	for _, t := range triggers {
		rules = append(rules, t.rule())
	}
	groups := object{"groups": []object{{"name": "holdfast", "rules": rules}}}
	text, err := yaml.Dump(groups, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	return append([]byte("# "+madeFrom+"\n"), text...), err
}
