package journal_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

func TestWriter_ReplacesCorruptFileAndKeepsIt(t *testing.T) {
	for _, route := range []string{"watch", "size", "check", "undeletable"} {
		for _, compacted := range []bool{false, true} {
			for file := range 3 {
				t.Run(fmt.Sprint(route, compacted, file), func(t *testing.T) {
					if route == "watch" && runtime.GOOS != "linux" {
						t.Skip("needs inotify")
					}
					runFixture(t, func(_ *testing.T, s *fixture) { s.corruptWhileWriting(route, compacted, file) })
				})
			}
		}
	}
}

func (s *fixture) corruptWhileWriting(route string, compacted bool, file int) {
	ctx, files := s.t.Context(), journal.Store(s.files)
	if route == "watch" {
		files = journal.Dir(s.t.TempDir())
	}
	s.files.Before(func(_ context.Context, call, _ string) error {
		if route == "undeletable" && call == "delete" {
			return os.ErrPermission
		}
		return nil
	})
	w, _ := s.follow(journal.Config{Store: files, Source: promptSource{s.Cluster}})
	s.write(2, 4*time.Second)
	if compacted {
		s.Do(&command.Compact{Revision: s.Revision()})
	}
	span := must(journal.List(ctx, files)).Spans[0]
	f := append(span.Bases, span.Segments...)[file]
	garbage := strings.Repeat("x", int(f.Size))
	switch route {
	case "watch":
		must(0, os.WriteFile(filepath.Join(files.String(), f.Name), []byte(garbage), 0o600))
	case "check":
		must(0, files.Put(ctx, f.Name, io.NewSectionReader(strings.NewReader(garbage), 0, f.Size)))
		w.SetCorrupt([]string{f.Name})
	default:
		must(0, files.Put(ctx, f.Name, io.NewSectionReader(strings.NewReader(garbage), 0, 9)))
		time.Sleep(time.Minute)
	}
	s.write(1, 3*time.Second)
	ack, _ := w.Status()
	if err := s.restore(s.open(files), s.Revision()); err != nil || ack.Durable.Revision != s.Revision() || ack.Coverage[len(ack.Coverage)-1].Last.Revision != s.Revision() {
		s.t.Fatalf("%v, with the status %+v", err, ack)
	}
	must(0, must(files.Get(ctx, "quarantine-"+f.Name)).Close())
}
