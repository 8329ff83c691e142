package node_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

func TestRestore_FailsIfARestrictionChangesMeanwhile(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var change command.SettingChange
		var c *cluster
		c = newClusterOf(t, nil, func(m *member) {
			m.wrapState = func(s node.State) node.State {
				return spoolHook{s, func() { c.propose(&command.SettingsChange{Changes: []command.SettingChange{change}}) }}
			}
		})
		snapshotFile := c.leader().snapshotFile()
		for name, value := range map[string]string{
			command.SettingsOfSitePolicies + "east": `{"Site":"east","ReadOnly":true}`,
			command.SettingsOfLockouts + "west":     `{"Site":"west"}`,
			command.SettingsOfJoinTokens + "T":      `{"ID":"T","Revoked":true}`,
			command.SettingACLMode:                  `{"Mode":"deny"}`,
		} {
			change = command.SettingChange{Name: name, Value: []byte(value)}
			before, _ := c.leader().state.Restored()
			_, err := c.followers()[0].restore(snapshotFile)
			if after, _ := c.leader().state.Restored(); err == nil || !strings.Contains(err.Error(), "run the restore again") || after != before {
				t.Errorf("%s: the restore returned %v", name, err)
			}
			if _, err := c.followers()[0].restore(snapshotFile); err != nil {
				t.Errorf("%s: writing the same value again has failed the restore: %v", name, err)
			}
		}
	})
}
