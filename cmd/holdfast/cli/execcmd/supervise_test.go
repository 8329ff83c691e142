package execcmd

import (
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

func TestSupervisor_GoesBackIfTheCommandCannotStart(t *testing.T) {
	good, huge := []string{"V=1"}, []string{"V=" + strings.Repeat("x", 8<<20)}
	v := newVersions(&hooks.Hooks{}, nil, io.Discard)
	defer v.close()
	v.State.Earlier = []loop.Version[[]string]{{Digest: "1", ID: "1", Saved: good, WasHealthy: true}}
	v.State.Current = loop.Version[[]string]{Digest: "2", ID: "2", Saved: huge}
	_ = v.handle(t.Context(), event{Kind: loop.Started})
	s := supervisor{line: []string{"true"}, versions: v, relay: new(proctree.Relay)}
	if err := s.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, _ = syscall.Wait4(s.pid, nil, 0, nil)
	if !slices.Equal(s.env, good) || v.State.Rejected.ID != "2" {
		t.Errorf("the command has %.20q, and the failure is %v", s.env, v.State.Rejected)
	}
}
