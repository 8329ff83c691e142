package command

import "testing"

func TestACLSetting_WithFlags(t *testing.T) {
	members := []Member{{Name: "e1", Role: RoleLearner, Level: Protocol}}
	for _, name := range []string{"n1", "n2", "n3"} {
		members = append(members, Member{Name: name, Role: RoleVoter, Level: Protocol})
	}
	type flags = map[string]ACLMode
	for _, tt := range []struct {
		name       string
		before     ACLSetting
		ofN1, want ACLMode
		unflagged  bool
	}{
		{"one voter decides nothing", ACLSetting{}, ACLDeny, "", false},
		{"a majority decides", ACLSetting{Flags: flags{"n2": ACLDeny}}, ACLDeny, ACLDeny, false},
		{"a minority raises nothing", ACLSetting{Mode: ACLAllow, Flags: flags{"n2": ACLAllow, "n3": ACLOff}}, ACLDeny, ACLAllow, false},
		{"a removed voter does not count", ACLSetting{Mode: ACLOff, Flags: flags{"n4": ACLDeny}}, ACLDeny, ACLOff, false},
		{"flags never lower the mode", ACLSetting{Mode: ACLDeny, Flags: flags{"n2": ACLOff, "n3": ACLOff}}, ACLOff, ACLDeny, true},
		{"an earlier version had turned ACLs off", ACLSetting{Flags: flags{"n2": ACLOff}}, ACLOff, ACLOff, false},
		{"one voter forgets the flag in an upgrade", ACLSetting{Flags: flags{"n2": ACLDeny}}, ACLOff, ACLDeny, false},
		{"all voters forget it", ACLSetting{WasEnforced: true, Flags: flags{"n2": ACLOff}}, ACLOff, ACLDeny, false},
	} {
		if got := tt.before.WithFlags(members, "n1", tt.ofN1); got.Mode != tt.want || got.Unflagged != tt.unflagged {
			t.Errorf("%s: got %+v, want the mode %q", tt.name, got, tt.want)
		}
	}
}
