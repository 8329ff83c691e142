package store

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
)

func TestIdleTimeAtStart_NeedsAnIntactRecordOfTheSameEntry(t *testing.T) {
	for name, c := range map[string]struct {
		change func(path string) error
		want   time.Duration
	}{
		"intact":  {func(string) error { return nil }, time.Minute},
		"missing": {os.Remove, 0},
		"corrupt": {func(path string) error {
			b, _ := os.ReadFile(path)
			b[26]++
			return os.WriteFile(path, b, 0o600)
		}, 0},
		"another history": {func(path string) error {
			f := marker.LoadIdle(path)
			f.Loaded.Wall++
			return f.Save(f.Loaded)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := StateConfig{Dir: t.TempDir()}
			s := openTestState(t, cfg)
			putKey(t, s, "k", "v")
			index, _ := s.Applied()
			if !s.SaveIdleTime(index, time.Second) || !s.SaveIdleTime(index, time.Minute) || s.SaveIdleTime(index-1, time.Hour) {
				t.Fatal("the idle time must be saved for the last entry, and for no other")
			}
			s.Close()
			if err := c.change(filepath.Join(cfg.Dir, datadir.IdleFile)); err != nil {
				t.Fatal(err)
			}
			if _, got := openTestState(t, cfg).IdleTimeAtStart(); got != c.want {
				t.Errorf("the idle time is %v, want %v", got, c.want)
			}
		})
	}
}
