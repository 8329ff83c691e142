package journal_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
)

func TestReader_DetectsAndRepairsCorruptionAndNeverRestoresIt(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		other, lookalike := newFixture(t, "beef0002"), newFixture(t, "cafe0001 but another")
		for _, s := range []*fixture{s, other, lookalike} {
			_, stop := s.follow(journal.Config{BaseEvery: 5300 * time.Millisecond})
			s.write(8, 2*time.Second)
			stop()
		}
		span := s.requireComplete(s.files, 1).Spans[0]
		foreign, similar := other.requireComplete(other.files, 9).Spans[0].Segments[2].Name, lookalike.requireComplete(lookalike.files, 9).Spans[0].Segments[2].Name
		for _, name := range []string{span.Bases[0].Name, span.Segments[2].Name, span.Segments[6].Name} {
			for how, corruption := range map[string]func(f map[string]string){
				"gone":    func(f map[string]string) { delete(f, name) },
				"cut":     func(f map[string]string) { f[name] = f[name][:len(f[name])-1] },
				"spoilt":  func(f map[string]string) { b := []byte(f[name]); copy(b[len(b)/2:], "damaged"); f[name] = string(b) },
				"swapped": func(f map[string]string) { o := span.Segments[3].Name; f[name], f[o] = f[o], f[name] },
				"renamed": func(f map[string]string) { f[strings.Replace(name, "-2000", "-2001", 1)] = f[name]; delete(f, name) },
				"mixed":   func(f map[string]string) { f[foreign] = other.files.Files()[foreign] },
				"of another past": func(f map[string]string) {
					delete(f, span.Segments[2].Name)
					f[similar] = lookalike.files.Files()[similar]
				},
			} {
				files := s.files.Files()
				corruption(files)
				corrupt := journaltest.With(files)
				r := s.open(corrupt)
				for revision := range s.Revision() {
					if err := s.restore(r, revision+1); err != nil && !errors.Is(err, command.ErrJournal) {
						t.Errorf("%s %s: revision %d: %v", how, name, revision+1, err)
					}
				}
				if p, err := r.Newest(); err == nil && p.Revision != s.Revision() {
					t.Errorf("%s %s: it passes for a journal that ends at %d", how, name, p.Revision)
				}
				v := must(r.Verify(t.Context()))
				if len(v.Faults) == 0 {
					t.Fatalf("%s %s: not found", how, name)
				}
				must(0, r.Repair(t.Context(), v))
				_, stop := s.follow(journal.Config{Store: corrupt})
				stop()
				s.requireComplete(corrupt, s.Revision())
			}
		}
	})
}

func TestVerify_DoesNotReportStoreFailureAsCorruption(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{})
		s.write(3, 2*time.Second)
		s.files.Before(func(_ context.Context, call, _ string) error { return map[string]error{"get": syscall.EIO}[call] })
		if v, err := s.open(s.files).Verify(t.Context()); !errors.Is(err, syscall.EIO) || len(v.Drop) > 0 {
			t.Errorf("%+v, %v", v, err)
		}
	})
}

func TestVerify_ReportsMissingTimeline(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{})
		s.write(3, 2*time.Second)
		stop()
		next := newFixture(t, "cafe0001 but another")
		next.write(5, time.Second)
		next.follow(journal.Config{Store: s.files})
		time.Sleep(5 * time.Second)
		files := s.files.Files()
		maps.DeleteFunc(files, func(name, _ string) bool { return strings.Contains(name, "-t1.") })
		left := journaltest.With(files)
		r := s.open(left)
		v := must(r.Verify(t.Context()))
		if len(v.Faults) != 1 || len(v.Drop) > 0 {
			t.Fatalf("%+v", v)
		}
		must(0, r.Repair(t.Context(), v))
		next.requireComplete(left, next.Revision())
	})
}
