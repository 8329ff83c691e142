package execcmd

import (
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/internal/app/cli/hooks"
)

func TestSupervisor_GoesBackIfTheCommandCannotStart(t *testing.T) {
	good, huge := []string{"V=1"}, []string{"V=" + strings.Repeat("x", 8<<20)}
	v := &versions{hooks: &hooks.Hooks{}, log: io.Discard, env: huge}
	defer v.close()
	v.Begin(hooks.Version[[]string]{Digest: "1", ID: "1", Saved: good, WasHealthy: true}, false)
	v.Begin(hooks.Version[[]string]{Digest: "2", ID: "2", Saved: huge}, true)
	s := supervisor{line: []string{"true"}, env: huge, versions: v}
	if err := s.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, _ = syscall.Wait4(s.pid, nil, 0, nil)
	if !slices.Equal(s.env, good) || !v.Rejects("2") || v.failure == nil {
		t.Errorf("the command has %.20q, and the failure is %v", s.env, v.failure)
	}
}
