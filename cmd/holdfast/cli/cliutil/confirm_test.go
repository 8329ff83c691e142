package cliutil

import (
	"errors"
	"strings"
	"testing"
)

func TestWarnOrRefuse_StopsAScriptOnlyInStrictMode(t *testing.T) {
	for strict, stops := range map[string]bool{"": false, "False": false, "1": true, "ture": true} {
		t.Setenv(StrictVariable, strict)
		var stderr strings.Builder
		if err := WarnOrRefuse(&stderr, errors.New("a flag is empty")); (err != nil) != stops || (stderr.Len() == 0) != stops {
			t.Errorf("%q: got error %v and output %q", strict, err, stderr.String())
		}
	}
}
