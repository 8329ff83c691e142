package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRestore_KeepsTLSSetting(t *testing.T) {
	simulated(t, func(t *testing.T) {
		leader := newCluster(t, nil).leader()
		archives := map[string][]byte{}
		for _, want := range []string{command.TLSRequired, "", command.TLSOptional, command.TLSRequired} {
			change := command.SettingChange{Name: command.SettingTLS, Value: []byte(want), Delete: want == ""}
			if _, err := leader.n.Load().Propose(t.Context(), &command.SettingsChange{Changes: []command.SettingChange{change}}); err != nil {
				t.Fatal(err)
			}
			for had, snapshotFile := range archives {
				if _, err := leader.restore(snapshotFile); err != nil {
					t.Fatal(err)
				}
				view, err := leader.state.View()
				if err != nil {
					t.Fatal(err)
				}
				if got, _, err := view.Setting(command.SettingTLS); err != nil || string(got) != want {
					t.Errorf("an archive with %q makes %q of %q, %v", had, got, want, err)
				}
				view.Close()
			}
			archives[want] = leader.snapshotFile()
		}
	})
}
