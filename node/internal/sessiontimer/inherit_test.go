package sessiontimer

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestTimers_KeepAStoredDeadlineOnlyWithoutARenewal(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		var s *Timers
		s = New(Config{
			Now:    func() time.Duration { return time.Hour },
			Stored: func(string) (command.Stamp, error) { return command.Stamp(time.Hour), nil },
			Sessions: func(fn func(command.Session) bool) error {
				if renewed {
					s.replaced() // this discards the timer that the renewal has started
				}
				fn(command.Session{ID: "s", TTL: "10s"})
				return nil
			},
		})
		s.Begin(1)
		if renewed {
			if busy, err := s.Restart("s", 10*time.Second); busy != nil || err != nil {
				t.Fatalf("the renewal has to wait, or has failed: %v", err)
			}
		}
		s.build()
		if _, due := s.take(); (len(due) == 0) != renewed {
			t.Errorf("renewed is %v, and %d sessions expire", renewed, len(due))
		}
	}
}
