package journal_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
)

// gateway is a store that passes file contents through body and listings through list, if those are
// set.
type gateway struct {
	journal.Store
	body func(name, contents string) io.Reader
	list func([]journal.Object) []journal.Object
}

func (g gateway) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := g.Store.Get(ctx, name)
	if err != nil || g.body == nil || name == "manifest.json" {
		return body, err
	}
	return io.NopCloser(g.body(name, string(must(io.ReadAll(body))))), nil
}

func (g gateway) List(ctx context.Context) ([]journal.Object, error) {
	all, err := g.Store.List(ctx)
	if g.list != nil {
		all = g.list(all)
	}
	return all, err
}

// recorded writes a journal with several bases, stops the writer, and returns the journal's only
// span.
func (s *fixture) recorded() journal.Span {
	_, stop := s.follow(journal.Config{BaseEvery: 5300 * time.Millisecond})
	s.write(8, 2*time.Second)
	stop()
	return s.requireComplete(s.files, 1).Spans[0]
}

var badResponses = map[string]func(string) io.Reader{
	"short": func(c string) io.Reader { return strings.NewReader(c[:len(c)/2]) },
	"empty": func(string) io.Reader { return strings.NewReader("") },
	"broken": func(c string) io.Reader {
		return io.MultiReader(strings.NewReader(c[:len(c)/2]), iotest.ErrReader(io.ErrClosedPipe))
	},
	"garbled": func(c string) io.Reader { return strings.NewReader(c[:len(c)/2] + "##" + c[len(c)/2+2:]) },
}

func TestReader_ToleratesOneBadResponsePerFile(t *testing.T) {
	for how, bad := range badResponses {
		runFixture(t, func(t *testing.T, s *fixture) {
			s.recorded()
			seen := make(chan map[string]bool, 1)
			seen <- map[string]bool{}
			r := s.open(gateway{Store: s.files, body: func(name, contents string) io.Reader {
				names := <-seen
				defer func() { names[name] = true; seen <- names }()
				if !names[name] {
					return bad(contents)
				}
				return strings.NewReader(contents)
			}})
			if err := s.restore(r, s.Revision()); err != nil || len(r.Skipped) > 0 {
				t.Errorf("%s: %v, skipped %v", how, err, r.Skipped)
			}
			if v, err := r.Verify(t.Context()); err != nil || len(v.Faults) > 0 {
				t.Errorf("%s: %v, %q", how, err, v.Faults)
			}
		})
	}
}

func TestRepair_DestroysNothingWhateverTheStoreReturns(t *testing.T) {
	for how, bad := range badResponses {
		runFixture(t, func(t *testing.T, s *fixture) {
			s.recorded()
			r := s.open(gateway{Store: s.files, body: func(_, contents string) io.Reader { return bad(contents) }})
			if v, err := r.Verify(t.Context()); how != "garbled" && (err == nil || errors.Is(err, command.ErrJournal)) {
				t.Errorf("%s responses are taken for damage: %q, %v", how, v.Faults, err)
			}
		})
	}
	runFixture(t, func(t *testing.T, s *fixture) {
		hidden := s.recorded().Bases[0].Name
		before := s.files.Files()
		r := s.open(gateway{Store: s.files, list: func(all []journal.Object) []journal.Object {
			return slices.DeleteFunc(all, func(o journal.Object) bool { return o.Name == hidden })
		}})
		v := must(r.Verify(t.Context()))
		if len(v.Drop) == 0 {
			t.Fatal("the hidden file strands no other")
		}
		must(0, r.Repair(t.Context(), v))
		for name, contents := range before {
			if after := s.files.Files(); name != "manifest.json" && after[name] != contents && after["quarantine-"+name] != contents {
				t.Errorf("%s is gone", name)
			}
		}
	})
}

func TestWriter_DoesNotTakeAnEmptyListingForAnEmptyLocation(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.recorded()
		before := s.files.Files()
		w, _ := s.follow(journal.Config{Store: gateway{Store: s.files, list: func([]journal.Object) []journal.Object { return nil }}})
		s.write(2, 2*time.Second)
		if ack, _ := w.Status(); !strings.Contains(ack.Problem, "incomplete") || !maps.Equal(before, s.files.Files()) {
			t.Errorf("problem %q, with %d files after %d", ack.Problem, len(s.files.Files()), len(before))
		}
	})
}

func TestWriter_KeepsWritingWhileAListingHidesItsFiles(t *testing.T) {
	for _, suffix := range []string{".base", ".segment"} {
		runFixture(t, func(t *testing.T, s *fixture) {
			var hide atomic.Bool
			w, _ := s.follow(journal.Config{Store: gateway{Store: s.files, list: func(all []journal.Object) []journal.Object {
				return slices.DeleteFunc(all, func(o journal.Object) bool { return hide.Load() && strings.HasSuffix(o.Name, suffix) })
			}}})
			s.write(3, 30*time.Second)
			hide.Store(true)
			s.write(6, 30*time.Second)
			if ack, _ := w.Status(); !strings.Contains(ack.Problem, "incomplete") || ack.Durable.Revision != s.Revision() {
				t.Errorf("with %s hidden: %+v", suffix, ack)
			}
			if c := s.requireComplete(s.files, 1); len(c.Spans) != 1 || len(c.Spans[0].Bases) != 1 {
				t.Errorf("with %s hidden it wrote %+v", suffix, c.Spans)
			}
		})
	}
}

func TestReader_DoesNotGuessTheEndWithoutTheManifest(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.recorded()
		s.files.Before(func(_ context.Context, call, name string) error {
			return map[string]error{"get manifest.json": fs.ErrPermission}[call+" "+name]
		})
		r := s.open(s.files)
		if p, err := r.Newest(); err == nil {
			t.Errorf("revision %d passes for the end", p.Revision)
		}
		must(0, s.restore(r, s.Revision()))
	})
}

func TestWriter_RemembersCorruptionAcrossRestart(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		first := s.recorded().Bases[0]
		w, stop := s.follow(journal.Config{})
		w.SetCorrupt([]string{first.Name})
		stop()
		w, _ = s.follow(journal.Config{})
		if ack, _ := w.Status(); ack.Coverage[0].First.Revision == first.To.Revision {
			t.Errorf("the damaged base counts again: %s", ack.Coverage.Describe())
		}
	})
}

func TestReader_FallsBackToEarlierBaseIfBaseIsCorrupt(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		bases, files := s.recorded().Bases, s.files.Files()
		for _, base := range bases[1:] {
			files[base.Name] = "x" + files[base.Name][1:]
		}
		r := s.open(journaltest.With(files))
		if err := s.restore(r, s.Revision()); err != nil || len(r.Skipped) == 0 {
			t.Errorf("%v, skipped %v", err, r.Skipped)
		}
	})
}

func TestReplayChanges_ReadsNoBase(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		span := s.recorded()
		from, last := span.Bases[1].To, span.Last.Revision
		r := s.open(gateway{Store: s.files, body: func(name, contents string) io.Reader {
			if slices.ContainsFunc(span.Bases, func(base journal.File) bool { return base.Name == name }) {
				t.Errorf("%s was read", name)
			}
			return strings.NewReader(contents)
		}})
		var revisions []uint64
		err := r.ReplayChanges(t.Context(), journal.Point{Moment: from, Span: &span}, last, nil, func(c *command.Change) error {
			revisions = append(revisions, c.At.Revision)
			return nil
		})
		if err != nil || len(revisions) == 0 || revisions[0] != from.Revision+1 || slices.Max(revisions) != last {
			t.Errorf("got %v and %v, want the revisions after %d up to %d", revisions, err, from.Revision, last)
		}
	})
}

func TestReader_ReadsOrReportsRenamedFile(t *testing.T) {
	for _, test := range []struct {
		rename   func(string) string
		readable bool
	}{
		{strings.ToLower, true}, {strings.ToUpper, true},
		{func(n string) string { return n + ".gz" }, false},
		{func(n string) string { return "Copy of " + n }, false},
		{func(n string) string { return strings.TrimSuffix(n, "ment") }, false},
	} {
		runFixture(t, func(t *testing.T, s *fixture) {
			_, stop := s.follow(journal.Config{})
			s.write(3, 2*time.Second)
			stop()
			segments, files := s.requireComplete(s.files, 1).Spans[0].Segments, s.files.Files()
			last := segments[len(segments)-1].Name
			files[test.rename(last)] = files[last]
			if must(s.open(journaltest.With(maps.Clone(files))).Newest()).Revision != s.Revision() {
				t.Errorf("a second copy named %s disturbs", test.rename(last))
			}
			delete(files, last)
			delete(files, "manifest.json")
			p, err := s.open(journaltest.With(files)).Newest()
			if (test.readable && (err != nil || p.Revision != s.Revision())) || (!test.readable && (err == nil || !strings.Contains(err.Error(), test.rename(last)))) {
				t.Errorf("%s: revision %d, %v", test.rename(last), p.Revision, err)
			}
		})
	}
}

func TestReader_RejectsATimeAfterTheLastChangeUnlessConfirmed(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.recorded()
		r := s.open(s.files)
		if p, err := r.AtTime(t.Context(), time.Now()); !errors.Is(err, command.ErrNoPointInTime) {
			t.Errorf("revision %d, %v", p.Revision, err)
		}
		r.ConfirmEnd(time.Now())
		if must(r.AtTime(t.Context(), time.Now())).Revision != s.Revision() {
			t.Error("the confirmed end is not the last revision")
		}
	})
}

func TestReader_DistinguishesWrongKeyFromMissingKey(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{Recipients: journal.Recipients{must(newIdentity()).Recipient()}})
		none := s.restore(s.open(s.files), 1)
		s.ids = journal.Identities{must(newIdentity())}
		if wrong := s.restore(s.open(s.files), 1); errors.Is(none, journal.ErrWrongKey) || !errors.Is(wrong, journal.ErrWrongKey) {
			t.Errorf("without a key: %v; with the wrong one: %v", none, wrong)
		}
	})
}

func TestWriter_FetchesLostFilesFromHistoryAgain(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{BaseEvery: 5300 * time.Millisecond})
		s.write(8, 2*time.Second)
		span := s.requireComplete(s.files, 1).Spans[0]
		for _, f := range []journal.File{span.Bases[0], span.Segments[0], span.Segments[3]} {
			must(0, s.files.Delete(t.Context(), f.Name))
			s.write(6, 2*time.Second)
			if c := s.requireComplete(s.files, 1); len(c.Spans) != 1 {
				t.Errorf("after %s was lost: %s", f.Name, c.Coverage().Describe())
			}
		}
	})
}

func TestWriter_DoesNotRereadStoreThatRejectsDeletes(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		refuse := func(_ context.Context, call, _ string) error {
			return map[string]error{"delete": fs.ErrPermission}[call]
		}
		s.files.Before(refuse)
		w, _ := s.follow(journal.Config{})
		s.write(40, 2*time.Second)
		time.Sleep(20 * time.Minute)
		s.files.Before(func(ctx context.Context, call, name string) error {
			if call == "get" && name != "manifest.json" && name != journal.RollCallName {
				t.Errorf("%s is read again", name)
			}
			return refuse(ctx, call, name)
		})
		time.Sleep(5 * time.Minute)
		if ack, _ := w.Status(); ack.Problem != "" {
			t.Error(ack.Problem)
		}
		s.files.Before(nil)
		time.Sleep(5 * time.Minute)
		if c := s.requireComplete(s.files, 1); c.Files > 20 {
			t.Errorf("%d files are left once deletes work", c.Files)
		}
	})
}
