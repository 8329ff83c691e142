package effect

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// noSettings is a view without any rules.
type noSettings struct{ command.View }

func (noSettings) Setting(string) ([]byte, uint64, error)                    { return nil, 0, nil }
func (noSettings) Settings(string, string, func(command.Setting) bool) error { return nil }

func TestAllKeys_ComparesFutureKeysWithMirrors(t *testing.T) {
	var mirror command.Job
	mirror.From.Prefix, mirror.Except = "app/", []string{"a/secret/"}
	for _, c := range []struct {
		to     string
		move   bool
		except []string
		kinds  string
	}{
		{"app/b/", false, nil, "expose"},
		{"app/b/", true, []string{"secret/"}, "none"},
		{"other/", false, nil, "none"},
		{"other/", true, nil, "withdraw"},
	} {
		r := Renaming{From: "app/a/", To: c.to, Move: c.move, Mirrors: []command.Job{mirror}}
		if err := r.ReadRules(noSettings{}); err != nil {
			t.Fatal(err)
		}
		if p := r.AllKeys(c.except); p.Kinds().String() != c.kinds {
			t.Errorf("%+v: %v", c, p)
		}
	}
}
