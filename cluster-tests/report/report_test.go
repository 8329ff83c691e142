package report_test

import (
	"cmp"
	"encoding/xml"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/report"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

var sampleFlag = flag.String("sample", "", "keep the report of a failed run in this `file`, for the test in a browser")

const markup = `<script>alert("x")</script>`

// cutOff returns a run of a minute, in whose middle third east is cut off.
func cutOff(t *testing.T) (r report.Run) {
	synctest.Test(t, func(*testing.T) {
		began, h := time.Now(), history.New()
		for ; h.Now() < time.Minute; time.Sleep(100 * time.Millisecond) { // virtual
			cut := h.Now() >= 20*time.Second && h.Now() < 40*time.Second
			for _, site := range []string{"home", "east"} {
				stale := time.Duration(0)
				if cut && site == "east" {
					stale = h.Now() - 19*time.Second
				}
				h.RecordRequest(history.Request{Site: site, Kind: history.Write, At: h.Now(), Took: time.Millisecond, Failed: stale > 0, Staleness: -1})
				h.RecordRequest(history.Request{Site: site, Kind: history.LocalRead, At: h.Now(), Took: time.Millisecond, Staleness: stale})
			}
			h.Call(history.Op{Workload: "set", Node: "e1", Name: "add " + markup}).Decided(nil)
		}
		h.RecordFault("east cut off", markup, began.Add(20*time.Second), began.Add(40*time.Second))
		r = report.Run{
			Name: "sample", History: h, Nodes: []*workload.Node{{Name: "n1", Site: "home"}, {Name: "e1", Site: "east"}},
			Workloads: []string{"set", "bank"}, Checked: []string{"set", "bank"}, InSync: true,
		}
	})
	return r
}

func written(t *testing.T, path string, runs ...report.Run) string {
	var sections []report.Section
	for _, r := range runs {
		sections = append(sections, report.Summarize(r))
	}
	path = cmp.Or(path, filepath.Join(t.TempDir(), "report.html"))
	if err := report.Write(path, "A test", sections...); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, foreign := range []string{"<script", "src=", "<link", "@import", "url("} {
		if strings.Contains(string(page), foreign) {
			t.Errorf("the page has %s", foreign)
		}
	}
	return string(page)
}

func TestWrite_PointsAtAnAnomaly(t *testing.T) {
	r := cutOff(t)
	r.Anomalies = []workload.Anomaly{{Workload: "set", Kind: "lost", Text: "7 is gone " + markup, Ops: []int{250, 300}}}
	page := written(t, *sampleFlag, r)
	id := report.Summarize(r).Anomalies[0].ID
	for _, want := range []string{`id="verdict" class="Failed"`, `class="mark" href="#` + id, `id="` + id, "7 is gone", `"east writes failed"`} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
}

func TestWrite_ShowsTheWorstVerdict(t *testing.T) {
	passed := cutOff(t)
	interrupted, broken := passed, report.Run{History: history.New(), Problems: []string{"the cluster does not form"}}
	interrupted.Interrupted, interrupted.Checked, interrupted.InSync = true, nil, false
	for want, runs := range map[string][]report.Run{"Passed": {passed}, "Interrupted": {passed, interrupted}, "Failed": {passed, broken, interrupted}} {
		if !strings.Contains(written(t, "", runs...), `id="verdict" class="`+want) {
			t.Errorf("the verdict is not %s", want)
		}
	}
	if strings.Contains(written(t, "", interrupted), `<td class="Passed">`) {
		t.Error("a guarantee that was not checked is shown as proved")
	}
}

func TestSummarize_ProvesNothingWithoutResponses(t *testing.T) {
	r := cutOff(t)
	r.History.Call(history.Op{Workload: "bank", Node: "e1"}).Refused("cut off")
	if c := report.Summarize(r).Checkers; !c[0].Checked || c[1].Checked {
		t.Errorf("got %+v", c)
	}
}

// The README shows the overview as a file of its own.
func TestSummarize_DrawsWellFormedSVG(t *testing.T) {
	if err := xml.Unmarshal([]byte(report.Summarize(cutOff(t)).Overview), new(struct{})); err != nil {
		t.Error(err)
	}
}

func TestGuarantees_AreThoseOfTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../docs/contributing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range append(workload.All(), workload.NewSubsets(), workload.NewSites()) {
		if text := workload.Guarantees[w.Name()]; text == "" || !strings.Contains(strings.ReplaceAll(string(manual), "`", ""), "| "+text+" |") {
			t.Errorf("the table of workloads does not have %q for %s", text, w.Name())
		}
	}
}
