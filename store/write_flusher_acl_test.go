package store

import (
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
)

func TestState_FlushesALearnersACLChangesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := OpenState(StateConfig{Dir: t.TempDir(), Rescue: true, MaxData: 1 << 30})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		wantFlushed := func(change string, want bool) {
			t.Helper()
			synctest.Wait()
			if got := s.durable.Load().seq == s.current.Load().seq; got != want {
				t.Errorf("%s is flushed: %v, want %v", change, got, want)
			}
		}
		token := SpaceSettings + command.SettingsOfSecrets + "x"
		putKey(t, s, "key", "value")
		putKey(t, s, SpaceSettings+command.SettingsOfUses+"x", "{}")
		wantFlushed("a key or the use of a token", false)
		putKey(t, s, token, "{}")
		wantFlushed("a new token", true)
		deleteKey(t, s, token)
		wantFlushed("a revocation", true)
	})
}
