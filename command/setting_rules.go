package command

import (
	"cmp"
	"slices"
	"strings"
)

// SettingRules says how the cluster treats one setting, or the settings under one prefix.
type SettingRules struct {
	Name     string
	IsPrefix bool

	// protocol is the protocol version that added the setting, from ProtocolFleets on. protocolOf may raise it for some values.
	protocol   uint32
	protocolOf func(value []byte) uint32

	Writer  SettingWriter
	Restore SettingRestore
	// rebuildTakes selects the values that a rebuild takes from a snapshot file, although a restore does not.
	rebuildTakes func(value []byte) bool
	Edges        SettingEdges
	Loss         SettingLoss
	caching      settingCaching
}

// SettingWriter says which right changes a setting.
type SettingWriter uint8

// The writers. Each differs from ByOperator only as described.
const (
	ByOperator       SettingWriter = 1 + iota // a SettingPut needs operator:write, and a SettingsChange acl:write
	ByOperatorSingly                          // a SettingsChange of this setting alone needs operator:write
	ByACLManager                              // a forwarded SettingPut needs acl:write too
	ByJobOperator                             // a forwarded SettingsChange of only such settings needs operator:write
	ByJobRunner                               // like ByJobOperator, but the member that runs the job needs no token
	ByAnyNode                                 // members and edges need no token
)

// SettingRestore says what a restore into a running cluster does with a setting.
type SettingRestore uint8

// The rules for restores.
const (
	RestoreReplaces   SettingRestore = 1 + iota // the snapshot file determines the setting
	RestoreKeeps                                // the cluster's setting stays
	RestoreMerges                               // the file's setting is added if the cluster has none
	RestoreReconciles                           // the restore compares the two values, and may take the file's
	RestoreDerives                              // the restore computes a new value
)

// ReadsFile reports whether a restore may take the setting from the snapshot file.
func (r SettingRestore) ReadsFile() bool { return r != RestoreKeeps && r != RestoreDerives }

func (r SettingRestore) preserves() bool { return r != RestoreReplaces && r != RestoreDerives }

// SettingEdges says which edges get a setting in their catalogs.
type SettingEdges uint8

// The rules for edges.
const (
	ToNoEdges         SettingEdges = 1 + iota
	ToAllEdges                     // every edge gets the setting unchanged
	ToEdgesOfSite                  // the value's field Site names the site that gets it
	ToEdgesWithTokens              // a site gets it if a token that is valid there needs it
	ShapesCatalogs                 // the upstream may derive entries from it
)

// SettingLoss says what a recovery does if it has lost a change of a setting. With the zero value it does nothing.
type SettingLoss struct {
	// Noun names the kind of record in the list of lost security changes. Witnesses report only settings that have one.
	Noun string
	// Prefix is the name of the row that sets Noun.
	Prefix string
	// Restricts is set if access can be wider without the setting.
	Restricts bool
	// WithValue makes witnesses report the value too, so that the leader can enforce it.
	WithValue bool
}

// settingCaching says whether nodes keep anything that they have derived from a setting.
type settingCaching uint8

const (
	cached         settingCaching = 1 + iota
	cachedPerToken                // see IsSettingOfOneToken
	uncached
)

// RulesOfSetting returns the rules for any name, even an unknown one. The caller must not modify them.
func RulesOfSetting(name string) *SettingRules { return lastMatch(settingTable, name) }

func lastMatch(rows []SettingRules, name string) *SettingRules {
	for i := len(rows) - 1; i > 0; i-- {
		if rows[i].matches(name) {
			return &rows[i]
		}
	}
	return &rows[0]
}

func (r *SettingRules) matches(name string) bool {
	return strings.HasPrefix(name, r.Name) && (r.IsPrefix || len(name) == len(r.Name))
}

// inheritRules completes the rows of settingTable.
func inheritRules(rows []SettingRules) []SettingRules {
	for i := range rows {
		r := &rows[i]
		r.Name, r.IsPrefix = strings.CutSuffix(r.Name, "*")
		r.IsPrefix = r.IsPrefix || strings.HasSuffix(r.Name, "/")
		above := lastMatch(rows[:max(i, 1)], r.Name)
		r.protocol = cmp.Or(r.protocol, above.protocol)
		r.Writer = cmp.Or(r.Writer, above.Writer)
		r.Restore = cmp.Or(r.Restore, above.Restore)
		r.Edges = cmp.Or(r.Edges, above.Edges)
		r.caching = cmp.Or(r.caching, above.caching)
		if r.protocolOf == nil {
			r.protocolOf = above.protocolOf
		}
		if r.rebuildTakes == nil {
			r.rebuildTakes = above.rebuildTakes
		}
		r.Loss.Prefix = r.Name
		if r.Loss.Noun == "" {
			r.Loss.Noun, r.Loss.Prefix = above.Loss.Noun, above.Loss.Prefix
		}
		r.Loss.Restricts = r.Loss.Restricts || above.Loss.Restricts
		r.Loss.WithValue = r.Loss.WithValue || above.Loss.WithValue
	}
	return rows
}

// outermostRows returns the rows for which has is true, without those that are under another of them.
func outermostRows(has func(SettingRules) bool) (rows []SettingRules) {
	for _, r := range settingTable {
		if has(r) && !slices.ContainsFunc(rows, func(above SettingRules) bool { return above.matches(r.Name) }) {
			rows = append(rows, r)
		}
	}
	return rows
}

// PreservedSettings returns the disjoint names and prefixes that a restore carries over from the running cluster.
func PreservedSettings() []SettingRules {
	return outermostRows(func(r SettingRules) bool { return r.Restore.preserves() })
}

// WitnessedSettings returns the disjoint names and prefixes that witnesses report, ordered by name.
func WitnessedSettings() []SettingRules {
	rows := outermostRows(func(r SettingRules) bool { return r.Loss.Noun != "" })
	slices.SortFunc(rows, func(a, b SettingRules) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}

// SurvivesRebuild reports whether a cluster that is rebuilt from a snapshot file takes the file's value.
func (r *SettingRules) SurvivesRebuild(value []byte) bool {
	return r.Restore.ReadsFile() || (r.rebuildTakes != nil && r.rebuildTakes(value))
}

func anyValue([]byte) bool { return true }

// IsSettingOfOneToken reports whether a setting concerns only the holder of one token. While such a
// setting is missing, no client has more rights than with it.
func IsSettingOfOneToken(name string) bool { return RulesOfSetting(name).caching == cachedPerToken }

// OutdatesSettings reports whether a change of a setting may make anything wrong that a node has
// derived from the settings, such as the identity of a client. A new token does not, because no node
// remembers that a token is unknown.
func OutdatesSettings(name string, created bool) bool {
	caching := RulesOfSetting(name).caching
	return caching == cached || (caching == cachedPerToken && !created)
}
