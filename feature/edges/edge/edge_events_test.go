package edge

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/transport"
)

func TestStatusLog_NamesACorruptUpstream(t *testing.T) {
	s := statusLog{failure: &transport.RefusedError{Peer: "l1", ByPeer: true, Err: command.ErrCorrupt}}
	if text := s.whyCutOff(); !strings.Contains(text, "l1") || strings.Contains(text, "admit") {
		t.Errorf("the reason is %q", text)
	}
}
