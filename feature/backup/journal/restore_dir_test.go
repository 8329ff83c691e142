package journal_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
)

// restoreDir restores a point into a data directory, and fails the test if the result differs from
// the cluster's state at that point.
func (s *fixture) restoreDir(r *journal.Reader, p journal.Point) error {
	s.t.Helper()
	dir := s.t.TempDir()
	restored, err := r.RestoreDir(s.t.Context(), p, restore.Target{Dir: dir, Node: "n1", Site: "home"})
	if err != nil {
		return err
	}
	state := must(store.OpenState(store.StateConfig{Dir: dir}))
	defer state.Close()
	var got, want []string
	must(0, state.Export(s.t.Context(), "", 0, func(rec command.Record) error { got = append(got, fmt.Sprint(rec)); return nil }))
	must(0, s.Export(s.t.Context(), "", p.Revision, func(rec command.Record) error { want = append(want, fmt.Sprint(rec)); return nil }))
	if !slices.Equal(got, want) || restored.Revision != p.Revision || restored.Index <= s.Revision()+1<<32 {
		s.t.Fatalf("revision %d is restored as %v, and was %v: %+v", p.Revision, got, want, restored)
	}
	return nil
}

func TestRestoreDir_RestoresEveryRevisionAndNoCorruption(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		_, stop := s.follow(journal.Config{BaseEvery: 9300 * time.Millisecond})
		s.write(13, 2*time.Second)
		stop()
		r := s.open(s.files)
		for revision := range s.Revision() {
			must(0, s.restoreDir(r, must(r.AtRevision(t.Context(), revision+1))))
		}

		span := r.Spans[0]
		base, segment := span.Bases[len(span.Bases)-1].Name, span.Segments[len(span.Segments)-1].Name
		for name, want := range map[string]error{base: nil, segment: command.ErrJournal} {
			files := s.files.Files()
			b := []byte(files[name])
			b[len(b)-2]++
			files[name] = string(b)
			r := s.open(journaltest.With(files))
			if err := s.restoreDir(r, must(r.Newest())); !errors.Is(err, want) || !strings.Contains(fmt.Sprint(r.Skipped), name) {
				t.Errorf("corrupt %s: %v, skipped %v", name, err, r.Skipped)
			}
		}
	})
}

func TestRestoreDir_SucceedsTheClusterOfJournalFormat1(t *testing.T) {
	dir := t.TempDir()
	must(0, os.CopyFS(dir, os.DirFS("testdata/format-1")))
	r := must(journal.Open(t.Context(), journal.Dir(dir), nil))
	defer r.Close()
	p := must(r.Newest())
	got := must(r.RestoreDir(t.Context(), p, restore.Target{Dir: t.TempDir(), Node: "n1", Site: "home", Succeed: true}))
	if f := got.Fork; command.ShortID(got.NewCluster.ID) != p.Cluster || f.Epoch != 2 || f.Revision != p.Revision || fmt.Sprintf("%x", f.Lineage[:]) != p.Lineage {
		t.Errorf("%+v with fork %+v succeeds %+v", got.NewCluster, f, p)
	}
}
