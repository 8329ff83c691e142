package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRestore_ReplacesTokensOnlyIfFileHasTokens(t *testing.T) {
	simulated(t, func(t *testing.T) {
		leader := newCluster(t, nil).leader()
		archives := [][]byte{leader.snapshotFile()}
		for _, name := range []string{"acl/use/anonymous", "acl/bootstrap", "acl/token/later"} {
			if _, err := leader.n.Load().Propose(t.Context(), &command.SettingsChange{Changes: []command.SettingChange{{Name: name, Value: []byte("{}")}}}); err != nil {
				t.Fatal(err)
			}
			archives = append(archives, leader.snapshotFile())
		}
		for i, want := range []int{3, 3, 2} {
			if _, err := leader.restore(archives[i]); err != nil {
				t.Fatal(err)
			}
			view, err := leader.state.View()
			if err != nil {
				t.Fatal(err)
			}
			got := 0
			if err := view.Settings(command.SettingsOfTokens, "", func(command.Setting) bool { got++; return true }); err != nil || got != want {
				t.Errorf("archive %d leaves %d settings, want %d: %v", i, got, want, err)
			}
			view.Close()
		}
	})
}
