package command

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command/siterules"
)

// Protocol returns the lowest protocol version at which members honor the setting with the given value.
func (r *SettingRules) Protocol(value []byte) uint32 {
	if r.protocolOf == nil {
		return r.protocol
	}
	return max(r.protocol, r.protocolOf(value))
}

// ProtocolToWrite returns the protocol version that all members must support before the leader accepts the value.
// It is 0 for versions below ProtocolFleets, which the code that proposes the change checks itself.
func (r *SettingRules) ProtocolToWrite(value []byte) uint32 {
	if r.ungated {
		return 0
	}
	protocol := r.Protocol(value)
	return protocolIf(protocol >= ProtocolFleets, protocol)
}

// IsFleetSetting reports whether a setting requires at least ProtocolFleets. Older versions can decode such a
// setting, but would ignore or misread it.
func IsFleetSetting(name string, value []byte) bool {
	return RulesOfSetting(name).ProtocolToWrite(value) > 0
}

func protocolIf(needed bool, protocol uint32) uint32 {
	if needed {
		return protocol
	}
	return 0
}

func requiresTLS(value []byte) bool { return string(value) == TLSRequired }

// The first release has no TLS, and writes no backup while it leads.
func protocolOfTLS(value []byte) uint32 {
	return protocolIf(requiresTLS(value), ProtocolFirstRelease+1)
}
func protocolOfBackup(value []byte) uint32 { return protocolIf(len(value) > 0, ProtocolFirstRelease+1) }

// protocolOfLockPause detects a pause without an end, which an older leader would ignore.
func protocolOfLockPause(value []byte) uint32 {
	p := DecodeLockPause(value, "")
	return protocolIf(IsIndefinite(p.Length) || p.LastEnd() >= Never, ProtocolFleets)
}

// protocolOfRollout detects the limits of a rollout that an older leader would ignore.
func protocolOfRollout(value []byte) uint32 {
	var r struct{ Writable, Exclude, MaxFailures json.RawMessage }
	return protocolIf(json.Unmarshal(value, &r) == nil && (r.Writable != nil || r.Exclude != nil || r.MaxFailures != nil), ProtocolRolloutTolerance)
}

func protocolOfSitePolicy(value []byte) uint32 {
	var p SitePolicy
	if json.Unmarshal(value, &p) == nil && (p.HistoryAge != "" || p.NoKeys || siterules.SelectsByLabel(p.Site)) {
		return ProtocolFleets
	}
	return protocolIf(len(p.Prefixes) > 0, ProtocolEdges)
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
