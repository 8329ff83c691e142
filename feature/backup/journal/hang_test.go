package journal_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

// delayed is a directory and a source whose calls first run a function that may block, as a mount does, whatever the context says.
type delayed struct {
	journal.Store
	journal.Source
	before func(call string)
}

func (d delayed) Put(ctx context.Context, name string, contents *io.SectionReader) error {
	d.before("put " + name)
	return d.Store.Put(ctx, name, contents)
}

func (d delayed) List(ctx context.Context) ([]journal.Object, error) {
	d.before("list")
	return d.Store.List(ctx)
}

func (d delayed) Delete(ctx context.Context, name string) error {
	d.before("delete " + name)
	return d.Store.Delete(ctx, name)
}

func (d delayed) JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	d.before("base")
	return d.Source.JournalBase(ctx, want, begin)
}

func (s *fixture) startDelayed(cfg journal.Config, before func(call string)) (*journal.Writer, func()) {
	if cfg.Store == nil {
		cfg.Store = journal.Dir(s.t.TempDir())
	}
	d := delayed{cfg.Store, s.Cluster, before}
	cfg.Store, cfg.Source = d, d
	return s.follow(cfg)
}

func TestWriter_ReportsAHangWithinAMinuteAndRecovers(t *testing.T) {
	for _, c := range []struct {
		call    string
		running bool // the hang begins after the first base
	}{{"list", false}, {"base", false}, {"put ", false}, {"put ", true}, {"list", true}, {"base", true}, {"delete ", true}} {
		runFixture(t, func(t *testing.T, s *fixture) {
			var hangs atomic.Bool
			hangs.Store(!c.running)
			wake := make(chan struct{})
			w, _ := s.startDelayed(journal.Config{}, func(call string) {
				if hangs.Load() && strings.HasPrefix(call, c.call) {
					<-wake
				}
			})
			hangs.Store(true)
			w.Rebase()
			s.write(3, 20*time.Second)
			if ack, _ := w.Status(); !ack.Hung || !w.Hung() {
				t.Errorf("%+v: the problem is %q", c, ack.Problem)
			}
			close(wake)
			synctest.Wait()
			s.write(1, 2*time.Second)
			if ack, _ := w.Status(); ack.Problem != "" || w.Hung() || ack.Durable.Revision != s.Revision() {
				t.Errorf("%+v: after the hang: %+v", c, ack)
			}
		})
	}
}

func TestWriter_IsNotHungWhileSlowOrIdle(t *testing.T) {
	for _, delay := range []time.Duration{0, 40 * time.Second} {
		runFixture(t, func(t *testing.T, s *fixture) {
			w, _ := s.startDelayed(journal.Config{}, func(call string) {
				if call != "base" {
					<-time.After(delay)
				}
			})
			revision := s.Put("a", "1")
			for range 20 * 6 {
				<-time.After(10 * time.Second)
				if ack, _ := w.Status(); ack.Problem != "" {
					t.Fatalf("with a delay of %v: %s", delay, ack.Problem)
				}
			}
			if ack, _ := w.Status(); ack.Durable.Revision != revision {
				t.Errorf("with a delay of %v: %+v", delay, ack)
			}
		})
	}
}

func TestWriter_ChangesNothingIfItWakesUpAfterItWasStopped(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		dir, wake := journal.Dir(t.TempDir()), make(chan struct{})
		var hangs atomic.Bool
		_, stop := s.startDelayed(journal.Config{Store: dir, Keep: time.Hour}, func(call string) {
			if hangs.Load() && strings.HasPrefix(call, "put ") {
				<-wake
			}
		})
		s.write(1, 2*time.Second)
		hangs.Store(true)
		s.write(3, 20*time.Second) // both a segment and the manifest are now being written
		go stop()
		_, stopNext := s.follow(journal.Config{Store: dir, Keep: 2 * time.Hour})
		s.write(3, 10*time.Second)
		stopNext()
		contents := func() (all string) {
			for _, o := range must(dir.List(t.Context())) {
				all += o.Name + string(must(os.ReadFile(filepath.Join(string(dir), o.Name))))
			}
			return all
		}
		before := contents()
		close(wake)
		synctest.Wait()
		if contents() != before {
			t.Error("the earlier writer has changed the location")
		}
	})
}
