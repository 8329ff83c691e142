package store

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestSettingsChanged_IgnoresNewTokensAndTheirUses(t *testing.T) {
	s := openTestState(t, StateConfig{})
	const token = command.SettingsOfSecrets + "hash"
	for _, step := range []struct {
		name            string
		deleted, counts bool
	}{
		{token, false, false}, {token, false, true}, {token, true, true}, {token, false, false},
		{command.SettingsOfUses + "id", false, false}, {command.SettingsOfUses + "id", false, false},
		{command.SettingsOfTokens + "policy/id", false, true}, {command.SettingsOfTokens + "certificate/name", false, true},
	} {
		before := s.SettingsChanged()
		outdated, stop := s.Watch(command.Target{Kind: command.TargetSettings})
		changed, stopAny := s.Watch(command.Target{Kind: command.TargetAnySetting})
		inOneEntry(t, s, func(b *Batch) {
			if step.deleted {
				b.Delete(SpaceSettings + step.name)
			} else {
				setKey(t, b, SpaceSettings+step.name, "value")
			}
		})
		if counted := s.SettingsChanged() != before; counted != step.counts || woken(outdated) != step.counts || !woken(changed) {
			t.Errorf("%+v: counted: %v, woken: %v and %v", step, counted, woken(outdated), woken(changed))
		}
		stop()
		stopAny()
	}
}
