package sitereport

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestOutbox_RecognizesAScheduledProgram(t *testing.T) {
	var now time.Duration
	o := NewOutbox(func() time.Duration { return now }, Link{})
	for _, step := range []struct {
		minute    time.Duration
		index     uint64 // 0 if the program does not run
		recurring bool
	}{{100, 1, false}, {110, 1, true}, {111, 2, true}, {139, 0, true}, {141, 0, false}, {1111, 2, false}, {2111, 2, true}} {
		now = step.minute * time.Minute
		if step.index > 0 {
			if _, _, err := o.store(Entry{Index: step.index, State: command.SiteApplied}, 0); err != nil {
				t.Fatal(err)
			}
		}
		if m, _ := o.compose(); m.Entries[0].Recurring != step.recurring {
			t.Errorf("at %v, Recurring is %v", now, m.Entries[0].Recurring)
		}
	}
}
