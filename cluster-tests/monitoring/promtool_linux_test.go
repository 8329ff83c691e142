package monitoring

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

const monitoringDir = "../../deploy/helm/holdfast/monitoring/"

// recording holds what Prometheus would have scraped from a cluster. promtool replays it in
// simulated time with one scrape per minute, and then repeats the last scrape for longer than any
// alert waits before it fires.
type recording struct {
	c       *harness.Cluster
	scrapes []map[string]float64 // by series; timestamps are relative to the scrape
}

const heldMinutes = 65

// isTimestamp reports whether the values of a series are Unix timestamps.
func isTimestamp(series string) bool {
	return strings.Contains(series, "_time_seconds{") || strings.Contains(series, "_timestamp_seconds{")
}

func (r *recording) scrape() {
	values := map[string]float64{}
	for _, n := range r.c.Nodes {
		target := fmt.Sprintf(`{job="holdfast",instance=%q,`, n.Name)
		_, text, err := harness.Get(r.c.T.Context(), n, "/metrics")
		values["up"+target+"}"] = 0
		if err != nil {
			continue
		}
		values["up"+target+"}"] = 1
		for line := range strings.Lines(string(text)) {
			if line[0] == '#' {
				continue
			}
			last := strings.LastIndexByte(line, ' ')
			value, err := strconv.ParseFloat(strings.TrimSpace(line[last:]), 64)
			r.c.Must(err)
			name, labels, _ := strings.Cut(strings.TrimSuffix(line[:last], "}"), "{")
			series := name + target + labels + "}"
			if isTimestamp(series) {
				value -= float64(time.Now().Unix())
			}
			values[series] = value
		}
	}
	r.scrapes = append(r.scrapes, values)
}

// samples returns the values of a series in promtool's notation.
func (r *recording) samples(series string) string {
	step := 0
	if isTimestamp(series) {
		step = 60
	}
	var samples []string
	for i, scrape := range r.scrapes {
		sample := "stale"
		if value, ok := scrape[series]; ok {
			sample = strconv.FormatFloat(value+float64(i*step), 'f', -1, 64)
			if i == len(r.scrapes)-1 {
				sample += fmt.Sprintf("+%dx%d", step, heldMinutes)
			}
		}
		samples = append(samples, sample)
	}
	return strings.Join(samples, " ")
}

// checkEmpty has promtool evaluate the alert rules over the recording. It returns an error if any
// of the queries has a result at the end of the recording.
func (r *recording) checkEmpty(queries ...string) error {
	type object = map[string]any
	var input, tests []object
	seen := map[string]bool{}
	for _, scrape := range r.scrapes {
		for series := range scrape {
			if !seen[series] {
				seen[series], input = true, append(input, object{"series": series, "values": r.samples(series)})
			}
		}
	}
	for _, q := range queries {
		tests = append(tests, object{"expr": q, "eval_time": fmt.Sprint(len(r.scrapes)+heldMinutes-1, "m")})
	}
	rules, err := filepath.Abs(monitoringDir + "rules.yaml")
	r.c.Must(err)
	file, err := json.Marshal(object{"rule_files": []string{rules}, "tests": []object{{"interval": "1m", "input_series": input, "promql_expr_test": tests}}})
	r.c.Must(err)
	if out, err := exec.Command("promtool", "test", "rules", r.c.WriteFile("promtool.json", string(file))).CombinedOutput(); err != nil {
		return fmt.Errorf("promtool: %w\n%s", err, out)
	}
	return nil
}

// until alternates between calling the function do and scraping the nodes. It returns when none of
// the queries has a result, and fails the test after three minutes.
func (r *recording) until(do func(), queries ...string) {
	r.c.T.Helper()
	var err error
	pace := time.Tick(2 * time.Second)
	for deadline := time.Now().Add(3 * time.Minute); time.Now().Before(deadline); <-pace {
		do()
		r.scrape()
		if err = r.checkEmpty(queries...); err == nil {
			return
		}
	}
	r.c.T.Fatal(err)
}

func needPromtool(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip(err)
	}
}

func TestAlertRules_FireOnRecordedSeries(t *testing.T) {
	needPromtool(t)
	if out, err := exec.Command("promtool", "test", "rules", "../../deploy/monitoring/rules_test.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
