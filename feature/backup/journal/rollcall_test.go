package journal_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// withLeader is a cluster that responds to a writer's reports.
type withLeader struct{ journal.Source }

func (withLeader) AckJournal(ctx context.Context, _ string, _ command.JournalAck) (uint64, error) {
	retry.Sleep(ctx, time.Second)
	return 0, ctx.Err()
}

func TestRollCall_NoticesAnIdleWriterUntilItStops(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{Address: "a:1", Source: withLeader{s.Cluster}})
		s.write(3, time.Second)
		time.Sleep(time.Hour)
		files := len(must(s.files.List(t.Context())))
		for range 2 {
			if must(journal.RollCall(t.Context(), s.files)) != "a:1" {
				t.Error("the idle writer was missed")
			}
		}
		stop()
		if must(journal.RollCall(t.Context(), s.files)) != "" {
			t.Error("a stopped writer counts")
		}
		if left := must(s.files.List(t.Context())); len(left) != files {
			t.Errorf("the location had %d files, and has %v", files, left)
		}
	})
}

func TestRollCall_NoticesChangesOrFailsIfItCannotAsk(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{})
		s.write(3, time.Second)
		s.files.Before(func(_ context.Context, _, name string) error {
			return map[string]error{journal.RollCallName: fs.ErrPermission}[name]
		})
		if _, err := journal.RollCall(t.Context(), s.files); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("with an idle writer: %v", err)
		}
		written := make(chan bool)
		go func() { written <- must(journal.RollCall(t.Context(), s.files)) != "" }()
		s.write(6, time.Second)
		if !<-written {
			t.Error("the new changes were missed")
		}
	})
}

func TestRollCall_AnswersConcurrentCallers(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{Source: withLeader{s.Cluster}})
		s.write(3, time.Second)
		var callers sync.WaitGroup
		for i := range 3 {
			callers.Go(func() {
				for range 30 {
					time.Sleep(time.Duration(i) * 730 * time.Millisecond)
					if must(journal.RollCall(t.Context(), s.files)) == "" {
						t.Error("the writer was missed")
					}
				}
			})
		}
		callers.Wait()
	})
}

func TestRollCall_IgnoresAnOutgoingWriter(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{HoldsLease: func(context.Context) bool { return false }})
		s.write(3, time.Second)
		s.Put("last", "change")
		if writer := must(journal.RollCall(t.Context(), s.files)); writer != "" {
			t.Errorf("found a writer at %s", writer)
		}
	})
}

func TestDir_LetsOtherUsersReadOnlyTheRollCall(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]fs.FileMode{journal.RollCallName: 0o644, "manifest.json": 0o600} {
		if err := journal.Dir(dir).Create(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
		if got := must(os.Stat(filepath.Join(dir, name))).Mode(); got != want {
			t.Errorf("%s has mode %v", name, got)
		}
	}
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
			home := journal.Home{Epoch: 1, Members: members}
			_, stop := s.follow(journal.Config{Home: func() journal.Home { return home }})
			s.write(10, 2*time.Second)
			stop()
			if called.Load() != (i == 2) {
				t.Errorf("with the members %v, roll call: %v", members, called.Load())
			}
		}
	})
}

func TestWriter_KeepsWaitingForAnotherClusterWhileItCannotAsk(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		at := func(address string) journal.Config {
			home := journal.Home{Epoch: 1, Members: map[string]string{"n1": address}}
			return journal.Config{Address: address, Source: withLeader{s.Cluster}, Home: func() journal.Home { return home }}
		}
		_, stopOriginal := s.follow(at("original"))
		s.write(3, time.Second)
		waiting, _ := s.follow(at("copy"))
		time.Sleep(time.Minute)

		var failing atomic.Bool
		failing.Store(true)
		s.files.Before(func(_ context.Context, _, name string) error {
			if failing.Load() && name == journal.RollCallName {
				return fs.ErrPermission
			}
			return nil
		})
		time.Sleep(time.Minute)
		if ack, stuck := waiting.Status(); ack.Durable.Revision != 0 || ack.Problem == "" || stuck {
			t.Errorf("beside the original, the copy is at revision %d with the problem %q; stuck: %v", ack.Durable.Revision, ack.Problem, stuck)
		}

		stopOriginal()
		failing.Store(false)
		time.Sleep(15 * time.Second)
		if ack, _ := waiting.Status(); ack.Durable.Revision == 0 {
			t.Errorf("the copy still waits after the original has gone: %s", ack.Problem)
		}
	})
}

func TestWriter_ContinuesAfterAMoveIfItCannotAsk(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.files.Before(func(_ context.Context, _, name string) error {
			return map[string]error{journal.RollCallName: fs.ErrPermission}[name]
		})
		for _, address := range []string{"old", "new"} {
			home := journal.Home{Epoch: 1, Members: map[string]string{"n1": address}}
			w, stop := s.follow(journal.Config{Home: func() journal.Home { return home }})
			s.write(10, 2*time.Second)
			if ack, _ := w.Status(); ack.Durable.Revision == 0 {
				t.Errorf("the writer at %s waits: %s", address, ack.Problem)
			}
			stop()
		}
	})
}
