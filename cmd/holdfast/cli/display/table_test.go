package display

import (
	"strings"
	"testing"
)

func TestFitTable_SplitsOnlyWhatIsTooWide(t *testing.T) {
	rows := [][]string{
		{"SITE", "NODE", "STATE", "NOTE", "ADDRESS", "PROBLEM"},
		{"home", "n1", "leader", "", "10.0.0.1:8500", ""},
		{"east", "e1", "in sync", "", "10.2.0.1:8500", "the disk is full and needs space"},
	}
	const whole = `SITE  NODE  STATE    NOTE  ADDRESS        PROBLEM
home  n1    leader   -     10.0.0.1:8500  -
east  e1    in sync  -     10.2.0.1:8500  the disk is full and needs space
`
	for width, want := range map[int]string{0: whole, 74: whole, 24: `SITE  NODE  STATE
home  n1    leader
east  e1    in sync

NODE  ADDRESS
n1    10.0.0.1:8500
e1    10.2.0.1:8500

NODE  PROBLEM
n1    -
e1    the disk is full
      and needs space
`} {
		var out strings.Builder
		if err := FitTable(&out, rows, 1, width); err != nil || out.String() != want {
			t.Errorf("width %d: %v\n%s", width, err, &out)
		}
	}
	for width := 1; width < 80; width++ {
		var out strings.Builder
		_ = FitTable(&out, rows, 1, width)
		for line := range strings.SplitSeq(out.String(), "\n") {
			if len(line) > width {
				t.Errorf("width %d: %q", width, line)
			}
		}
	}
}

func TestDisplayState_CallsCaughtUpInSync(t *testing.T) {
	if caughtUp, paused := State("level"), State("paused"); caughtUp != "in sync" || paused != "paused" {
		t.Errorf("%q, %q", caughtUp, paused)
	}
}

func TestFitTable_BreaksALongWordWithoutLosingText(t *testing.T) {
	var out strings.Builder
	err := FitTable(&out, [][]string{{"ID", "URL"}, {"a", "http://example/é/long"}}, 0, 12)
	if want := "ID  URL\na\n    http://e\n    xample/é\n    /long\n"; err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestTable_EscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	err := FitTable(&out, [][]string{{"a\r\n\t\x1b\u202e\xffé"}}, 0, 0)
	if want := `a\r\n\t\u001b\u202e` + "\ufffdé\n"; err != nil || out.String() != want {
		t.Errorf("got %q, %v; want %q", &out, err, want)
	}
}
