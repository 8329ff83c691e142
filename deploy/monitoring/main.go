// Command monitoring generates the Prometheus rules, the Grafana dashboards and the pages on alerts and conditions
// from source.yaml and package condition. `make monitoring` runs it in the repository's root.
package main

import (
	"bytes"
	_ "embed"
	"log"
	"os"

	"go.yaml.in/yaml/v4"
)

//go:embed source.yaml
var sourceFile []byte

const (
	runbookFile    = "docs/reference/alerts.md"
	conditionsFile = "docs/reference/conditions.md"
	outputDir      = "deploy/helm/holdfast/monitoring/" // a chart can read only its own files
)

type source struct {
	Records    []struct{ Record, Expr string }
	Alerts     []alert
	Dashboards []dashboard
}

// object is a JSON or YAML object.
type object = map[string]any

func main() {
	files, err := generate()
	if err != nil {
		log.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(name, content, 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

// generate returns the contents of the generated files, by path.
func generate() (files map[string][]byte, err error) {
	var s source
	decoder := yaml.NewDecoder(bytes.NewReader(sourceFile))
	decoder.KnownFields(true)
	if err := decoder.Decode(&s); err != nil {
		return nil, err
	}
	files = map[string][]byte{}
	for _, d := range s.Dashboards {
		if files[outputDir+d.UID+".json"], err = d.grafana(); err != nil {
			return nil, err
		}
	}
	triggers, err := s.triggers()
	if err != nil {
		return nil, err
	}
	if files[outputDir+"rules.yaml"], err = s.rules(triggers); err != nil {
		return nil, err
	}
	files[runbookFile], files[conditionsFile] = s.runbook(triggers), conditionsPage(triggers)
	return files, nil
}
