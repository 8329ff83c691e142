package doctor

import (
	"strings"
	"testing"
)

func TestDiagnose_NamesTheOutageThatHTTPSSurvives(t *testing.T) {
	for _, test := range []struct{ unset, https bool }{{true, true}, {true, false}, {false, true}} {
		c := healthy()
		c.Nodes[0].Replica.TLS.DefaultLifetime, c.Nodes[1].Replica.TLS.IssuesForHTTPS = test.unset, test.https
		e := examination{findings: Diagnose(Host{}, c)}
		if text := e.String(); strings.Contains(text, "29 days") != (test.unset && test.https) || !e.healthy() {
			t.Errorf("%+v: %s", test, text)
		}
	}
}
