package journal_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

// Older versions would restore site labels and ignore them, so they must reject the segment that
// has them, also after a merge. They can still read all other segments.
func TestWriter_UsesFormat2OnlyForSegmentsWithFleetSettings(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		s.follow(journal.Config{})
		s.write(3, 2*time.Second)
		labeled := s.Do(&command.SettingPut{Name: command.SettingsOfSiteLabels + "shop-1", Value: []byte(`{"ring":"canary"}`)})
		check := func(wantMerged bool) {
			t.Helper()
			files, merged := s.files.Files(), false
			for _, f := range s.requireComplete(s.files, 1).Spans[0].Segments {
				want := "HFJOURNAL 1\n"
				if f.From < labeled && labeled <= f.To.Revision {
					want, merged = "HFJOURNAL 2\n", f.From+1 < labeled && labeled < f.To.Revision
				}
				if !strings.HasPrefix(files[f.Name], want) {
					t.Errorf("%s begins with %.12q, want %q", f.Name, files[f.Name], want)
				}
			}
			if merged != wantMerged {
				t.Errorf("the segment with the labels is merged: %v, want %v", merged, wantMerged)
			}
		}
		time.Sleep(2 * time.Second)
		s.write(3, 2*time.Second)
		check(false)
		s.write(40, 2*time.Second)
		check(true)
	})
}
