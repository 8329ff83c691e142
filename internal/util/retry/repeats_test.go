package retry

import (
	"errors"
	"testing"
)

func TestRepeats_IgnoresOrderAndLocalPorts(t *testing.T) {
	var r Repeats
	for i, text := range []string{"EOF", "read a:1->b:7: reset", "read a:1->b:8: reset", "EOF", "read a:2->b:7: reset"} {
		if got := r.IsNew(errors.New(text)); got != (i < 3) {
			t.Errorf("error %d, %s: got %v", i, text, got)
		}
	}
}
