package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
)

type dashboard struct {
	UID, Title string
	// Variables are label names. The user selects one value of the first, and any values of the
	// others.
	Variables     []string
	Stats, Graphs []panel
}

type panel struct{ Title, Unit, Legend, Expr string }

// gridWidth is the number of columns in Grafana's layout grid.
const gridWidth = 24

var datasource = object{"type": "prometheus", "uid": "${datasource}"}

func (d dashboard) grafana() ([]byte, error) {
	variables, selector := d.variables()
	var panels []object
	top := 0
	lay := func(kind string, width, height int, all []panel) {
		perRow := gridWidth / width
		for i, p := range all {
			panels = append(panels, object{
				"id": len(panels) + 1, "type": kind, "title": p.Title, "datasource": datasource,
				"gridPos":     object{"x": i % perRow * width, "y": top + i/perRow*height, "w": width, "h": height},
				"fieldConfig": object{"defaults": object{"unit": cmp.Or(p.Unit, "short"), "color": object{"mode": "palette-classic"}}},
				"targets": []object{{
					"refId": "A", "expr": strings.ReplaceAll(p.Expr, "$here", selector),
					"legendFormat": cmp.Or(p.Legend, "{{instance}}"), "instant": kind == "stat",
				}},
			})
		}
		top += (len(all) + perRow - 1) / perRow * height
	}
	lay("stat", 4, 4, d.Stats)
	lay("timeseries", 8, 8, d.Graphs)
	tags := []string{"holdfast"}
	b, err := json.MarshalIndent(object{
		"uid": d.UID, "title": d.Title, "description": madeFrom, "tags": tags, "schemaVersion": 39, "refresh": "30s", "graphTooltip": 1,
		"time": object{"from": "now-3h", "to": "now"}, "templating": object{"list": variables}, "panels": panels,
		"links": []object{{"type": "dashboards", "tags": tags, "includeVars": true, "keepTime": true}},
	}, "", "  ")
	return append(b, '\n'), err
}

// variables returns the dashboard's Grafana variables, and the label matchers that apply the user's
// selection.
func (d dashboard) variables() (variables []object, selector string) {
	const onTimeRangeChange = 2
	variables = []object{{"name": "datasource", "type": "datasource", "query": "prometheus"}}
	for i, label := range d.Variables {
		variables = append(variables, object{
			"name": label, "type": "query", "datasource": datasource, "refresh": onTimeRangeChange, "multi": i > 0, "includeAll": i > 0,
			"query": fmt.Sprintf("label_values(holdfast_ready{%s}, %s)", selector, label),
		})
		if i == 0 {
			selector = fmt.Sprintf(`%s="$%[1]s"`, label)
		} else {
			selector += fmt.Sprintf(`, %s=~"$%[1]s"`, label)
		}
	}
	return variables, selector
}
