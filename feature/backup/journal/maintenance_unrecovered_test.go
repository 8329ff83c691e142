package journal_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

// recoveringSource is a cluster that may have lost writes which the journal "j" has.
type recoveringSource struct {
	journal.Source
	recovered *atomic.Bool
}

func (s recoveringSource) Backup(context.Context) (b command.Backup, _ error) {
	if !s.recovered.Load() {
		b.Unrecovered = []command.Loss{{Name: "j"}}
	}
	return b, nil
}

func TestWriter_ExpiresNothingWhileWritesAreUnrecovered(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		var recovered atomic.Bool
		cfg := journal.Config{Name: "j", Source: recoveringSource{s.Cluster, &recovered}, Keep: time.Minute, BaseEvery: time.Minute}
		_, stop := s.follow(cfg)
		s.write(2, 2*time.Second)
		stop()
		s.write(2, time.Second)
		s.Do(&command.Compact{Revision: s.Revision()}) // starts a second timeline
		s.follow(cfg)
		for _, want := range []int{2, 1} {
			s.write(10, 30*time.Second)
			if got := len(must(journal.List(t.Context(), s.files)).Spans); got != want {
				t.Errorf("the journal has %d timelines, want %d", got, want)
			}
			recovered.Store(true)
		}
	})
}
