package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"
)

type alert struct{ Name, Severity, Expr, For, Summary, Cause, Remedy string }

const (
	manualURL  = "https://github.com/holdfast-db/holdfast/blob/main/" + manualFile
	madeFrom   = "Made from deploy/monitoring/source.yaml by `make monitoring`."
	pagesBegin = "<!-- " + madeFrom + " -->\n"
)

func (s source) rules() ([]byte, error) {
	var rules []any
	for _, r := range s.Records {
		rules = append(rules, r)
	}
	for _, a := range s.Alerts {
		rules = append(rules, object{
			"alert": a.Name, "expr": a.Expr, "for": cmp.Or(a.For, "0s"), "labels": object{"severity": a.Severity},
			"annotations": object{"summary": a.Summary, "runbook_url": manualURL + "#" + strings.ToLower(a.Name)},
		})
	}
	b := bytes.NewBufferString("# " + madeFrom + "\n")
	encoder := yaml.NewEncoder(b)
	encoder.SetIndent(2)
	err := encoder.Encode(object{"groups": []object{{"name": "holdfast", "rules": rules}}})
	return b.Bytes(), err
}

// manual returns the operations manual with the alert pages at its end regenerated.
func (s source) manual() ([]byte, error) {
	b, err := os.ReadFile(manualFile)
	if err != nil {
		return nil, err
	}
	b, pages, found := bytes.Cut(b, []byte(pagesBegin))
	if !found || bytes.Contains(pages, []byte("\n## ")) {
		return nil, fmt.Errorf("the last section of %s lacks the line %s", manualFile, pagesBegin)
	}
	b = append(b, pagesBegin...)
	for _, a := range s.Alerts {
		when := "at once"
		if a.For != "" {
			when = "after " + a.For
		}
		b = fmt.Appendf(b, "\n### %s\n\n%s (%s, %s)\n\n- Cause: %s\n- Remedy: %s\n", a.Name, a.Summary, a.Severity, when, a.Cause, a.Remedy)
	}
	return b, nil
}
