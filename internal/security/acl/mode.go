package acl

import (
	"cmp"

	"github.com/holdfast-db/holdfast/command"
)

// RecordedMode returns the cluster's ACL mode. It is empty while none is recorded for existing tokens.
func RecordedMode(v command.View) (command.ACLMode, error) {
	setting, _, err := command.ReadACLSetting(v)
	first, firstErr := Bootstrapped(v)
	if first == 0 {
		setting.Mode = cmp.Or(setting.Mode, command.ACLOff)
	}
	return setting.Mode, cmp.Or(err, firstErr)
}
