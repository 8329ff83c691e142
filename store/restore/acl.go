package restore

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// restoredACLMode returns the mode that a cluster with the mode current has after a restore. foreign is
// true if another cluster wrote the snapshot file. The policies of such a file may rely on the mode deny,
// and no operator has chosen to open its keys.
func restoredACLMode(current, file command.ACLMode, foreign bool) command.ACLMode {
	if foreign && current.Enforces() {
		return current.AtLeast(file)
	}
	return current
}

// unrecordedACLMode returns the setting for restored tokens of a version that recorded no mode.
func unrecordedACLMode() []byte {
	value, _ := json.Marshal(command.ACLSetting{WasEnforced: true}) // plain fields cannot fail to encode
	return value
}

// addACLMode adds the snapshot file's ACL mode, unless the cluster has one. If an earlier version has
// written the file, its tokens count as enforced, so that a node without --acl does not expose its keys.
func (p *preservedState) addACLMode(file *restoredTotals, foreign bool) {
	value := file.aclMode
	// A mode without tokens only reflects the flags of the voters, so it counts neither in the file nor in the cluster.
	bootstrapped := slices.ContainsFunc(p.tokens, func(rec command.Record) bool { return !strings.HasPrefix(rec.Key, spaceUses) })
	if value == nil && !bootstrapped {
		value = unrecordedACLMode()
	}
	var current, saved command.ACLSetting
	switch i := slices.IndexFunc(p.records, func(rec command.Record) bool { return rec.Key == aclModeKey }); {
	case value == nil || !file.hasTokens:
	case i < 0:
		p.add(command.Record{Key: aclModeKey, Value: value, CreateRevision: 1})
	case !bootstrapped:
		p.records[i].Value = value
	case json.Unmarshal(p.records[i].Value, &current) == nil && json.Unmarshal(value, &saved) == nil:
		current.Mode = restoredACLMode(current.Mode, saved.Mode, foreign)
		p.records[i].Value, _ = json.Marshal(current) // plain fields cannot fail to encode
	}
}
