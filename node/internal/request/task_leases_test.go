package request

import (
	"testing"
	"time"
)

func TestTaskLeases_ForgetsUnclaimedTasks(t *testing.T) {
	var d TaskLeases
	d.noteHeld("ended job", true, time.Second)
	d.noteHeld("backup", true, taskMemory)
	d.noteHeld("new job", true, taskMemory+2*time.Second)
	if d.holds("ended job") || !d.holds("backup") || !d.holds("new job") {
		t.Errorf("held: %v", d.held)
	}
}
