package command

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
)

// ACLMode says whether ACLs are enforced, and how requests are treated that no rule matches.
type ACLMode string

// The values of ACLMode, from the least to the most strict. The zero value means that the mode is unknown.
const (
	ACLOff   ACLMode = "off"
	ACLAllow ACLMode = "allow"
	ACLDeny  ACLMode = "deny"
)

func (m ACLMode) strictness() int { return slices.Index([]ACLMode{ACLOff, ACLAllow, ACLDeny}, m) }

// Valid reports whether m is one of the three modes.
func (m ACLMode) Valid() bool { return m.strictness() >= 0 }

// Enforces reports whether requests are authorized by their tokens.
func (m ACLMode) Enforces() bool { return m == ACLAllow || m == ACLDeny }

// Compare returns a positive number if m is stricter than other, and a negative one if it is less strict.
func (m ACLMode) Compare(other ACLMode) int { return cmp.Compare(m.strictness(), other.strictness()) }

// AtLeast returns the stricter of two modes.
func (m ACLMode) AtLeast(other ACLMode) ACLMode {
	if m.Compare(other) < 0 {
		return other
	}
	return m
}

// ACLSetting records the least that every node enforces, whatever its own flags are.
//
// The flags of a majority of the voters raise the mode, and only an operator lowers it. A mistake in one
// node's flags can therefore neither expose the cluster nor lock out the clients of other nodes.
type ACLSetting struct {
	// Mode is empty if the tokens come from a version that recorded no mode, until a majority of the
	// voters have recorded their flags.
	Mode ACLMode `json:",omitempty"`
	// Flags holds the mode with which each voter and spare was started, by its name.
	Flags map[string]ACLMode `json:",omitempty"`
	// WasEnforced is set while Mode is empty, if the tokens are known to have been in use.
	WasEnforced bool `json:",omitempty"`
	// Unflagged is set if no voter's flags are as strict as Mode. The setting then needs ProtocolFleets,
	// because an older version would follow only its flags.
	Unflagged bool `json:",omitempty"`
	// ChosenAt is a lower bound of the revision at which an operator last set the mode, or 0 if it only follows from flags.
	ChosenAt uint64 `json:",omitempty"`
	// SinceBootstrap is set if the mode was recorded together with the first token, and not by an upgrade.
	SinceBootstrap bool `json:",omitempty"`
}

// ACLNote is a fact about ACLs that a node keeps in its data directory, because earlier versions record no mode.
type ACLNote string

const (
	// ACLsIgnored means that the cluster has tokens, but that its leader has an earlier version and does not check them.
	ACLsIgnored ACLNote = "ignored"
	// ACLsRequired means that no version that follows only its flags may serve the node's data.
	ACLsRequired ACLNote = "required"
)

// ACLStatus is the cluster's ACL mode, with the reasons why the cluster may be more open than intended.
type ACLStatus struct {
	Mode ACLMode
	// Assumed is set if ACLs are off only because the voters were upgraded without --acl.
	Assumed bool `json:",omitempty"`
	// LostMode is the strictest KeptMode in force, if it is stricter than Mode.
	LostMode ACLMode `json:",omitempty"`
	// DenyingNodes lists the voters and spares whose flags deny by default although Mode is allow.
	DenyingNodes []string `json:",omitempty"`
	// NarrowedSites counts the sites from which SettingsOfKeptSubsets withholds keys.
	NarrowedSites int `json:",omitempty"`
}

// AssumedOff and AssumedOffRemedy describe ACLStatus.Assumed.
const (
	AssumedOff       = "the cluster has ACL tokens, but serves all keys without one, because its voters were upgraded without --acl"
	AssumedOffRemedy = "with a management token, run holdfast acl mode deny, or holdfast acl mode off if this is intended"
)

// ReadACLSetting returns the cluster's ACLSetting and its revision, which is 0 if there is none.
func ReadACLSetting(v SettingsReader) (s ACLSetting, revision uint64, err error) {
	value, revision, err := v.Setting(SettingACLMode)
	if err == nil && revision > 0 && json.Unmarshal(value, &s) != nil {
		err = ErrCorrupt.With("setting %q is not valid JSON", SettingACLMode)
	}
	return s, revision, err
}

// WithFlags returns the setting after the member with the given name has reported its flags.
func (s ACLSetting) WithFlags(members []Member, name string, flags ACLMode) ACLSetting {
	var modes []ACLMode
	next := ACLSetting{Flags: map[string]ACLMode{}, ChosenAt: s.ChosenAt, SinceBootstrap: s.SinceBootstrap}
	for _, m := range members {
		if !m.Role.MayVote() {
			continue
		}
		mode := s.Flags[m.Name]
		if m.Name == name {
			mode = flags
		}
		modes = append(modes, mode)
		if mode != "" {
			next.Flags[m.Name] = mode
		}
	}
	if len(modes) == 0 {
		return s
	}
	slices.SortFunc(modes, ACLMode.Compare)
	majority, strictest := modes[(len(modes)-1)/2], modes[len(modes)-1]
	switch next.Mode = s.Mode.AtLeast(majority); {
	case next.Mode == "":
		next.WasEnforced = s.WasEnforced
	case s.Mode == "" && majority == ACLOff && strictest.Enforces():
		next.Mode = strictest
	case s.Mode == "" && majority == ACLOff && s.WasEnforced:
		next.Mode = ACLDeny
	}
	next.Unflagged = modes[0] != "" && next.Mode.Compare(strictest) > 0
	return next
}

// BeforeBootstrap is like WithFlags, for a cluster without tokens. No operator can lower the mode of such a
// cluster, so it is ACLDeny only for as long as a majority has these flags, and otherwise ACLOff.
func (s ACLSetting) BeforeBootstrap(members []Member, name string, flags ACLMode) ACLSetting {
	next := ACLSetting{Mode: ACLOff, Flags: s.Flags}.WithFlags(members, name, flags)
	if next.Mode != ACLDeny {
		next.Mode = ACLOff
	}
	return next
}

// StricterThan returns the sorted names of the voters and spares whose flags are stricter than mode.
func (s ACLSetting) StricterThan(mode ACLMode) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.Flags)), func(name string) bool { return s.Flags[name].Compare(mode) <= 0 })
}

// The scopes of the tokens that an auth method creates.
const (
	TokenScopeCluster = "cluster" // valid at every site
	TokenScopeSite    = "site"    // valid only at the site of the login
)
