package statefile

import (
	"strings"
	"testing"
)

func TestTxSharing_DropsTransactionOvertakenByWrite(t *testing.T) {
	for _, steps := range []string{"join suspend resume offer", "suspend join resume offer", "suspend join offer resume"} {
		var s txSharing
		var epoch uint64
		for step := range strings.FieldsSeq(steps) {
			switch step {
			case "join":
				_, epoch = s.join()
			case "offer":
				s.offer(&readTx{}, epoch)
			case "suspend":
				s.suspend()
			case "resume":
				s.resume()
			}
		}
		if kept, _ := s.join(); kept != nil {
			t.Errorf("%s: it is kept", steps)
		}
	}
}
