package benchmarks

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	measureOut  = flag.String("measure-out", "", "TestMeasurePeers, TestMeasureGrowth: write tables, figures and pictures to this `folder`")
	measureDocs = flag.String("measure-docs", "", "update the generated tables and charts of a benchmark in this docs `directory`")
)

// resultPages lists the pages in the docs directory that have generated results.
var resultPages = []string{"reference/performance.md", "contributing/benchmarks.md"}

// Locations in the docs directory.
const (
	picturesDir = "images"
	pictureLink = "../" + picturesDir + "/" // how resultPages link to picturesDir
)

// metric is a measured quantity that appears in tables and charts.
type metric struct {
	name, title string
	higher      bool // higher values are better
	picture     bool // the metric also gets a chart
}

// better returns a caption that says whether higher or lower values are better.
func (m metric) better() string {
	if m.higher {
		return "higher is better"
	}
	return "lower is better"
}

// measurement is one row of results, with values from one or more rounds for each series.
type measurement struct {
	Name string
	// Of holds the value of each round, indexed by series (such as a system or a load) and then by
	// metric.
	Of map[string]map[string][]float64
}

// add records a value from one round.
func (r *measurement) add(series, metric string, figure float64) {
	if r.Of == nil {
		r.Of = map[string]map[string][]float64{}
	}
	if r.Of[series] == nil {
		r.Of[series] = map[string][]float64{}
	}
	r.Of[series][metric] = append(r.Of[series][metric], figure)
}

// figure returns the median over all rounds, or false if there are no values.
func (r *measurement) figure(series string, m metric) (float64, bool) {
	all := r.Of[series][m.name]
	if len(all) == 0 {
		return 0, false
	}
	return median(all), true
}

// formatValue formats f with about three significant digits, but keeps all digits before the
// decimal point. It returns "" if ok is false.
func formatValue(f float64, ok bool) string {
	switch {
	case !ok:
		return ""
	case f < 9.995:
		return fmt.Sprintf("%.2f", f)
	case f < 99.95:
		return fmt.Sprintf("%.1f", f)
	}
	return grouped(fmt.Sprintf("%.0f", f))
}

// grouped inserts thousands separators into an integer.
func grouped(digits string) string {
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// publication is the output of a measurement: text, raw data and charts.
type publication struct {
	// target names the make target, after "bench-", if that has several publications.
	target string
	// undocumented is set if the manual has no place for the result.
	undocumented bool
	name         string // base name of the files; make bench-NAME produces it
	text         string // Markdown, with links to the pictures
	figures      any    // raw data, written as JSON
	pictures     map[string][]byte
}

// publish prints the text, and writes the files that -measure-out and -measure-docs ask for. It
// does not update the docs if the test has failed.
func (p publication) publish(t *testing.T) {
	t.Helper()
	fmt.Print("\n", p.text)
	if *measureOut != "" {
		if err := p.write(*measureOut); err != nil {
			t.Error(err)
		}
	}
	if *measureDocs != "" && !p.undocumented && !t.Failed() {
		if err := p.document(*measureDocs); err != nil {
			t.Error(err)
		}
	}
}

// write writes the raw data, the text and the pictures into a directory.
func (p publication) write(folder string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	figures, err := json.MarshalIndent(p.figures, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(folder, p.name+".json"), append(figures, '\n'), 0o644); err != nil {
		return err
	}
	text := strings.ReplaceAll(p.text, "]("+pictureLink, "](") // here the pictures are next to the text
	if err := os.WriteFile(filepath.Join(folder, p.name+".md"), []byte(text), 0o644); err != nil {
		return err
	}
	return p.writePictures(folder)
}

func (p publication) writePictures(folder string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	for file, picture := range p.pictures {
		if err := os.WriteFile(filepath.Join(folder, file), picture, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// document writes the pictures into the docs directory's images/, and replaces the text between the
// publication's markers in the result page that has them.
func (p publication) document(folder string) error {
	for _, name := range resultPages {
		page := filepath.Join(folder, name)
		b, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		before, rest, _ := strings.Cut(string(b), p.beginMark())
		_, after, found := strings.Cut(rest, endMark)
		if !found {
			continue
		}
		if err := p.writePictures(filepath.Join(folder, picturesDir)); err != nil {
			return err
		}
		return os.WriteFile(page, []byte(before+p.beginMark()+"\n"+p.text+"\n"+endMark+after), 0o644)
	}
	return fmt.Errorf("%s has no place for the result: none of %q has the line %q and, after it, %q", folder, resultPages, strings.TrimSpace(p.beginMark()), strings.TrimSpace(endMark))
}

func (p publication) beginMark() string {
	if p.target != "" {
		return fmt.Sprintf("<!-- make bench-%s DOCS=docs writes %s from here -->\n", p.target, p.name)
	}
	return fmt.Sprintf("<!-- make bench-%s DOCS=docs writes from here -->\n", p.name)
}

const endMark = "<!-- to here -->\n"

func TestPublication_ReplacesTextBetweenMarkers(t *testing.T) {
	folder := t.TempDir()
	pages := fstest.MapFS{}
	for _, name := range resultPages {
		pages[name] = &fstest.MapFile{}
	}
	if err := os.CopyFS(folder, pages); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(folder, resultPages[len(resultPages)-1])
	one, other := publication{name: "one", pictures: map[string][]byte{"one.svg": []byte("drawn")}}, publication{name: "other"}
	begins := "above\n" + other.beginMark() + "another's\n" + endMark + one.beginMark()
	if err := os.WriteFile(page, []byte(begins+"old\n"+endMark+"below\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, one.text = range []string{"first\n", "second\n"} {
		if err := one.document(folder); err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(page)
		if want := begins + "\n" + one.text + "\n" + endMark + "below\n"; string(got) != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	if got, _ := os.ReadFile(filepath.Join(folder, "images", "one.svg")); string(got) != "drawn" {
		t.Errorf("the picture is %q", got)
	}
	for _, unmarked := range []string{"no marks", endMark + one.beginMark(), other.beginMark() + endMark} {
		if err := os.WriteFile(page, []byte(unmarked), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := one.document(folder); err == nil {
			t.Errorf("%q: no error", unmarked)
		}
		if got, _ := os.ReadFile(page); string(got) != unmarked {
			t.Errorf("%q was changed to %q", unmarked, got)
		}
	}
}

func TestResultPages_HaveOnePlaceForEachBenchmark(t *testing.T) {
	var all strings.Builder
	for _, name := range resultPages {
		b, err := os.ReadFile(filepath.Join("../../docs", name))
		if err != nil {
			t.Fatal(err)
		}
		if begins, ends := strings.Count(string(b), " from here -->\n"), strings.Count(string(b), endMark); begins != ends {
			t.Errorf("%s has %d begin markers and %d end markers", name, begins, ends)
		}
		all.Write(b)
	}
	for _, p := range []publication{(&comparison{}).publication(), {name: "security"}, {name: "profile"}} {
		if n := strings.Count(all.String(), p.beginMark()); n != 1 {
			t.Errorf("%q have %d places for the result of make bench-%s, want 1", resultPages, n, p.name)
		}
	}
}

func TestPublication_WritesAllFiles(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "new")
	p := publication{name: "x", text: "![x](../images/x.svg)\n", figures: &measurement{Name: "m"}, pictures: map[string][]byte{"x.svg": []byte("drawn")}}
	if err := p.write(folder); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"x.md": "![x](x.svg)\n", "x.json": "{\n  \"Name\": \"m\",\n  \"Of\": null\n}\n", "x.svg": "drawn"} {
		if got, _ := os.ReadFile(filepath.Join(folder, file)); string(got) != want {
			t.Errorf("%s is %q, want %q", file, got, want)
		}
	}
}
