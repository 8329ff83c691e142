package command

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command/siterules"
)

// Protocol returns the Traits.Protocol of a command that writes the setting with the given value.
func (r *SettingRules) Protocol(value []byte) uint32 {
	if r.protocolOf == nil {
		return r.protocol
	}
	return max(r.protocol, r.protocolOf(value))
}

// IsFleetSetting reports whether a setting requires at least ProtocolFleets. Older versions can decode such a
// setting, but would ignore or misread it.
func IsFleetSetting(name string, value []byte) bool {
	return RulesOfSetting(name).Protocol(value) > 0
}

func protocolIf(needed bool, protocol uint32) uint32 {
	if needed {
		return protocol
	}
	return 0
}

// protocolOfRollout detects the limits of a rollout.
func protocolOfRollout(value []byte) uint32 {
	var r struct{ Writable, Exclude, MaxFailures json.RawMessage }
	return protocolIf(json.Unmarshal(value, &r) == nil && (r.Writable != nil || r.Exclude != nil || r.MaxFailures != nil), ProtocolLockRules)
}

func protocolOfSitePolicy(value []byte) uint32 {
	var p SitePolicy
	return protocolIf(json.Unmarshal(value, &p) == nil && (p.HistoryAge != "" || p.NoKeys || siterules.SelectsByLabel(p.Site)), ProtocolFleets)
}

func protocolOfACLMode(value []byte) uint32 {
	var record ACLSetting
	return max(protocolOfPerSite(value), protocolIf(json.Unmarshal(value, &record) == nil && record.Unflagged, ProtocolFleets))
}

// protocolOfPerSite detects a quota or an ACL record in which {site} is a placeholder.
func protocolOfPerSite(value []byte) uint32 {
	var record struct{ PerSite bool }
	return protocolIf(bytes.Contains(value, []byte(`"PerSite"`)) && json.Unmarshal(value, &record) == nil && record.PerSite, ProtocolFleets)
}

func protocolOfQuota(value []byte) uint32 { return protocolOfField(value, `"MaxBytesPerHour"`) }
func protocolOfToken(value []byte) uint32 { return protocolOfField(value, `"BySelector":true`) }
func protocolOfLogin(value []byte) uint32 { return protocolOfField(value, `"TokenScope":"site"`) }

// protocolOfField is like protocolOfPerSite, and also detects a field of ProtocolFleets that is omitted unless it is used.
func protocolOfField(value []byte, field string) uint32 {
	return max(protocolOfPerSite(value), protocolIf(bytes.Contains(value, []byte(field)), ProtocolFleets))
}
