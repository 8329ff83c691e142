package acl

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// replayView is a state with a token for each revision so far.
type replayView struct {
	viewOfOne
	revision uint64
}

func tokenOfRevision(revision uint64) command.Setting {
	return command.Setting{Name: fmt.Sprint(spaceTokens, revision), Value: []byte("{}"), CreateRevision: revision, ModifyRevision: revision}
}

func (v replayView) Revision() uint64 { return v.revision }

func (v replayView) Settings(name, _ string, fn func(command.Setting) bool) error {
	for i := range v.revision {
		if s := tokenOfRevision(i + 1); s.Name == name {
			fn(s)
		}
	}
	return nil
}

func TestOverrides_RejectAReplayedTokenThatWasRevoked(t *testing.T) {
	var before, o Overrides
	revocation := TokenChanges{position: position{1, 9}, Settings: []command.Setting{{Name: tokenOfRevision(2).Name}}}
	before.apply(replayView{revision: 1}, revocation, false)
	if _, err := o.Load("n1", encodeOverrides(&before, "n1")); err != nil {
		t.Fatal(err)
	}
	v := replayView{revision: 4}
	expect := func(when string, want ...uint64) {
		t.Helper()
		for revision := uint64(1); revision <= v.revision; revision++ {
			if s, _ := readSetting(overlay{&o, v}, tokenOfRevision(revision).Name); exists(s) != slices.Contains(want, revision) {
				t.Errorf("%s, token %d is valid: %v", when, revision, exists(s))
			}
		}
	}
	expect("while cut off", 1)
	o.apply(v, TokenChanges{position: position{1, 9}, Settings: []command.Setting{tokenOfRevision(3)}}, true)
	expect("after a token was fetched", 1, 3)
	o.apply(v, revocation, false)
	o.trustTokensOf(positionOf(v))
	expect("after the next check", 1, 3, 4)
}

func TestOverrides_KeepANewTokenUnlessItComesFromALogin(t *testing.T) {
	for method, want := range map[string]bool{"": true, "ci": false} {
		s := tokenOfRevision(2)
		s.Value = bytesutil.MustJSON(Token{AuthMethod: method})
		if got := new(Overrides).apply(replayView{revision: 1}, TokenChanges{position: position{1, 2}, Settings: []command.Setting{s}}, false); got != want {
			t.Errorf("a token of the auth method %q was kept: %v", method, got)
		}
	}
}
