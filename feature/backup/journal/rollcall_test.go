package journal_test

import (
	"context"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

func TestIsBeingWritten_NoticesAnIdleWriterUntilItStops(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{})
		s.write(3, time.Second)
		time.Sleep(time.Hour)
		files := len(must(s.files.List(t.Context())))
		for range 2 {
			if !journal.IsBeingWritten(t.Context(), s.files) {
				t.Error("the idle writer was missed")
			}
		}
		stop()
		if journal.IsBeingWritten(t.Context(), s.files) {
			t.Error("a stopped writer counts")
		}
		if left := must(s.files.List(t.Context())); len(left) != files {
			t.Errorf("the location had %d files, and has %v", files, left)
		}
	})
}

func TestIsBeingWritten_NoticesChangesWithoutARollCall(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{})
		s.write(3, time.Second)
		s.files.Before(func(_ context.Context, _, name string) error {
			return map[string]error{journal.RollCallName: fs.ErrPermission}[name]
		})
		written := make(chan bool)
		go func() { written <- journal.IsBeingWritten(t.Context(), s.files) }()
		if s.write(3, time.Second); !<-written {
			t.Error("the new changes were missed")
		}
	})
}

func TestWriter_MakesARollCallOnlyIfAMemberHasMoved(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		var called atomic.Bool
		s.files.Before(func(_ context.Context, call, name string) error {
			if call == "put" && name == journal.RollCallName {
				called.Store(true)
			}
			return nil
		})
		for i, members := range []map[string]string{{"n1": "a"}, {"n1": "a", "new": "b"}, {"n1": "moved", "new": "b"}} {
			home := journal.Home{Epoch: 1, Members: members, IsCopy: new(atomic.Bool)}
			_, stop := s.follow(journal.Config{Home: func() journal.Home { return home }})
			s.write(10, 2*time.Second)
			if stop(); called.Load() != (i == 2) {
				t.Errorf("with the members %v, roll call: %v", members, called.Load())
			}
		}
	})
}
