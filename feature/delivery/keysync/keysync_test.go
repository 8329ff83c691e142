package keysync

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestCheckKey_RejectsWhatNodesReject(t *testing.T) {
	for _, key := range []string{"", "/a", "a/../b", "a/.", "a\nb", "a\xff", strings.Repeat("a", command.MaxKey+1)} {
		if _, err := NewPlan([]command.Record{{Key: key}}, nil, Options{}); err == nil {
			t.Errorf("%q is accepted", key)
		}
	}
}
